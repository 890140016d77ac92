"""Scripts that follow up on the claims, for docs/papers/raft2021.md. They are not in the ledger."""
