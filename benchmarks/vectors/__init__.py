"""Computing, searching and probing vectors."""
