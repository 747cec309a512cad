"""Allocates devices of one node to claims (pure), by a search with backtracking.

A request wants a number of devices, or all that match. With alternatives (`firstAvailable`), the
first possible one is used. Constraints relate devices of several requests.
"""

from __future__ import annotations

import uuid
from collections.abc import Iterator, Mapping, Sequence
from decimal import Decimal
from typing import Any, NamedTuple

from attrs import define, field, frozen

from k8slite.api import meta
from k8slite.api.helpers.taints import tolerates
from k8slite.api.meta import Obj, key
from k8slite.api.values import quantity
from k8slite.scheduler.devices.inventory import SHUT, Device, DeviceId, Devices, suits_node
from k8slite.scheduler.devices.sharing import portion

STEPS_MAX = 20_000
"""The search on a node is abandoned after trying this many devices."""
ALTERNATIVES_MAX = 8
"""The most alternatives of a request."""
RESULTS_MAX = 32
"""The most devices in one claim."""


Amounts = Mapping[str, Decimal]
"""Amounts by capacity of a device."""


class Unallocatable(Exception):
    """Raised when the search was abandoned. The message says why."""


@frozen(eq=False)
class DeviceRequest:
    """A request or one of its alternatives. `name` is as in results ("gpu", "gpu/big")."""

    name: str
    body: Obj

    @property
    def requests(self) -> tuple[str, ...]:
        """The names by which constraints and configurations can refer to it."""
        parent = self.name.partition("/")[0]
        return (self.name,) if parent == self.name else (self.name, parent)


Counter = tuple[str, str, str, str]
"""(driver, pool, set, counter)"""


@define(eq=False)
class Busy:
    """Used devices, used capacity of shared devices, and used counters (in thousandths)."""

    devices: set[DeviceId] = field(factory=set)
    parts: dict[DeviceId, list[Amounts]] = field(factory=dict)
    counters: dict[Counter, int] = field(factory=dict)

    def take(self, device: Device, part: Amounts | None) -> None:
        if part is None:
            self.devices.add(device.id)
        else:
            self.parts.setdefault(device.id, []).append(part)
            if len(self.parts[device.id]) > 1:
                return
        for counter, amount in _counters(device):
            self.counters[counter] = self.counters.get(counter, 0) + amount

    def give_back(self, device: Device, part: Amounts | None) -> None:
        """Undo the latest `take` for this device."""
        if part is None:
            self.devices.discard(device.id)
        else:
            self.parts[device.id].pop()
            if self.parts[device.id]:
                return
            del self.parts[device.id]
        for counter, amount in _counters(device):
            self.counters[counter] -= amount


def busy(devices: Devices) -> Busy:
    """Return the devices used by allocated claims and by pods that are being bound."""
    found = Busy()
    by_id = {device.id: device for device in devices.all()}
    for result in devices.given():
        device = by_id.get((result["driver"], result["pool"], result["device"]))
        if device is not None:
            part = None
            if result.get("shareID"):
                consumed = result.get("consumedCapacity") or {}
                part = {own: quantity.parse(amount) for own, amount in consumed.items()}
            found.take(device, part)
    return found


@define(eq=False)
class Search:
    """The state of a search.

    `now` holds devices used by the current attempt. `before` holds those used by others. `settled`
    says whether the candidates are complete.
    """

    devices: Devices
    candidates: Sequence[Device]
    before: Busy
    settled: bool
    now: Busy = field(factory=Busy)
    steps: int = 0


def missing_class(claim: Obj, devices: Devices) -> str:
    """Return the error if a request refers to a missing device class, so that no node can fit; else
    "".
    """
    for request in claim["spec"].get("devices", {}).get("requests") or ():
        for wish in alternatives(request):
            own = wish.body.get("deviceClassName")
            if own not in devices.classes:
                return f"request {wish.name}: device class {own} does not exist"
    return ""


def alternatives(request: Obj) -> list[DeviceRequest]:
    if request.get("exactly"):
        return [DeviceRequest(request["name"], request["exactly"])]
    return [
        DeviceRequest(f"{request['name']}/{each['name']}", each)
        for each in request.get("firstAvailable") or ()
    ]


def preference(claim: Obj, allocation: Obj) -> int:
    """Score an allocation of a claim: its first choices among alternatives score highest."""
    got = [result["request"] for result in allocation["devices"].get("results") or ()]
    return sum(
        ALTERNATIVES_MAX - i
        for request in (claim["spec"].get("devices") or {}).get("requests") or ()
        for i, wish in enumerate(alternatives(request))
        if not request.get("exactly") and wish.name in got
    )


