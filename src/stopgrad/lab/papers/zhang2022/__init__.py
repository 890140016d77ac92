"""Zhang et al. 2022, "How does SimSiam avoid collapse without negative samples?" (SimSiam analysis).

The paper's accuracies are online linear probes after 1000 epochs, one run each; ours are linear
probes on `digits`. Its standard deviations are multiplied by the square root of its width, 2048, to match
ours. The paper calls an accuracy of 1 % a collapse (its column of ticks); we judge collapse from the vectors.

All projectors end in batch normalisation without scale and shift, as in the paper, unless an arm says "no
final BN".
"""
