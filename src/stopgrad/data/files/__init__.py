"""The bytes of images: where they lie, how they are recognised, and what is cached of them."""
