"""Start Kubernetes clusters from tests: lightweight, multi-process or simulated.

Names are imported when they are first used, since every run of pytest loads the plugin in this
package.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from raftkv.base.exports import lazily

if TYPE_CHECKING:
    from k8slite.api.status import ApiError
    from k8slite.lab.faults.methods import ActiveFault
    from k8slite.lab.worlds.fixtures.cluster import Cluster, CommandError
    from k8slite.lab.worlds.fixtures.objects import WaitFailed
    from k8slite.lab.worlds.fixtures.operators import Operator
    from k8slite.lab.worlds.light.cluster import LightCluster, open_light
    from k8slite.lab.worlds.processes.fixture import ProcessCluster, open_processes
    from k8slite.lab.worlds.simulation.cluster import SimCluster, open_cluster, run_cluster
    from k8slite.lab.worlds.simulation.config import ClusterConfig
else:
    __getattr__ = lazily(__name__)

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
