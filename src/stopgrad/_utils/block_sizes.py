"""What the readers and the networks agree on for the blocks of crowded fields. Stored runs depend on it."""

BLOCK = 8 / 3
"""The side of a block, in windows."""
GRID = 98
"""The side in cells of an object's mask, which covers the whole block."""
POINT = 0.2 / BLOCK
"""The side of the square that stands for a point, as a share of a block's."""
