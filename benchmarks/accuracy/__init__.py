"""How good the encoders of `stopgrad pretrain` are."""
