"""What runs of `pretrain` and `adapt` share. `stopgrad.run` reads their files without torch."""
