"""Load on a cluster, sent on a schedule and recorded in the journal."""

from k8slite.lab.workloads.loads import Loads, NotReady, open_loads

__all__ = ["Loads", "NotReady", "open_loads"]
