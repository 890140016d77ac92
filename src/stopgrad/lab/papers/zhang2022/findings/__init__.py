"""Scripts that follow up on the claims, for docs/papers/zhang2022.md. They are not in the ledger."""
