"""Theory against practice: the prediction for every trained arm, and its outcome.

Predictions are the exact trials of :mod:`stopgrad.lab.ledger.prediction`. The outcome is the verdict of
`stopgrad.diagnostics.judge` on z for test images. A trial that several experiments share counts once.
"""
