"""Import Lightning Fabric in one place, with a trick that makes the import faster.

Fabric imports torchmetrics only to check its version, for a feature that is not used here. This takes three
seconds. Python cannot import a module that is None in `sys.modules`, so the check is skipped.
"""

import sys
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

__all__ = ["DDPStrategy", "Fabric", "FabricModule", "environments"]
