"""Records the statuses that watchers see, and compares them with those of Kubernetes."""
