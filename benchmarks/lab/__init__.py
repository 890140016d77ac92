"""Speed of the theory's solver, the explorer and the ledger."""
