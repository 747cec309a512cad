"""The scheduler's view of the cluster, and what it has computed from it."""
