"""Reading, decoding and augmenting images."""
