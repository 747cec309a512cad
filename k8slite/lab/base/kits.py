"""The list of kits. A kit has everything for testing one kind of software.

The engine imports no kit. It asks here for the classes that extend one of its base classes, and the
kits are loaded at the first such question.
"""

from __future__ import annotations

import importlib
from typing import Any, Final

KITS: Final = [
    "k8slite.lab.kits.leader.kit",
    "k8slite.lab.kits.service.kit",
    "k8slite.lab.kits.database.kit",
    "k8slite.lab.kits.history.kit",
    "k8slite.lab.kits.address.kit",
    "k8slite.lab.kits.operator.kit",
]
"""The modules whose `KIT` lists a kit's classes. A verdict shows their checks in this order."""


def of_kits(base: type[Any]) -> list[type[Any]]:
    """List the kits' subclasses of `Workload`, `Observer`, `Checker` or `Reviewer`."""
    modules = (importlib.import_module(name) for name in KITS)
    return [cls for module in modules for cls in module.KIT if issubclass(cls, base)]
