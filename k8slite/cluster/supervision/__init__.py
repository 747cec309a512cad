"""The supervisor: the process that starts a cluster's components and keeps them running."""
