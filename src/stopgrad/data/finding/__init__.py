"""Find images in folders, shards and Hugging Face data sets."""
