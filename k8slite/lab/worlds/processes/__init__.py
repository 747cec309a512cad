"""The world of real processes: a cluster as `k8slite up` starts it."""