def allocate(
    claims: Sequence[Obj],
    devices: Devices,
    node: str,
    labels: Mapping[str, str],
    before: Busy | None = None,
) -> dict[str, Obj] | None:
    """Return an allocation for each claim's key, or None if it is impossible.

    `before` is what others use, if already computed. Raises Unallocatable.
    """
    taken = before or busy(devices)
    settled = devices.is_settled(node, labels)
    search = Search(devices, devices.near(node, labels), taken, settled)
    found: dict[str, Chosen] = {}
    if not _all_claims(search, claims, 0, found):
        return None
    return {
        key(claim): allocation_of(claim, found[key(claim)], devices, node, labels)
        for claim in claims
    }


def _all_claims(
    search: Search, claims: Sequence[Obj], index: int, found: dict[str, Chosen]
) -> bool:
    if index == len(claims):
        return True
    claim = claims[index]
    spec = claim["spec"].get("devices") or {}
    for results in _requests(search, spec, spec.get("requests") or (), 0, []):
        found[key(claim)] = results
        if _all_claims(search, claims, index + 1, found):
            return True
    return False


class Allocation(NamedTuple):
    """A device allocated to a request. `part` is the consumed capacity of a shared device."""

    wish: DeviceRequest
    device: Device
    part: Obj | None


Chosen = list[Allocation]


def _requests(
    search: Search, spec: Obj, requests: Sequence[Obj], index: int, chosen: Chosen
) -> Iterator[Chosen]:
    """Yield every way to satisfy the requests from `index` on, given the earlier choices."""
    if index == len(requests):
        yield chosen
        return
    for wish in alternatives(requests[index]):
        for more in _devices(search, spec, wish, chosen):
            yield from _requests(search, spec, requests, index + 1, [*chosen, *more])


def _devices(search: Search, spec: Obj, wish: DeviceRequest, chosen: Chosen) -> Iterator[Chosen]:
    """Yield every choice of devices for a request. They are in use until the next iteration."""
    suiting = [d for d in search.candidates if _suits(search.devices, wish, d)]
    if wish.body.get("allocationMode") == "All":
        if suiting and search.settled:
            yield from _pick(search, spec, wish, chosen, suiting, len(suiting), 0)
        return
    yield from _pick(search, spec, wish, chosen, suiting, wish.body.get("count") or 1, 0)


def _pick(
    search: Search,
    spec: Obj,
    wish: DeviceRequest,
    chosen: Chosen,
    suiting: Sequence[Device],
    count: int,
    start: int,
) -> Iterator[Chosen]:
    if not count:
        yield []
        return
    if len(chosen) + count > RESULTS_MAX:
        return
    admin = bool(wish.body.get("adminAccess"))
    each_once = wish.body.get("allocationMode") == "All"
    for i in range(start, len(suiting)):
        device = suiting[i]
        search.steps += 1
        if search.steps > STEPS_MAX:
            raise Unallocatable("too many combinations of devices")
        part = _part(wish, device) if device.shared and not admin else None
        if not admin and not _is_free(search, device, part):
            continue
        if part is None and any(device is other.device for other in chosen):
            continue
        given = Allocation(wish, device, part)
        if not _constraints_hold(spec, [*chosen, given]):
            continue
        amounts = None if part is None else {own: quantity.parse(a) for own, a in part.items()}
        if not admin:
            search.now.take(device, amounts)
        following = i if part is not None and not each_once else i + 1
        for more in _pick(search, spec, wish, [*chosen, given], suiting, count - 1, following):
            yield [given, *more]
        if not admin:
            search.now.give_back(device, amounts)


def _part(wish: DeviceRequest, device: Device) -> Obj | None:
    asked = (wish.body.get("capacity") or {}).get("requests") or {}
    return portion(device.body.get("capacity") or {}, device.id[0], asked)


def _is_free(search: Search, device: Device, part: Obj | None) -> bool:
    """Return whether the device is free, or has enough capacity left if it is shared."""
    before, now, own = search.before, search.now, device.id
    if own in before.devices or own in now.devices:
        return False
    parts = [*before.parts.get(own, ()), *now.parts.get(own, ())]
    if part is None or not parts:
        return not parts and _has_counters(search, device)
    offered = device.body.get("capacity") or {}
    return all(
        sum(each.get(capacity, 0) for each in parts) + quantity.parse(amount)
        <= quantity.parse(offered[capacity]["value"])
        for capacity, amount in part.items()
    )


def _suits(devices: Devices, wish: DeviceRequest, device: Device) -> bool:
    tolerations = wish.body.get("tolerations") or ()
    for taint in device.taints():
        if taint["effect"] in SHUT and not any(tolerates(t, taint) for t in tolerations):
            return False
    of_class = devices.classes.get(wish.body.get("deviceClassName", ""))
    if of_class is None:
        return False
    selectors = (of_class.get("spec") or {}).get("selectors") or ()
    if not devices.matches(device, selectors):
        return False
    if not devices.matches(device, wish.body.get("selectors") or ()):
        return False
    return _part(wish, device) is not None


