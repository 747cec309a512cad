"""Implements kind's command line for k8slite clusters. `k8slite kind DIR` writes its shim."""
