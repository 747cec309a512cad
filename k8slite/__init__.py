"""A highly available Kubernetes on one machine. See `k8slite.testing` and `k8slite.client`."""

from k8slite import moved
from raftkv.base import aliases

__all__: list[str] = []

aliases.install(moved.MODULES, moved.NAMES, moved.GONE)
