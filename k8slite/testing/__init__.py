"""Clusters for tests: light ones, those of real processes, and simulated ones.

Names are imported when they are first used, since every run of pytest loads the plugin in this
package.
"""

from __future__ import annotations

import importlib
from typing import TYPE_CHECKING, Any, Final

if TYPE_CHECKING:
    from k8slite.api.status import ApiError
    from k8slite.lab.clusters.base.cluster import Cluster, CommandError
    from k8slite.lab.clusters.base.objects import WaitFailed
    from k8slite.lab.clusters.base.operators import Operator
    from k8slite.lab.clusters.light.cluster import LightCluster, open_light
    from k8slite.lab.clusters.processes import ProcessCluster, open_processes
    from k8slite.lab.clusters.simulated.cluster import (
        ClusterConfig,
        SimCluster,
        open_cluster,
        run_cluster,
    )
    from k8slite.lab.faults.methods import ActiveFault

__all__ = [
    "ActiveFault",
    "ApiError",
    "Cluster",
    "ClusterConfig",
    "CommandError",
    "LightCluster",
    "Operator",
    "ProcessCluster",
    "SimCluster",
    "WaitFailed",
    "open_cluster",
    "open_light",
    "open_processes",
    "run_cluster",
]

_MODULES: Final = {
    "k8slite.api.status": ("ApiError",),
    "k8slite.lab.faults.methods": ("ActiveFault",),
    "k8slite.lab.clusters.base.cluster": ("Cluster", "CommandError"),
    "k8slite.lab.clusters.base.objects": ("WaitFailed",),
    "k8slite.lab.clusters.base.operators": ("Operator",),
    "k8slite.lab.clusters.simulated.cluster": (
        "ClusterConfig",
        "SimCluster",
        "open_cluster",
        "run_cluster",
    ),
    "k8slite.lab.clusters.light.cluster": ("LightCluster", "open_light"),
    "k8slite.lab.clusters.processes": ("ProcessCluster", "open_processes"),
}


def __getattr__(name: str) -> Any:
    for module, names in _MODULES.items():
        if name in names:
            return getattr(importlib.import_module(module), name)
    raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
