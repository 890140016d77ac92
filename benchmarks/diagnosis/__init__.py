"""How often the diagnostics are right, and what they cost."""
