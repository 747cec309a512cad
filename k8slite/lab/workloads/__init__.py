"""The workloads that put load on a cluster. Each has its own file and is listed in `table`."""

from k8slite.lab.workloads.loads import Loads, NotReady, open_loads

__all__ = ["Loads", "NotReady", "open_loads"]
