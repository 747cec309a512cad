"""Keeps track of which node has a volume that only one node can attach at a time (pure).

A new VolumeAttachment may not be in the cache yet. So the volume is reserved for its node, and not
attached elsewhere until it is released.
"""

from __future__ import annotations

from collections.abc import Iterable

from k8slite.api.meta import Obj, name, namespace


def is_shared(volume: Obj) -> bool:
    """Return whether several nodes may attach it.

    Without access modes, this is left to the driver.
    """
    modes = volume["spec"].get("accessModes") or ("ReadWriteMany",)
    return "ReadOnlyMany" in modes or "ReadWriteMany" in modes


class OneNodeVolumes:
    """Reservations and waiting nodes, by volume name."""

    def __init__(self) -> None:
        self._promised: dict[str, str] = {}
        self._waiting: dict[str, dict[str, None]] = {}

    def ask(self, volume: str, node: str, attached: Iterable[str]) -> list[str]:
        """Reserve the volume for the node. Returns other nodes that have it, attached or reserved,
        in which case there is no reservation.
        """
        others = [at for at in (*attached, self._promised.get(volume, node)) if at != node]
        if others:
            self._waiting.setdefault(volume, {})[node] = None
        else:
            self._promised[volume] = node
            self._waiting.get(volume, {}).pop(node, None)
        return others

    def is_waiting(self, volume: str, node: str) -> bool:
        return node in self._waiting.get(volume, ())

    def of(self, node: str) -> list[str]:
        """Return the volumes reserved for the node."""
        return [volume for volume, at in self._promised.items() if at == node]

    def release(self, volume: str) -> list[str]:
        """Release the volume. Returns the nodes that wait for it."""
        self._promised.pop(volume, None)
        return [*self._waiting.pop(volume, ())]


def why_blocked(volume: Obj, pod: Obj, users: list[Obj]) -> str:
    """Return the event for a pod whose volume is attached elsewhere.

    `users` gives the pods using it there.
    """
    here = [name(user) for user in users if namespace(user) == namespace(pod)]
    others = f"{len(users) - len(here)} pod(s) in different namespaces"
    what = "exclusively attached to one node and can't be attached to another"
    if here:
        more = f" and {others}" if len(here) < len(users) else ""
        what = f"used by pod(s) {', '.join(here)}{more}"
    elif users:
        what = f"used by {others}"
    return f'Multi-Attach error for volume "{name(volume)}" Volume is already {what}'
