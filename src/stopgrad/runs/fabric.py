"""Import Lightning Fabric in one place, with a trick that makes the import faster.

Fabric imports torchmetrics only to check its version, for a feature that is not used here. This takes three
seconds. Python cannot import a module that is None in `sys.modules`, so the check is skipped. Lightning's
Trainer reads its result, which is therefore taken from the metadata.
"""

import sys
from contextlib import suppress
from importlib.metadata import PackageNotFoundError, version
from typing import Any

_modules: dict[str, Any] = sys.modules
_hidden = not {"torchmetrics", "lightning_fabric"} & _modules.keys()
if _hidden:
    _modules["torchmetrics"] = None
try:
    from lightning_fabric import Fabric
    from lightning_fabric.plugins import environments
    from lightning_fabric.strategies import DDPStrategy
    from lightning_fabric.wrappers import _FabricModule as FabricModule
finally:
    if _hidden:
        del _modules["torchmetrics"]
if _hidden:
    with suppress(PackageNotFoundError):
        _checks = _modules["lightning_fabric.utilities.imports"]
        _checks._TORCHMETRICS_GREATER_EQUAL_1_0_0 = not version("torchmetrics").startswith("0.")

__all__ = ["DDPStrategy", "Fabric", "FabricModule", "environments"]
