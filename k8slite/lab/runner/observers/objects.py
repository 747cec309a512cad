"""Records the readiness of nodes and pods, and the holders of Leases, by watching the API."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from itertools import pairwise
from statistics import median_high
from typing import Final, Literal

import trio

from k8slite.api import meta
from k8slite.api.kinds import ENDPOINT_SLICES, KIND, LEASES, NODES, PODS, Kind
from k8slite.api.meta import Obj
from k8slite.api.status import ApiError
from k8slite.client.client import Client
from k8slite.client.errors import REQUEST_ERRORS
from k8slite.lab.journal import JournalWriter, LeaseHeld, Readiness
from k8slite.lab.journal.component_records import LastRenewal, LeaseExpiry
from k8slite.lab.journal.leadership.lease_updates import update_of
from k8slite.lab.journal.leadership.leases import Lease
from k8slite.lab.journal.work_records import LeaseUpdated
from k8slite.lab.runner.observers.api_outages import ApiObserver
from k8slite.lab.runner.observers.availability import SLICES, ZONE, AvailabilityObserver
from k8slite.lab.runner.observers.pods import PodObserver

RETRY_SECONDS: Final = 0.2
"""The pause before a retry. An informer's backoff of seconds would shift the journal's times."""
WATCH_SECONDS: Final = 10
"""How long a watch lasts: briefly, so that the observer soon leaves a paused or cut-off server."""
LIST_SECONDS: Final = 30.0
EPOCH: Final = "1970-01-01T00:00:00Z"
GONE: Final = 410
RENEWALS_KEPT: Final = 6
LAG_SECONDS: Final = 1.0
"""A `renewTime` can be this old when it is written, because some libraries round it."""
BUDGETS: Final = KIND["poddisruptionbudgets.policy"]
CLAIMS: Final = KIND["persistentvolumeclaims"]
ELECTIONS: Final = {
    "labels": "!apiserver.kubernetes.io/identity",
    "fields": "metadata.namespace!=kube-node-lease",
}
"""Selects the Leases that are not mere heartbeats."""

Handler = Callable[[Obj | None, Obj, bool], None]
"""Called with an object as it was, as it is, and whether it is deleted."""


class ObjectObserver:
    """Follows nodes, pods and Leases. Its tasks never fail for want of an API server."""

    def __init__(self, client: Client, journal: JournalWriter, pods: PodObserver) -> None:
        self._client = client
        self._journal = journal
        self._pods = pods
        self._renewals: dict[str, deque[float]] = {}
        """When the present holder of each Lease last renewed it, oldest first."""
        self._updates: dict[str, LeaseUpdated] = {}
        """The last change of each Lease's `spec`."""
        self._recorded: set[str] = set()
        self._expiries: dict[str, float] = {}
        """When each held Lease runs out, unless it is in `_expired` already."""
        self._expired: set[str] = set()
        self.leases: dict[str, tuple[Obj, float]] = {}
        """The `spec` of each Lease, which is empty once it is deleted, and when it was written."""
        self._skipping: dict[Kind, bool] = {}
        """Whether the changes that are being handled come from a list, which skips some."""
        self.watch_seconds: float = WATCH_SECONDS
        self.api = ApiObserver(client, journal)
        self.availability = AvailabilityObserver(journal, pods)
        self.synced = {
            kind: trio.Event() for kind in (NODES, PODS, LEASES, ENDPOINT_SLICES, BUDGETS, CLAIMS)
        }

    def start(self, nursery: trio.Nursery) -> None:
        nursery.start_soon(self._follow, NODES, self._node, {})
        nursery.start_soon(self._follow, PODS, self._pod, {})
        nursery.start_soon(self._follow_leases)
        nursery.start_soon(self._follow, BUDGETS, self.availability.saw_budget, {})
        nursery.start_soon(self._follow, CLAIMS, self.availability.saw_claim, {})
        nursery.start_soon(self._follow_endpoints)

    async def _follow_leases(self) -> None:
        await self.synced[PODS].wait()  # or the pod of the first holder would be unknown
        await self._follow(LEASES, self._lease, ELECTIONS)

    async def _follow_endpoints(self) -> None:
        await self.synced[PODS].wait()  # their records tell which pods have probes
        await self.synced[CLAIMS].wait()
        await self._follow(ENDPOINT_SLICES, self.availability.saw_slice, SLICES)

    async def _follow(self, kind: Kind, handle: Handler, select: dict[str, str]) -> None:
        known: dict[str, Obj] = {}
        version = ""
        labels = select.get("labels", "")
        fields = select.get("fields", "")

        def changed(obj: Obj, *, deleted: bool) -> None:
            old = known.pop(meta.key(obj), None)
            if not deleted:
                known[meta.key(obj)] = obj
            handle(old, obj, deleted)

        while True:
            try:
                if not version:
                    with trio.fail_after(LIST_SECONDS):
                        page = await self._client.list(kind, labels=labels, fields=fields)
                    self._skipping[kind], version = True, page.resource_version
                    for key in sorted(known.keys() - set(map(meta.key, page.items))):
                        changed(known[key], deleted=True)
                    for obj in page.items:
                        changed(obj, deleted=False)
                    self._skipping[kind] = False
                    self.synced[kind].set()
                with trio.move_on_after(self.watch_seconds):
                    async with self._client.watch(
                        kind, resource_version=version, labels=labels, fields=fields
                    ) as events:
                        async for event, obj in events:
                            version = meta.resource_version(obj)
                            if event != "BOOKMARK":
                                self.api.saw_write()
                                changed(obj, deleted=event == "DELETED")
                    await trio.sleep(RETRY_SECONDS)
            except (*REQUEST_ERRORS, trio.TooSlowError) as error:
                if isinstance(error, ApiError) and error.code == GONE:
                    version = ""
                await trio.sleep(RETRY_SECONDS)

    def _node(self, old: Obj | None, node: Obj, deleted: bool) -> None:
        self.availability.saw_node(old, node, deleted)
        self._readiness("node", _node_state, old, node, deleted)

    def _pod(self, old: Obj | None, pod: Obj, deleted: bool) -> None:
        self._pods.saw_pod(old, pod, deleted)
        self.availability.saw_pod(old, pod, deleted)
        self._readiness("pod", _pod_state, old, pod, deleted)

    def _readiness(
        self,
        kind: Literal["node", "pod"],
        state_of: Callable[[Obj], tuple[str, str]],
        old: Obj | None,
        obj: Obj,
        deleted: bool,
    ) -> None:
        reason, place = state_of(obj)
        t = self._journal.now()
        if deleted:
            self._journal.write(Readiness(t, kind, meta.key(obj), "gone", place=place))
        elif old is None or state_of(old) != (reason, place):
            ready = Readiness(t, kind, meta.key(obj), "ready", reason, place)
            self._journal.write(ready._replace(state="unready") if reason else ready)

    def note_expired_leases(self) -> None:
        """Record the Leases that have run out since the last call."""
        now = self._journal.now()
        for key in [key for key, t in self._expiries.items() if t < now]:
            del self._expiries[key]
            self._expired.add(key)
            silence = round(now - self._updates[key].t, 6)
            self._record_last_renewal(key, now)
            self._journal.write(LeaseExpiry(now, key, True, silence))

    def _note_renewal(self, update: LeaseUpdated) -> None:
        renewals = self._renewals.setdefault(update.lease, deque(maxlen=RENEWALS_KEPT))
        t = update.t
        # After a stall of the watch, only `renewTime` tells when each renewal was made.
        if renewals and update.stamp is not None and renewals[-1] < update.stamp < t - LAG_SECONDS:
            t = update.stamp
        renewals.append(t)

    def _record_last_renewal(self, key: str, t: float) -> None:
        if renewals := self._renewals.get(key):
            pauses = [new - old for old, new in pairwise(renewals)]
            period = median_high(pauses) if pauses else 0.0
            self._journal.write(LastRenewal(t, key, round(renewals[-1], 6), round(period, 6)))

    def record_updates(self, lease: str) -> None:
        """Record the present state of a Lease, and from now on each of its updates."""
        self._recorded.add(lease)
        if lease in self._updates:
            self._journal.write(self._updates[lease])

    def _update_of(self, lease: Obj, *, deleted: bool) -> LeaseUpdated:
        now = self._journal.now()
        update = update_of(lease, now, origin=-self._pods.time_of(EPOCH))
        if deleted:
            return update._replace(holder="")
        if meta.key(lease) in self._updates or update.stamp is None:
            return update
        written = min(now, update.stamp)  # it may have expired long before our first list
        return update._replace(t=written, end=written) if self._skipping[LEASES] else update

    def _note_update(self, lease: Obj, *, deleted: bool) -> float:
        """Apply a change of a Lease's `spec`. Returns by how much it was taken too early."""
        key = meta.key(lease)
        update = self._update_of(lease, deleted=deleted)
        terms = Lease([self._updates.get(key, update), update]).terms
        self._updates[key] = update
        self.leases[key] = ({} if deleted else lease.get("spec") or {}), update.t
        if key in self._recorded:
            self._journal.write(update)
        if key in self._expired:
            self._expired.remove(key)
            self._journal.write(LeaseExpiry(self._journal.now(), key, False))
        self._expiries.pop(key, None)
        if not update.holder:
            return 0.0
        self._expiries[key] = terms[-1].end
        return 0.0 if self._skipping[LEASES] else terms[-1].early

    def _lease(self, old: Obj | None, lease: Obj, deleted: bool) -> None:
        if not deleted and old is not None and old.get("spec") == lease.get("spec"):
            return  # a new label or annotation renews nothing
        early = self._note_update(lease, deleted=deleted)
        key = meta.key(lease)
        t = self._journal.now()
        skipping = self._skipping[LEASES]
        holder, transitions = _term(lease)
        if deleted:
            holder = ""
        renewals = self._renewals.get(key, ())
        silence = t - renewals[-1] if renewals else 0.0
        is_same = (holder, transitions) == (_term(old) if old else ("", transitions))
        if not is_same:
            self._record_last_renewal(key, t)
            self._renewals.pop(key, None)
        if holder:
            self._note_renewal(self._updates[key])
        if is_same or (deleted and skipping):  # a list does not show the revision of a deletion
            return
        # client-go's identities are the name of the pod, an underscore and a random part.
        pod = meta.make_key(meta.namespace(lease), holder.partition("_")[0])
        component = pod if pod in self._pods.pods else ""
        revision = int(meta.resource_version(lease))
        held = LeaseHeld(t, key, holder, revision, component, transitions)
        self._journal.write(held._replace(silence=round(silence, 6), early=round(early, 6)))


def _term(lease: Obj) -> tuple[str, int]:
    spec = lease.get("spec") or {}
    return spec.get("holderIdentity") or "", spec.get("leaseTransitions") or 0


def _node_state(node: Obj) -> tuple[str, str]:
    """Why it is not ready, or "", and its zone."""
    ready = meta.get_condition(node, "Ready") or {}
    reason = "" if ready.get("status") == "True" else ready.get("reason") or "NotReady"
    return reason, meta.labels(node).get(ZONE, "")


def _pod_state(pod: Obj) -> tuple[str, str]:
    """Why it is not ready, or "", and its node."""
    status = pod.get("status") or {}
    node = pod["spec"].get("nodeName", "")
    if meta.deleting(pod):
        return "Terminating", node
    if meta.condition_is(pod, "Ready"):
        return "", node
    waiting = (each.get("state", {}).get("waiting") for each in status.get("containerStatuses", ()))
    reason = next((each.get("reason") for each in waiting if each), None) or status.get("reason")
    phase = status.get("phase", "Pending")
    return reason or ("NotReady" if phase == "Running" else phase), node
