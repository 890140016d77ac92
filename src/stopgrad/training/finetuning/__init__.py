"""The training of `stopgrad finetune`. ``jobs/finetuning/`` prepares it and delivers its result."""
