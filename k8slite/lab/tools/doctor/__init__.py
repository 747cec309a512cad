"""The `k8slite doctor` checks that need the chaos lab: fault support and cluster trials."""
