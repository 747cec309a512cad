"""Reads the state of a Node object. Pure."""

from __future__ import annotations

from k8slite.api.meta import Obj, get_condition


def waits_for_network(node: Obj) -> bool:
    """Return whether the node is NotReady only because no add-on has installed a pod network."""
    ready = get_condition(node, "Ready") or {}
    return ready.get("status") == "False" and "NetworkPluginNotReady" in ready.get("message", "")
