"""Standard data sets, such as CIFAR-10, and the readers of their archives."""
