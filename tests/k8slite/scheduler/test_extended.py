"""Extended resources backed by devices: requests per container, and the claims made for pods."""

from __future__ import annotations

from typing import Any

import pytest
import trio

from k8slite.api.kinds import NODES, PODS
from k8slite.api.meta import Obj, get_condition
from k8slite.scheduler.devices.extended import claim_for, class_by_resource, mappings_of
from tests.k8slite.scheduler.objects import node, pod
from tests.k8slite.scheduler.test_devices import (
    CLAIMS,
    CLASSES,
    SLICES,
    class_of,
    device,
    devices_given,
    slice_of,
)
from tests.k8slite.scheduler.test_scheduler import open_world, where

GPU = "example.com/gpu"


def container(own: str, count: int, **more: Any) -> Obj:
    requests = {"cpu": "1", **({GPU: str(count)} if count else {})}
    return {"name": own, "resources": {"requests": requests, "limits": requests}, **more}


def wants(own: str, *containers: Obj, early: tuple[Obj, ...] = ()) -> Obj:
    found = pod(own)
    found["spec"]["containers"] = [*containers]
    if early:
        found["spec"]["initContainers"] = [*early]
    return found


SIDECAR = {"restartPolicy": "Always"}


@pytest.mark.parametrize(
    ("early", "late", "requests", "used"),
    [
        ((), (2,), {"container-0-request-1": 2}, ["c0:container-0-request-1"]),
        (
            (),
            (1, 0, 2),
            {"container-0-request-1": 1, "container-2-request-1": 2},
            ["c0:container-0-request-1", "c2:container-2-request-1"],
        ),
        (  # an init container can use what a later container gets
            ((1, {}),),
            (2,),
            {"container-1-request-1": 2},
            ["c0:container-1-request-1", "i0:container-1-request-1"],
        ),
        (  # two containers that run one after another share the excess
            ((3, {}), (4, {})),
            (1,),
            {"container-1-request-1": 3, "container-2-request-1": 1},
            [
                "c0:container-2-request-1",
                "i0:container-1-request-1",
                "i0:container-2-request-1",
                "i1:container-1-request-1",
                "i1:container-2-request-1",
            ],
        ),
        (
            ((1, SIDECAR),),
            (1,),
            {"container-0-request-1": 1, "container-1-request-1": 1},
            ["c0:container-1-request-1", "i0:container-0-request-1"],
        ),
    ],
)
def test_requests_for_containers(
    early: tuple[tuple[int, Obj], ...],
    late: tuple[int, ...],
    requests: dict[str, int],
    used: list[str],
) -> None:
    first = tuple(container(f"i{i}", count, **more) for i, (count, more) in enumerate(early))
    asking = wants("p", *(container(f"c{i}", n) for i, n in enumerate(late)), early=first)
    claim = claim_for(asking, [GPU], {GPU: "gpu"})
    found = claim["spec"]["devices"]["requests"]
    assert {r["name"]: r["exactly"]["count"] for r in found} == requests
    told = mappings_of(asking, [GPU])
    assert sorted(f"{m['containerName']}:{m['requestName']}" for m in told) == used


def test_the_youngest_class_counts() -> None:
    classes = [class_of(own=own, extendedResourceName=GPU) for own in ("b", "a", "old")]
    for each, time in zip(classes, ("2024", "2024", "2023"), strict=True):
        each["metadata"]["creationTimestamp"] = time
    found = class_by_resource(classes)
    assert found[GPU] == "a"
    assert found["deviceclass.resource.kubernetes.io/old"] == "old"


async def test_a_pod_gets_devices_without_a_claim_of_its_own(
    autojump_clock: trio.testing.MockClock,
) -> None:
    async with open_world() as api:
        api.add(NODES, node("a"))
        api.add(PODS, wants("p", container("c", 2)))
        await trio.sleep(1)
        condition = get_condition(api.read(PODS, "n/p"), "PodScheduled")
        assert condition is not None
        assert f"Insufficient {GPU}" in condition["message"]
        api.add(SLICES, slice_of("a", device("g0"), device("g1"), device("g2")))
        api.add(CLASSES, class_of(extendedResourceName=GPU))
        await trio.sleep(20)
        assert where(api) == {"n/p": "a"}
        [claim] = api.all(CLAIMS)
        assert claim["metadata"]["annotations"] == {
            "resource.kubernetes.io/extended-resource-claim": "true"
        }
        assert claim["status"]["reservedFor"][0]["name"] == "p"
        assert devices_given(api) == [("a", "g0"), ("a", "g1")]
        assert api.read(PODS, "n/p")["status"]["extendedResourceClaimStatus"] == {
            "resourceClaimName": claim["metadata"]["name"],
            "requestMappings": [
                {
                    "containerName": "c",
                    "resourceName": GPU,
                    "requestName": "container-0-request-1",
                }
            ],
        }
        api.add(PODS, wants("q", container("c", 2)))
        await trio.sleep(20)
        assert where(api)["n/q"] == "", "one is left"
        offers = node("b")
        offers["status"]["allocatable"][GPU] = "2"
        api.add(NODES, offers)
        await trio.sleep(20)
        assert where(api)["n/q"] == "b", "a device plugin has them"
        assert len(api.all(CLAIMS)) == 1
