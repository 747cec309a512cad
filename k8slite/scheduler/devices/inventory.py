"""ResourceClaims, device classes, and the devices that drivers publish (pure).

Dynamic resource allocation, resource.k8s.io/v1. Knows which devices are in use, by allocated claims
and by those of pods that are being bound (`promised`).
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from attrs import define, field, frozen

from k8slite.api.cel import CompileError, EvaluationError
from k8slite.api.cel.quantities import parse_quantity
from k8slite.api.cel.values import Opaque, WithDefault
from k8slite.api.helpers.node_affinity import matches_term
from k8slite.api.meta import Obj, deleting, is_controlled_by, make_key, name, namespace
from k8slite.api.values import quantity
from k8slite.scheduler.devices.extended import class_by_resource

DeviceId = tuple[str, str, str]
"""(driver, pool, device)"""
SHUT = ("NoSchedule", "NoExecute")


class NotReady(Exception):
    """Raised when a claim of the pod does not exist or cannot be used. The message says why."""


@frozen(eq=False)
class Device:
    """One published device, with the spec of its ResourceSlice."""

    id: DeviceId
    body: Obj
    slice_spec: Obj
    view: Mapping[str, Any]
    """The value of `device` in CEL expressions."""

    @property
    def place(self) -> Obj:
        """The object that specifies from which nodes it can be used: the device or its slice."""
        return self.body if self.slice_spec.get("perDeviceNodeSelection") else self.slice_spec

    def on(self, node: str, labels: Mapping[str, str]) -> bool:
        return suits_node(self.place, node, labels)

    def attribute(self, attribute: str) -> Any:
        """Return the value of an attribute by its qualified name, or None."""
        domain, slash, own = attribute.rpartition("/")
        found = self.body.get("attributes") or {}
        value = found.get(attribute)
        if value is None and slash and domain == self.id[0]:
            value = found.get(own)
        return None if value is None else next(iter(value.values()), None)

    @property
    def shared(self) -> bool:
        """Whether several claims can share it."""
        return bool(self.body.get("allowMultipleAllocations"))

    def taints(self) -> Sequence[Obj]:
        return self.body.get("taints") or ()


def suits_node(where: Obj, node: str, labels: Mapping[str, str]) -> bool:
    """Return whether a slice, or a device with its own node selection, can be used from
    the node.
    """
    if where.get("allNodes"):
        return True
    if where.get("nodeName"):
        return bool(where["nodeName"] == node)
    selector = where.get("nodeSelector")
    terms = (selector or {}).get("nodeSelectorTerms") or ()
    return any(matches_term(term, labels, node) for term in terms)


@define(eq=False)
class Devices:
    """The scheduler's view of DRA objects. `promised` holds allocations still being written."""

    claims: dict[str, Obj] = field(factory=dict)
    classes: dict[str, Obj] = field(factory=dict)
    slices: dict[str, Obj] = field(factory=dict)
    promised: dict[str, Obj] = field(factory=dict)
    _extended: dict[str, str] | None = None
    _pools: list[Device] | None = None
    _fixed: dict[str, list[Device]] = field(factory=dict)
    """Devices that can be used from a single node, by node."""
    _roaming: list[Device] = field(factory=list)
    _unsettled: list[Obj] = field(factory=list)
    """Slice specs of incomplete or invalid pools."""
    _matches: dict[tuple[DeviceId, str], bool] = field(factory=dict)

    @property
    def extended(self) -> Mapping[str, str]:
        """The device classes of extended resources, by resource name."""
        if self._extended is None:
            self._extended = class_by_resource(self.classes.values())
        return self._extended

    def classes_changed(self) -> None:
        self._extended = None

    def slices_changed(self) -> None:
        self._pools = None
        self._matches.clear()

    def all(self) -> Sequence[Device]:
        """Return the devices of all valid pools, from their latest generation."""
        if self._pools is None:
            self._unsettled, self._fixed, self._roaming = [], {}, []
            self._pools = [*self._read()]
            for device in self._pools:
                own = device.place.get("nodeName")
                (self._fixed.setdefault(own, []) if own else self._roaming).append(device)
        return self._pools

    def is_settled(self, node: str, labels: Mapping[str, str]) -> bool:
        """Return whether all devices that can be used from the node are known.

        This is not the case while a driver publishes a pool, or if a device occurs twice.
        """
        self.all()
        return not any(
            spec.get("perDeviceNodeSelection") or suits_node(spec, node, labels)
            for spec in self._unsettled
        )

    def near(self, node: str, labels: Mapping[str, str]) -> list[Device]:
        """Return the devices that can be used from the node.

        Those that need preparation come last.
        """
        self.all()
        found = [*self._fixed.get(node, ()), *(d for d in self._roaming if d.on(node, labels))]
        return sorted(found, key=lambda device: bool(device.body.get("bindingConditions")))

    def _read(self) -> Iterator[Device]:
        pools: dict[tuple[str, str], list[Obj]] = {}
        for each in self.slices.values():
            spec = each["spec"]
            pools.setdefault((spec["driver"], spec["pool"]["name"]), []).append(spec)
        for (driver, pool), specs in sorted(pools.items()):
            newest = max(spec["pool"].get("generation", 0) for spec in specs)
            current = [s for s in specs if s["pool"].get("generation", 0) == newest]
            names = [body["name"] for spec in current for body in spec.get("devices") or ()]
            twice = len({*names}) < len(names)
            if twice or len(current) != current[0]["pool"]["resourceSliceCount"]:
                self._unsettled += current
            if twice:
                continue  # ambiguous
            for spec in current:
                for body in spec.get("devices") or ():
                    yield Device((driver, pool, body["name"]), body, spec, _view(driver, body))

    def counter_sets(self, driver: str, pool: str) -> dict[str, dict[str, int]]:
        """Return the shared counters of a pool: values by counter set and counter."""
        return {
            each["name"]: {c: quantity.milli_value(v["value"]) for c, v in each["counters"].items()}
            for spec in (s["spec"] for s in self.slices.values())
            if (spec["driver"], spec["pool"]["name"]) == (driver, pool)
            for each in spec.get("sharedCounters") or ()
        }

    def given(self) -> Iterator[Obj]:
        """Yield the results of allocated and promised claims, without admin access, which uses
        nothing.
        """
        for claim_key in {**self.claims, **self.promised}:
            allocation = self.allocation(claim_key)
            for result in ((allocation or {}).get("devices") or {}).get("results") or ():
                if not result.get("adminAccess"):
                    yield result

    def allocation(self, claim_key: str) -> Obj | None:
        found: Obj | None = self.promised.get(claim_key)
        if found is None:
            claim = self.claims.get(claim_key)
            found = ((claim or {}).get("status") or {}).get("allocation")
        return found

    def matches(self, device: Device, selectors: Sequence[Obj]) -> bool:
        """Return whether all selectors match the device. One that fails does not match."""
        return all(self._chooses(s["cel"]["expression"], device) for s in selectors if "cel" in s)

    def _chooses(self, expression: str, device: Device) -> bool:
        key = (device.id, expression)
        found = self._matches.get(key)
        if found is None:
            from k8slite.api.cel.device_selectors import compile_selector  # it loads protobuf

            try:
                program = compile_selector(expression)
                found = program.evaluate({"device": device.view}) is True
            except (CompileError, EvaluationError):
                found = False
            self._matches[key] = found
        return found


