"""Tian et al. 2021, "Understanding self-supervised learning dynamics without contrastive pairs" (DirectPred).

The paper's accuracies are linear probes on STL-10 after 100 epochs, mean of 5 seeds; ours are linear probes
on `digits`. Claims are in their corrected form. If text and equations differ, we test the equations.
`common` explains the symbols.
"""
