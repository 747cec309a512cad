"""DynamicResources: checks whether a node can provide devices for ResourceClaims, and allocates
them.
"""

from __future__ import annotations

from collections.abc import Awaitable, Mapping, Sequence
from typing import Any

from attrs import frozen

from k8slite.api.meta import Obj, deleting, key, name, namespace
from k8slite.api.values.duration import parse_duration
from k8slite.scheduler.cache.node_info import NodeInfo
from k8slite.scheduler.cache.pod_info import PodInfo
from k8slite.scheduler.cache.snapshot import Snapshot
from k8slite.scheduler.cache.storage import allowed_by
from k8slite.scheduler.devices.allocate import (
    Busy,
    Unallocatable,
    allocate,
    busy,
    missing_class,
    preference,
)
from k8slite.scheduler.devices.extended import claim_for, claim_key_of
from k8slite.scheduler.devices.inventory import Devices, NotReady, claims_of
from k8slite.scheduler.framework import (
    SKIP,
    BindFailed,
    Decision,
    Handle,
    InvalidArgs,
    PostFilterResult,
    Rejection,
    scale_to_max,
)
from k8slite.scheduler.hints import (
    DEVICE_CLASS,
    NODE,
    RESOURCE_CLAIM,
    SLICE,
    UNSCHEDULED_POD,
    Action,
    Change,
    QueueingHint,
)

CANNOT = Rejection(("cannot allocate all claims",))
ELSEWHERE = Rejection(("resourceclaim not available on the node",))
RESERVED_MAX = 256
"""The most pods that can use a claim."""


@frozen(eq=False)
class State:
    """The DynamicResources plugin's state for one pod.

    `allocated` holds node selectors of allocated claims. `waiting` gives the other claims. `before`
    holds devices in use. `extended` holds resources that devices may have to provide.
    """

    devices: Devices
    allocated: tuple[Obj | None, ...]
    waiting: tuple[Obj, ...]
    before: Busy
    extended: tuple[str, ...] = ()


def needs_preparing(allocation: Obj) -> bool:
    results = (allocation.get("devices") or {}).get("results") or ()
    return any(result.get("bindingConditions") for result in results)


def extended_of(pod: PodInfo, devices: Devices) -> tuple[str, ...]:
    """Return the requested resources that a device class provides."""
    offered = devices.extended
    return tuple(resource for resource in pod.requests if resource in offered)


def lacking(extended: Sequence[str], pod: PodInfo, node: NodeInfo, devices: Devices) -> list[Obj]:
    """Return the claim for resources that the node itself does not offer, or []."""
    resources = [resource for resource in extended if not node.allocatable.get(resource)]
    return [claim_for(pod.pod, resources, devices.extended)] if resources else []


