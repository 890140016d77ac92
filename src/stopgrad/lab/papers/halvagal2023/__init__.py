"""Halvagal et al. 2023, "Implicit variance regularization in non-contrastive SSL" (IsoLoss).

The theorems, figures and derivations are from the paper's appendix. We did not work from its main text, which
has the accuracies. So there are no numbers of the paper for the trained claim. Claims are in their corrected
form. If a derivation and the exact gradient differ, we test the gradient. `common` explains the symbols.
"""
