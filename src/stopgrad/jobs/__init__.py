"""The commands as Python functions, a file or folder for each. The command line calls the same functions.

The other files hold what several commands share. Start reading at ``inputs.py``. Each name of
``__init__.pyi`` is imported when it is first used, so that a command does not wait for the others.
"""

import lazy_loader as _lazy

__getattr__, __dir__, __all__ = _lazy.attach_stub(__name__, __file__)