class DynamicResources:
    """Allocates devices for a pod's ResourceClaims.

    The `bindingTimeout` argument limits how long a pod waits for devices that need preparation.
    """

    name = "DynamicResources"

    def __init__(self, args: Mapping[str, Any], handle: Handle) -> None:
        try:
            self._seconds = parse_duration(str(args.get("bindingTimeout") or "600s"))
        except ValueError as error:
            raise InvalidArgs(f"bindingTimeout: {error}") from error
        if self._seconds < 1:
            raise InvalidArgs("bindingTimeout: must be at least 1 second")
        self._devices = handle.snapshot.devices
        self._binder = handle.services.claims if handle.services is not None else None
        self._chosen: dict[str, tuple[str, ...]] = {}
        """The keys of all claims of pods that are being bound, by the pod's uid."""
        self._new: dict[str, Obj] = {}
        """Claims for extended resources that must be created first, by the pod's uid."""
        self._written: dict[str, None] = {}
        """Claims whose allocation was written. It stays in `promised` until the informer shows it,
        as the devices would otherwise seem free for a moment.
        """
        self.wakes = (
            QueueingHint(
                RESOURCE_CLAIM, Action.ADD | Action.UPDATE | Action.DELETE, self._on_claim
            ),
            QueueingHint(UNSCHEDULED_POD, Action.CLAIMS),
            QueueingHint(SLICE, Action.ADD | Action.UPDATE),
            QueueingHint(DEVICE_CLASS, Action.ADD | Action.UPDATE),
            QueueingHint(NODE, Action.ADD | Action.LABELS),
        )

    def pre_enqueue(self, pod: PodInfo) -> Rejection | None:
        if not pod.resource_claims:
            return None
        try:
            claims_of(pod.pod, self._devices)
        except NotReady as error:
            return Rejection((str(error),))
        return None

    def pre_filter(self, pod: PodInfo, snapshot: Snapshot) -> Any:
        devices = snapshot.devices
        extended = extended_of(pod, devices)
        if not pod.resource_claims and not extended:
            return SKIP
        allocated: list[Obj | None] = []
        waiting: list[Obj] = []
        try:
            claims = claims_of(pod.pod, devices)
        except NotReady as error:
            return Rejection((str(error),))
        made = devices.claims.get(claim_key_of(pod.pod)) if extended else None
        if made is not None:  # from an earlier attempt to bind the pod
            if deleting(made):
                return Rejection((f'resourceclaim "{name(made)}" is being deleted',))
            claims, extended = [*claims, made], ()
        for claim in claims:
            allocation = devices.allocation(key(claim))
            if allocation is None:
                why = missing_class(claim, devices)
                if why:
                    return Rejection((why,))
                waiting.append(claim)
                continue
            reserved = (claim.get("status") or {}).get("reservedFor") or ()
            full = len(reserved) >= RESERVED_MAX
            if full and all(each.get("uid") != pod.uid for each in reserved):
                return Rejection(("resourceclaim in use",))
            allocated.append(allocation.get("nodeSelector"))
        if not claims and not extended:
            return SKIP
        taken = busy(devices) if waiting or extended else Busy()
        return State(devices, tuple(allocated), tuple(waiting), taken, extended)

    def filter(self, state: State, pod: PodInfo, node: NodeInfo) -> Rejection | None:
        if not all(allowed_by(selector, node.labels, node.name) for selector in state.allocated):
            return ELSEWHERE
        waiting = [*state.waiting, *lacking(state.extended, pod, node, state.devices)]
        if not waiting:
            return None
        try:
            found = allocate(waiting, state.devices, node.name, node.labels, state.before)
        except Unallocatable as error:
            return Rejection((str(error),))
        return CANNOT if found is None else None

    def concerns(self, pod: PodInfo, snapshot: Snapshot) -> bool:
        """Return whether nodes can have different scores, which requires alternatives
        in a request.
        """
        if not pod.resource_claims:
            return False
        try:
            claims = claims_of(pod.pod, snapshot.devices)
        except NotReady:
            return False
        return any(
            request.get("firstAvailable")
            for claim in claims
            for request in (claim["spec"].get("devices") or {}).get("requests") or ()
        )

    def pre_score(self, pod: PodInfo, snapshot: Snapshot, nodes: Sequence[NodeInfo]) -> Any:
        state = self.pre_filter(pod, snapshot) if self.concerns(pod, snapshot) else SKIP
        return state if isinstance(state, State) else SKIP

    def score(self, state: State, pod: PodInfo, node: NodeInfo) -> int:
        """Score a node higher if the claims get their preferred alternatives on it."""
        try:
            found = allocate(state.waiting, state.devices, node.name, node.labels, state.before)
        except Unallocatable:
            return 0
        return sum(preference(c, found[key(c)]) for c in state.waiting) if found else 0

    def normalize(self, scores: list[int]) -> list[int]:
        return scale_to_max(scores)

    def post_filter(
        self, pod: PodInfo, failure: Decision
    ) -> PostFilterResult | Awaitable[PostFilterResult]:
        made = self._devices.claims.get(claim_key_of(pod.pod)) if self._devices.extended else None
        if made is not None and self._binder is not None and not deleting(made):
            return self._drop_claim(made)
        told = "still not schedulable" if pod.resource_claims else "no new claims to deallocate"
        return PostFilterResult(None, told)

    async def _drop_claim(self, made: Obj) -> PostFilterResult:
        """Delete the claim for the pod's extended resources, whose node is no longer possible."""
        assert self._binder is not None
        await self._binder.discard(made)
        return PostFilterResult(None, "still not schedulable")

    def reserve(self, pod: PodInfo, node: NodeInfo) -> Rejection | None:
        """Reserve the devices for the pod's claims."""
        extended = extended_of(pod, self._devices)
        if not pod.resource_claims and not extended:
            return None
        try:
            claims = claims_of(pod.pod, self._devices)
            if extended:
                made = self._devices.claims.get(claim_key_of(pod.pod))
                new = lacking(extended, pod, node, self._devices) if made is None else [made]
                claims += new
                if made is None and new:
                    self._new[pod.uid] = new[0]
            waiting = [c for c in claims if self._devices.allocation(key(c)) is None]
            found = allocate(waiting, self._devices, node.name, node.labels)
        except (NotReady, Unallocatable) as error:
            return Rejection((str(error),))
        if found is None:
            return CANNOT
        self._devices.promised.update(found)
        self._chosen[pod.uid] = tuple(map(key, claims))
        return None

    def unreserve(self, pod: PodInfo, node_name: str) -> None:
        self._new.pop(pod.uid, None)
        for claim_key in self._chosen.pop(pod.uid, ()):
            used = any(claim_key in keys for keys in self._chosen.values())
            if not used and claim_key not in self._written:
                self._devices.promised.pop(claim_key, None)
        self._forget_shown()

    def _forget_shown(self) -> None:
        """Forget claims whose allocation is now in the informer's cache."""
        for claim_key in [k for k in self._written if k not in self._devices.promised]:
            del self._written[claim_key]

    def needs_pre_bind(self, pod: PodInfo) -> bool:
        return bool(self._chosen.get(pod.uid))

    async def pre_bind(self, pod: PodInfo, node_name: str) -> None:
        """Write allocations and reservations."""
        if self._binder is None:
            raise BindFailed("nobody allocates claims here")
        claim_keys = self._chosen.get(pod.uid, ())
        new = self._new.get(pod.uid)
        if new is not None:
            await self._binder.create(pod, new)
        prepared = []
        for claim_key in claim_keys:
            promised = self._devices.promised.get(claim_key)
            await self._binder.reserve(pod, claim_key, promised)
            self._written[claim_key] = None
            if needs_preparing(self._devices.allocation(claim_key) or promised or {}):
                prepared.append(claim_key)
        await self._binder.wait_prepared(pod, prepared, self._seconds)

    def post_bind(self, pod: PodInfo, node_name: str) -> None:
        self._chosen.pop(pod.uid, None)
        self._new.pop(pod.uid, None)
        self._forget_shown()

    def _on_claim(self, pod: PodInfo, change: Change) -> bool:
        """Return whether a claim of the pod has changed, or another claim was deallocated."""
        claim = change.new or change.old
        assert claim is not None
        own = [w.get("resourceClaimName") for w in pod.pod["spec"].get("resourceClaims") or ()]
        statuses = (pod.pod.get("status") or {}).get("resourceClaimStatuses") or ()
        own += [each.get("resourceClaimName") for each in statuses]
        own.append(claim_key_of(pod.pod).rpartition("/")[2])
        mine = namespace(claim) == pod.namespace and claim["metadata"]["name"] in own
        had = ((change.old or {}).get("status") or {}).get("allocation")
        has = ((change.new or {}).get("status") or {}).get("allocation")
        return mine or (had is not None and has is None)
