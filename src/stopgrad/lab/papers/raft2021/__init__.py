"""Shi et al. 2020, "Run away from your teacher" (RAFT; raft2021 here): BYOL, its upper bound BYOL', and RAFT.

The paper's accuracies are linear probes on CIFAR-10 after 300 epochs, the mean of 3 seeds. Ours are linear
probes on `digits`. The paper divides the alignment by the 128 dimensions and we do not, so its values are
multiplied by 128 here. Claims are in their corrected form.

RAFT from the weights (theta, -W) equals BYOL' from (theta, W), where W is the predictor. So with a predictor
both are the same method.
"""
