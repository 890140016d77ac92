"""Measures of a representation, from its vectors alone. Of the large packages, they need only torch.

Each name of ``__init__.pyi`` is imported when it is first used, so `examine` needs no torch.

Legend for all files in this folder: N vectors of width D, one per row.
"""

import lazy_loader as _lazy

__getattr__, __dir__, __all__ = _lazy.attach_stub(__name__, __file__)
