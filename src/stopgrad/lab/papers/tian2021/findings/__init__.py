"""Scripts that follow up on the claims, for docs/papers/tian2021.md. They are not in the ledger."""
