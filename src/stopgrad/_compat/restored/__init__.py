"""Code of earlier releases, and adapters from their calls to today's. Only `table.py` refers to it.

An adapter takes today's function as ``new``, and then has the old signature.
"""