def _counters(device: Device) -> Iterator[tuple[Counter, int]]:
    driver, pool, _ = device.id
    for consumed in device.body.get("consumesCounters") or ():
        for counter, amount in consumed["counters"].items():
            number = quantity.milli_value(amount["value"])
            yield (driver, pool, consumed["counterSet"], counter), number


def _has_counters(search: Search, device: Device) -> bool:
    """Return whether enough is left of the counters that partitions of the same hardware share."""
    if not device.body.get("consumesCounters"):
        return True
    sets = search.devices.counter_sets(device.id[0], device.id[1])
    return all(
        search.before.counters.get(counter, 0) + search.now.counters.get(counter, 0) + amount
        <= sets.get(counter[2], {}).get(counter[3], 0)
        for counter, amount in _counters(device)
    )


def _constraints_hold(spec: Obj, chosen: Chosen) -> bool:
    for constraint in spec.get("constraints") or ():
        about = constraint.get("requests") or ()
        values = []
        same = constraint.get("matchAttribute")
        attribute = same or constraint.get("distinctAttribute")
        for wish, device, _ in chosen:
            if attribute and (not about or any(request in about for request in wish.requests)):
                value = device.attribute(attribute)
                if value is None:
                    return False
                values.append(value)
        distinct = len({repr(value) for value in values})
        if values and distinct != (1 if same else len(values)):
            return False
    return True


def result_of(claim: Obj, number: int, given: Allocation) -> Obj:
    """Build the allocation result at index `number` of a claim's status."""
    wish, device, part = given
    driver, pool, own = device.id
    result: Obj = {"request": wish.name, "driver": driver, "pool": pool, "device": own}
    if wish.body.get("adminAccess"):
        result["adminAccess"] = True
    if wish.body.get("tolerations"):
        result["tolerations"] = wish.body["tolerations"]
    for told in ("bindingConditions", "bindingFailureConditions"):
        if device.body.get(told):
            result[told] = device.body[told]
    if part is not None:
        share = uuid.uuid5(uuid.NAMESPACE_OID, f"{meta.uid(claim)}/{number}")
        result.update(shareID=str(share), consumedCapacity=part)
    return result


def allocation_of(
    claim: Obj, chosen: Chosen, devices: Devices, node: str, labels: Mapping[str, str]
) -> Obj:
    """Return the field status.allocation: results, their configuration, and a node selector."""
    results = [result_of(claim, i, given) for i, given in enumerate(chosen)]
    spec = claim["spec"].get("devices") or {}
    config: list[Obj] = []
    for request in spec.get("requests") or ():
        for wish in alternatives(request):
            if any(result["request"] == wish.name for result in results):
                of_class = devices.classes[wish.body["deviceClassName"]]
                for each in (of_class.get("spec") or {}).get("config") or ():
                    config.append({"source": "FromClass", "requests": [wish.name], **each})
    taken = {result["request"] for result in results}
    for each in spec.get("config") or ():
        about = each.get("requests") or ()
        left = [own for own in about if "/" not in own or own in taken]
        if left or not about:  # else it is for other alternatives
            config.append({"source": "FromClaim", **each, **({"requests": left} if left else {})})
    body: dict[str, Any] = {"results": results}
    if config:
        body["config"] = config
    allocation: Obj = {"devices": body}
    selector = node_selector([given.device for given in chosen], node, labels)
    if selector is not None:
        allocation["nodeSelector"] = selector
    return allocation


def node_selector(chosen: Sequence[Device], node: str, labels: Mapping[str, str]) -> Obj | None:
    """Return a selector for nodes that can use all of these devices, or None for all nodes."""
    merged: dict[str, list[Obj]] = {}
    for device in chosen:
        own = device.place
        if own.get("nodeName") or device.body.get("bindsToNode"):
            here = {"key": "metadata.name", "operator": "In", "values": [node]}
            return {"nodeSelectorTerms": [{"matchFields": [here]}]}
        if own.get("allNodes"):
            continue
        for term in own["nodeSelector"]["nodeSelectorTerms"]:
            if suits_node({"nodeSelector": {"nodeSelectorTerms": [term]}}, node, labels):
                for part in ("matchExpressions", "matchFields"):
                    known = merged.get(part, [])
                    more = [each for each in term.get(part) or () if each not in known]
                    if more:
                        merged[part] = [*known, *more]
                break
    return {"nodeSelectorTerms": [merged]} if merged else None
