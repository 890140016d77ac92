"""Cut large images, called scenes, into tiles while they are read (``data.tile``)."""
