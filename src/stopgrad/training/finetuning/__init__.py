"""The training of `stopgrad finetune`. ``jobs/finetuning/`` prepares its material and delivers its result."""
