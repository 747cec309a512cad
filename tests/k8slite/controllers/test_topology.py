"""Topology hints of Services whose topology-mode is Auto."""

from __future__ import annotations

from collections import Counter

import pytest
import trio
from hypothesis import given
from hypothesis import strategies as st

from k8slite.api.kinds import ENDPOINT_SLICES, NODES, PODS, SERVICES
from k8slite.api.meta import Obj
from k8slite.controllers.services.topology import Unhinted, allot, is_auto, processors_by_zone
from tests.k8slite.controllers.objects import pod, service
from tests.k8slite.controllers.world import open_cluster

NODES_UNKNOWN = "Insufficient Node information"
TOO_FEW = "Insufficient number of endpoints"
OVERLOADED = "Unable to allocate minimum required endpoints"


@pytest.mark.parametrize(
    ("there", "processors", "expected"),
    [
        # Equal zones with equal endpoints: all traffic stays in its zone.
        ({"a": 3, "b": 3, "c": 3}, {"a": 4, "b": 4, "c": 4}, {"a": 3, "b": 3, "c": 3}),
        # A zone without endpoints gets some of another zone.
        ({"a": 6, "b": 0}, {"a": 4, "b": 4}, {"a": 3, "b": 3}),
        ({"a": 9, "b": 3}, {"a": 4, "b": 4}, {"a": 6, "b": 6}),
        # In proportion to the CPUs.
        ({"a": 6, "b": 6}, {"a": 8, "b": 4}, {"a": 8, "b": 4}),
        ({"a": 2, "b": 2, "c": 2}, {"a": 2, "b": 2, "c": 2}, {"a": 2, "b": 2, "c": 2}),
        # A surplus of less than one endpoint is not moved to another zone.
        ({"a": 50, "b": 51}, {"a": 4, "b": 4}, {"a": 50, "b": 51}),
        ({"a": 1, "b": 0, "c": 0}, {"a": 1, "b": 1, "c": 1}, TOO_FEW),
        ({"a": 2, "b": 1}, {"a": 4, "b": 4}, OVERLOADED),
        ({"a": 3, "b": 2}, {"a": 4, "b": 4}, OVERLOADED),
        ({"a": 3}, {}, NODES_UNKNOWN),
        ({"a": 3, "": 3}, {"a": 4, "b": 4}, "do not have a zone"),
    ],
)
def test_who_serves_which_zone(
    there: dict[str, int], processors: dict[str, int], expected: dict[str, int] | str
) -> None:
    zones = {f"{zone}-{i}": zone for zone, count in there.items() for i in range(count)}
    if isinstance(expected, str):
        with pytest.raises(Unhinted, match=expected):
            allot(zones, {}, processors)
        return
    hints = allot(zones, {}, processors)
    assert Counter(hints.values()) == expected
    assert allot(zones, hints, processors) == hints, "what will do stays"


@given(
    there=st.lists(st.integers(0, 12), min_size=2, max_size=4),
    processors=st.lists(st.integers(1, 8), min_size=4, max_size=4),
)
def test_no_endpoint_carries_a_fifth_more_than_its_share(
    there: list[int], processors: list[int]
) -> None:
    zones = {f"{zone}-{i}": str(zone) for zone, count in enumerate(there) for i in range(count)}
    cores = {str(zone): processors[zone] for zone in range(len(there))}
    try:
        hints = allot(zones, {}, cores)
    except Unhinted:
        return
    counts = Counter(hints.values())
    for zone, own in cores.items():
        share = len(zones) * own / sum(cores.values())
        assert counts[zone] * 1.2 > share - 1
    assert hints.keys() == zones.keys()


def node(name: str, zone: str, *, ready: str = "True", **labels: str) -> Obj:
    status = {"conditions": [{"type": "Ready", "status": ready}], "allocatable": {"cpu": "4"}}
    zoned = {"topology.kubernetes.io/zone": zone} if zone else {}
    return {"metadata": {"name": name, "labels": {**zoned, **labels}}, "spec": {}, "status": status}


def test_which_nodes_count() -> None:
    nodes = [node("a1", "a"), node("a2", "a"), node("b1", "b")]
    assert processors_by_zone(nodes) == {"a": 8000, "b": 4000}
    assert processors_by_zone([*nodes, node("b2", "b", ready="Unknown")]) == {"a": 8000, "b": 4000}
    master = node("m", "", **{"node-role.kubernetes.io/control-plane": ""})
    assert processors_by_zone([*nodes, master]) == {"a": 8000, "b": 4000}
    assert processors_by_zone([*nodes, node("x", "")]) == {}, "one that nobody knows where it is"
    assert processors_by_zone(nodes[:2]) == {}, "one zone needs no hints"


@pytest.mark.parametrize(
    ("annotations", "expected"),
    [
        ({}, False),
        ({"topology-mode": "Auto"}, True),
        ({"topology-mode": "auto"}, True),
        ({"topology-mode": "Disabled"}, False),
        ({"topology-aware-hints": "auto"}, True),
        ({"topology-aware-hints": "disabled", "topology-mode": "Auto"}, False),
    ],
)
def test_who_asks_for_hints(annotations: dict[str, str], expected: bool) -> None:
    named = {f"service.kubernetes.io/{word}": value for word, value in annotations.items()}
    assert is_auto({"metadata": {"annotations": named}}) is expected


async def test_hints_come_and_go_with_the_nodes(autojump_clock: object) -> None:
    async with open_cluster("endpointslice-controller", pods=False) as cluster:
        api = cluster.api
        for zone in "ab":
            api.add(NODES, node(f"node-{zone}", zone))
        for i in range(6):
            api.add(PODS, pod(f"p{i}", ip=f"10.0.0.{i}", node="node-a"))
        wants = service(trafficDistribution="PreferClose")
        wants["metadata"]["annotations"] = {"service.kubernetes.io/topology-mode": "Auto"}
        api.add(SERVICES, wants)

        async def hints() -> Counter[str]:
            await trio.sleep(5)
            [one] = api.all(ENDPOINT_SLICES)
            found = [
                each.get("hints", {}).get("forZones", [{"name": ""}]) for each in one["endpoints"]
            ]
            return Counter(zones[0]["name"] for zones in found)

        assert await hints() == {"a": 3, "b": 3}
        api.set_status(NODES, "node-b", conditions=[{"type": "Ready", "status": "False"}])
        assert await hints() == {"": 6}
        api.set_status(NODES, "node-b", conditions=[{"type": "Ready", "status": "True"}])
        assert await hints() == {"a": 3, "b": 3}
