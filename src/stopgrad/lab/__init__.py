"""The laboratory: experiments that test the papers' claims. You do not need it to train an encoder.

- ``ledger``: how claims are run and judged.
- ``papers``: the claims.
- ``page``: the pages that show the results.
- ``demo``: a short comparison of methods on digits, or on a folder.
"""
