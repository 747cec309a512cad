"""Devices shared by several claims: consumed capacity, and its limits."""

from __future__ import annotations

from typing import Any

import pytest

from k8slite.api.meta import Obj, key
from k8slite.scheduler.devices.allocate import allocate
from k8slite.scheduler.devices.inventory import Devices
from k8slite.scheduler.devices.sharing import portion
from tests.k8slite.scheduler.test_devices import DRIVER, claim, device, request, slice_of, world

RANGE = {"default": "1Gi", "validRange": {"min": "1Gi", "max": "8Gi", "step": "2Gi"}}
VALUES = {"default": "1", "validValues": ["1", "2", "4"]}


@pytest.mark.parametrize(
    ("value", "policy", "asked", "expected"),
    [
        ("10Gi", None, None, "10Gi"),  # no request: it takes everything
        ("10Gi", None, "3Gi", "3Gi"),
        ("10Gi", None, "11Gi", None),
        ("10Gi", RANGE, None, "1Gi"),
        ("10Gi", RANGE, "500Mi", "1Gi"),
        ("10Gi", RANGE, "2Gi", "3Gi"),  # 1Gi plus a multiple of the step
        ("10Gi", RANGE, "3Gi", "3Gi"),
        ("10Gi", RANGE, "7.5Gi", None),  # 9Gi is above the maximum
        ("10", VALUES, None, "1"),
        ("10", VALUES, "3", "4"),
        ("10", VALUES, "5", None),
        ("3", VALUES, "3", None),
    ],
)
def test_what_a_request_takes(
    value: str, policy: Obj | None, asked: str | None, expected: str | None
) -> None:
    capacity = {"value": value, **({"requestPolicy": policy} if policy else {})}
    taken = portion({"memory": capacity}, DRIVER, {} if asked is None else {"memory": asked})
    assert taken == (None if expected is None else {"memory": expected})


@pytest.mark.parametrize(
    ("published", "asked", "found"),
    [
        ("memory", "memory", True),
        ("memory", f"{DRIVER}/memory", True),
        (f"{DRIVER}/memory", "memory", True),
        ("example.com/memory", "memory", False),
        ("memory", "example.com/memory", False),
    ],
)
def test_the_drivers_domain_is_meant_where_none_is_said(
    published: str, asked: str, found: bool
) -> None:
    taken = portion({published: {"value": "2"}}, DRIVER, {asked: "1"})
    assert taken == ({published: "1"} if found else None)


def wants(own: str, memory: str, **more: Any) -> Obj:
    return claim(own, request(capacity={"requests": {"memory": memory}}, **more))


def allocated(devices: Devices, *claims: Obj) -> list[Obj] | None:
    devices.claims |= {key(each): each for each in claims}
    found = allocate(claims, devices, "a", {})
    if found is None:
        return None
    for each in claims:
        each["status"] = {"allocation": found[key(each)]}
    return [result for each in claims for result in found[key(each)]["devices"]["results"]]


def test_a_device_is_shared_until_it_is_full() -> None:
    devices = world(slice_of("a", device("g0", "10Gi", allowMultipleAllocations=True)))
    first, second = allocated(devices, wants("c", "4Gi"), wants("d", "4Gi")) or ()
    assert first["consumedCapacity"] == second["consumedCapacity"] == {"memory": "4Gi"}
    assert first["shareID"] != second["shareID"]
    assert allocated(devices, wants("e", "3Gi")) is None
    assert allocated(devices, wants("f", "2Gi")) is not None
    assert allocated(devices, wants("g", "1Mi")) is None


def test_one_claim_may_have_several_parts_unless_they_must_be_of_different_devices() -> None:
    shared = device("g0", "10Gi", allowMultipleAllocations=True)
    devices = world(slice_of("a", shared))
    results = allocated(devices, wants("c", "5Gi", count=2)) or ()
    assert [result["device"] for result in results] == ["g0", "g0"]
    attribute = [{"distinctAttribute": f"{DRIVER}/model"}]
    apart = wants("d", "1Gi", count=2)
    apart["spec"]["devices"]["constraints"] = attribute
    assert allocated(world(slice_of("a", shared)), apart) is None
    all_of = claim("e", request(allocationMode="All"))
    results = allocated(world(slice_of("a", shared, {**shared, "name": "g1"})), all_of) or ()
    assert [result["device"] for result in results] == ["g0", "g1"]


def test_a_shared_partition_takes_its_counters_once() -> None:
    consumed = [{"counterSet": "gpu", "counters": {"slots": {"value": "1"}}}]
    parts = [
        device(own, "10Gi", allowMultipleAllocations=True, consumesCounters=consumed)
        for own in ("g0", "g1")
    ]
    counters = [{"name": "gpu", "counters": {"slots": {"value": "1"}}}]
    devices = world(slice_of("a", *parts, sharedCounters=counters))
    results = allocated(devices, wants("c", "5Gi"), wants("d", "5Gi")) or ()
    assert [result["device"] for result in results] == ["g0", "g0"]
    assert allocated(devices, wants("e", "5Gi")) is None
