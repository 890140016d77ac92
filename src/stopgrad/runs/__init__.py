"""What runs of `pretrain` and `adapt` share. `stopgrad.stored.run` reads their files without torch."""
