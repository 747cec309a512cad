"""Writes pod statuses to the API with as few and small patches as possible.

Owns the wanted status of each pod, and the last known one in the API. A newer status replaces an
unsent one, so the queue is bounded by the number of pods on the node. There are at most PATCHES_MAX
concurrent requests, and one per pod. Failed requests are retried, unless the pod was deleted.
"""

from __future__ import annotations

import logging

import attrs
import trio

from k8slite.api.kinds import PODS
from k8slite.api.meta import Obj
from k8slite.api.status import ApiError
from k8slite.client.api import Api
from k8slite.client.errors import REQUEST_ERRORS
from k8slite.kubelet.pods import is_static
from k8slite.kubelet.status import OWN_FIELDS, status_patch

log = logging.getLogger(__name__)

PATCHES_MAX = 8
GONE = (404, 409)  # deleted, or replaced by another pod of the same name
REFUSED = (400, 422)  # retrying would fail again


@attrs.define
class _Entry:
    """The state of one pod's status updates.

    `known` is the newest known version of the pod. `wanted` gives the status to send, or None if
    there is nothing to do. `last` is the last wanted status. `mirror` is the mirror pod of a static
    pod.
    """

    @property
    def target(self) -> Obj | None:
        """The object to patch, or None for a static pod without a mirror pod."""
        return self.mirror if is_static(self.known) else self.known

    known: Obj
    wanted: Obj | None = None
    last: Obj | None = None
    mirror: Obj | None = None
    busy: bool = False
    outdated: bool = False
    """Whether the status was set again since its patch began."""
    settled: trio.Event = attrs.field(factory=trio.Event)


class StatusManager:
    def __init__(self, api: Api, *, retry_seconds: float, patches_max: int = PATCHES_MAX) -> None:
        self._api = api
        self._patches_max = patches_max
        self._retry_seconds = retry_seconds
        self._entries: dict[str, _Entry] = {}
        self._dirty: dict[str, None] = {}
        self._work = trio.Event()
        self.patches = 0

    def seen(self, pod: Obj) -> None:
        """Record a version of the pod from the API server, unless a newer one is known."""
        entry = self._entries.get(pod["metadata"]["uid"])
        if entry is not None and _version(pod) >= _version(entry.known):
            entry.known = pod

    def differs(self, uid: str, status: Obj) -> bool:
        """Return whether someone has changed the kubelet's part of the status since it was written.

        The node controller does so if it considers the node unreachable: it sets pods to not ready.
        The kubelet must correct that when it is back.
        """
        entry = self._entries.get(uid)
        if entry is None or entry.busy or entry.wanted is not None or entry.target is None:
            return False
        return status_patch(entry.target, status) is not None

    def mirrored(self, uid: str, mirror: Obj | None) -> None:
        """Record a static pod's mirror pod, or None if the mirror pod was deleted."""
        entry = self._entries.get(uid)
        if entry is None:
            return
        fresh = mirror is not None and (
            entry.mirror is None or mirror["metadata"]["uid"] != entry.mirror["metadata"]["uid"]
        )
        if mirror is None or fresh or _version(mirror) >= _version(entry.mirror or mirror):
            entry.mirror = mirror
        if fresh and entry.last is not None:
            self.set(entry.known, entry.last)

    def set(self, pod: Obj, status: Obj) -> None:
        """Set the pod's wanted status."""
        uid = pod["metadata"]["uid"]
        entry = self._entries.setdefault(uid, _Entry(pod))
        self.seen(pod)
        entry.wanted = entry.last = status
        entry.settled = trio.Event() if entry.settled.is_set() else entry.settled
        entry.outdated = True
        self._dirty[uid] = None
        self._work.set()

    def forget(self, uid: str) -> None:
        entry = self._entries.pop(uid, None)
        self._dirty.pop(uid, None)
        if entry is not None:
            entry.settled.set()

    async def flush(self, uid: str) -> None:
        """Wait until the pod's last status is written, or the pod is deleted."""
        while (entry := self._entries.get(uid)) is not None and entry.wanted is not None:
            await entry.settled.wait()

    async def run(self) -> None:
        """Send status updates to the API server until cancelled."""
        limit = trio.CapacityLimiter(self._patches_max)
        async with trio.open_nursery() as nursery:
            while True:
                await self._work.wait()
                self._work = trio.Event()
                dirty, self._dirty = self._dirty, {}
                for uid in dirty:
                    entry = self._entries[uid]
                    if not entry.busy:  # else `_send` marks it again
                        entry.busy = True
                        nursery.start_soon(self._send, uid, entry, limit)

    async def _send(self, uid: str, entry: _Entry, limit: trio.CapacityLimiter) -> None:
        async with limit:
            wanted, entry.outdated = entry.wanted, False
            done = wanted is None or await self._patch(uid, entry, wanted)
        if not done:
            await trio.sleep(self._retry_seconds)
        entry.busy = False
        if uid not in self._entries:
            return
        if done and not entry.outdated:
            entry.wanted = None
            entry.settled.set()
        else:
            self._dirty[uid] = None
            self._work.set()

    async def _patch(self, uid: str, entry: _Entry, wanted: Obj) -> bool:
        """Patch a pod's status. Returns True if it was written or is no longer needed."""
        target = entry.target
        patch = None if target is None else status_patch(target, wanted)
        if target is None or patch is None:
            return True
        meta = target["metadata"]
        try:
            self.patches += 1
            answer = await self._api.patch(
                PODS,
                meta["name"],
                meta["namespace"],
                patch,
                type="strategic",
                subresource="status",
            )
        except REQUEST_ERRORS as error:
            if isinstance(error, ApiError) and error.code in GONE:
                log.info("status not written pod=%s/%s: %s", meta["namespace"], meta["name"], error)
                if is_static(entry.known):
                    entry.mirror = None
                else:
                    self.forget(uid)
                return True
            if isinstance(error, ApiError) and error.code in REFUSED:
                log.error("status refused pod=%s/%s: %s", meta["namespace"], meta["name"], error)
                return True
            log.warning("status retried pod=%s/%s: %s", meta["namespace"], meta["name"], error)
            return False
        self.seen(answer)
        # The server may have changed the status; do not send the same one again.
        kept = {k: wanted[k] for k in OWN_FIELDS if k in wanted and k != "conditions"}
        target = entry.target or target
        target = {**target, "status": {**(target.get("status") or {}), **kept}}
        if is_static(entry.known):
            entry.mirror = {**answer, "status": target["status"]}
        else:
            entry.known = target
        return True


def _version(pod: Obj) -> int:
    text = pod["metadata"].get("resourceVersion") or "0"
    return int(text) if text.isdigit() else 0
