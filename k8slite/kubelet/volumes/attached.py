"""Tracks the built-in ReadWriteOnce volumes that the node's pods use, for `volumesInUse`.

As in Kubernetes, a volume is reported before a pod starts with it, and until that pod's containers
have exited. The attacher leaves a reported volume on its node.
"""

from __future__ import annotations

from collections.abc import Callable, Set
from pathlib import Path
from typing import Final

import trio

from k8slite.api.meta import Obj

RECORD: Final = "volumes-in-use"


class AttachedVolumes:
    """The unique names of the volumes that each pod uses.

    Containers outlive their kubelet, so the names are also kept in each pod's directory below
    `pods`. That is None for the fake runtime.
    """

    def __init__(self, pods: Path | None) -> None:
        self._pods = pods
        records = pods.glob(f"*/{RECORD}") if pods else ()
        self._by_pod = {path.parent.name: set(path.read_text().split()) for path in records}
        self._node: Callable[[], Obj] = dict
        self._changed: Callable[[], None] = lambda: None

    def subscribe(self, node: Callable[[], Obj], changed: Callable[[], None]) -> None:
        """Set how to read the Node, and what to call when its status needs an update."""
        self._node = node
        self._changed = changed

    def in_use(self) -> list[str]:
        return sorted({name for names in self._by_pod.values() for name in names})

    def reported(self) -> set[str]:
        """Return the volumes that the Node's status is known to list."""
        return set((self._node().get("status") or {}).get("volumesInUse") or ())

    async def hold(self, pod_uid: str, volumes: Set[str]) -> None:
        """Record that the pod uses these volumes. Raises OSError."""
        added = volumes - self._by_pod.get(pod_uid, set())
        if not added:
            return
        if self._pods:
            await trio.to_thread.run_sync(_append, self._pods / pod_uid / RECORD, added)
        self._by_pod.setdefault(pod_uid, set()).update(added)
        self._changed()

    async def release(self, pod_uid: str) -> None:
        """Release a pod's volumes after its containers have exited. Raises OSError."""
        if pod_uid not in self._by_pod:
            return
        if self._pods:
            await trio.Path(self._pods / pod_uid / RECORD).unlink(missing_ok=True)
        self._by_pod.pop(pod_uid, None)
        self._changed()


def _append(record: Path, volumes: Set[str]) -> None:
    record.parent.mkdir(parents=True, exist_ok=True)
    with record.open("a") as file:
        file.writelines(f"{name}\n" for name in sorted(volumes))