def _view(driver: str, body: Obj) -> Mapping[str, Any]:
    attributes = WithDefault()
    for attribute, value in (body.get("attributes") or {}).items():
        domain, slash, own = attribute.rpartition("/")
        attributes.setdefault(domain if slash else driver, {})[own] = _value(value)
    capacity = WithDefault()
    for attribute, value in (body.get("capacity") or {}).items():
        domain, slash, own = attribute.rpartition("/")
        capacity.setdefault(domain if slash else driver, {})[own] = _quantity(value["value"])
    return {
        "driver": driver,
        "attributes": attributes,
        "capacity": capacity,
        "allowMultipleAllocations": bool(body.get("allowMultipleAllocations")),
    }


def _value(value: Obj) -> Any:
    if "version" in value:
        return Opaque("V", value["version"].partition("+")[0])  # equality ignores the build
    return next(iter(value.values()), None)


def _quantity(text: str) -> Any:
    return Opaque("Q", parse_quantity(text))


def claims_of(pod: Obj, devices: Devices) -> list[Obj]:
    """Return the ResourceClaims of a pod. Raises NotReady."""
    statuses = {
        each["name"]: each.get("resourceClaimName")
        for each in (pod.get("status") or {}).get("resourceClaimStatuses") or ()
    }
    found = []
    for wanted in pod["spec"].get("resourceClaims") or ():
        own = wanted.get("resourceClaimName")
        made = own is None
        if made:
            if wanted["name"] not in statuses:
                raise NotReady(f'pod "{name(pod)}": ResourceClaim not created yet')
            own = statuses[wanted["name"]]
            if own is None:
                continue  # no claim is needed
        claim = devices.claims.get(make_key(namespace(pod), own))
        if claim is None:
            raise NotReady(f'resourceclaim.resource.k8s.io "{own}" not found')
        if made and not is_controlled_by(claim, pod):
            raise NotReady(f'ResourceClaim "{own}" was not created for pod "{name(pod)}"')
        if deleting(claim):
            raise NotReady(f'resourceclaim "{own}" is being deleted')
        found.append(claim)
    return found
