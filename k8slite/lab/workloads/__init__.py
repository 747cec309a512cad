"""Load on a cluster. Each workload is a class in a file of its own, and a line in `table`."""

from k8slite.lab.workloads.loads import Loads, NotReady, open_loads

__all__ = ["Loads", "NotReady", "open_loads"]
