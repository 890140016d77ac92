"""The study of whether the theory can forecast a collapse.

Small networks are trained here, on features. The deep ones are the ledger's, and their forecasts are the
trials of :mod:`benchmarks.forecasts.prediction`. The outcome is the verdict of `stopgrad.diagnostics.judge`.
"""
