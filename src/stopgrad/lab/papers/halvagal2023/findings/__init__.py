"""Scripts that follow up on the claims, for docs/papers/halvagal2023.md. They are not in the ledger."""
