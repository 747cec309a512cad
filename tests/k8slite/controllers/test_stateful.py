"""StatefulSets: ordered pods, updates from the highest ordinal, partitions, volume claims."""

from __future__ import annotations

import random
from functools import partial
from typing import Any

import pytest
import trio

from k8slite.api.kinds import EVENTS, PERSISTENT_VOLUME_CLAIMS, PODS, STATEFUL_SETS
from k8slite.api.meta import Obj, deleting, labels, name
from k8slite.controllers.actions import Delete
from k8slite.controllers.workloads.stateful_plan import plan
from tests.k8slite.client.fake_api import Flaky
from tests.k8slite.controllers.objects import meta_of, pod
from tests.k8slite.controllers.world import Cluster, open_cluster

CONTROLLER = "statefulset-controller"
KEY = "n/db"


def stateful_set(replicas: int = 3, image: str = "nginx:1", **spec: Any) -> Obj:
    return {
        "metadata": meta_of("db", generation=1),
        "spec": {
            "replicas": replicas,
            "serviceName": "db",
            "selector": {"matchLabels": {"app": "db"}},
            "template": {
                "metadata": {"labels": {"app": "db"}},
                "spec": {"containers": [{"name": "c", "image": image}]},
            },
            "podManagementPolicy": "OrderedReady",
            "updateStrategy": {"type": "RollingUpdate", "rollingUpdate": {"partition": 0}},
            **spec,
        },
    }


def set_image(image: str, obj: Obj) -> None:
    obj["spec"]["template"]["spec"]["containers"][0]["image"] = image


def shown(cluster: Cluster) -> dict[str, str]:
    pods = [p for p in cluster.api.all(PODS) if not deleting(p)]
    return {name(p): p["spec"]["containers"][0]["image"] for p in sorted(pods, key=name)}


async def test_pods_come_one_after_another_and_go_from_the_top(
    autojump_clock: trio.testing.MockClock,
) -> None:
    async with open_cluster(CONTROLLER) as cluster:
        cluster.api.add(STATEFUL_SETS, stateful_set())
        seen = []
        for _ in range(100):
            await trio.sleep(0.1)
            pods = cluster.api.all(PODS)
            waiting = [p for p in pods if p["status"].get("phase") != "Running"]
            assert len(waiting) <= 1
            seen.append(len(pods))
        assert seen == sorted(seen)
        assert [*shown(cluster)] == ["db-0", "db-1", "db-2"]
        first = cluster.api.read(PODS, "n/db-0")
        assert first["spec"]["hostname"] == "db-0"
        assert first["spec"]["subdomain"] == "db"
        assert labels(first)["apps.kubernetes.io/pod-index"] == "0"
        status = cluster.api.read(STATEFUL_SETS, KEY)["status"]
        assert status["readyReplicas"] == status["updatedReplicas"] == 3
        assert status["currentRevision"] == status["updateRevision"]
        cluster.api.change(STATEFUL_SETS, KEY, lambda o: o["spec"].update(replicas=1))
        await trio.sleep(0.5)
        assert [*shown(cluster)] == ["db-0", "db-1"], "one at a time"
        await trio.sleep(10)
        assert [*shown(cluster)] == ["db-0"]


async def test_a_pod_gets_back_the_label_with_its_name(
    autojump_clock: trio.testing.MockClock,
) -> None:
    async with open_cluster(CONTROLLER) as cluster:
        cluster.api.add(STATEFUL_SETS, stateful_set(2))
        await trio.sleep(10)
        before = labels(cluster.api.read(PODS, "n/db-1"))

        def strip(obj: Obj) -> None:
            obj["metadata"]["labels"] = {"app": "db", "own": "y"} | {
                k: v for k, v in before.items() if "hash" in k
            }

        cluster.api.change(PODS, "n/db-1", strip)
        await trio.sleep(1)
        named = {k: v for k, v in before.items() if k.endswith(("/pod-name", "/pod-index"))}
        assert len(named) == 2
        assert named.items() <= labels(cluster.api.read(PODS, "n/db-1")).items()
        told = [e["message"] for e in cluster.api.all(EVENTS) if e["reason"] == "SuccessfulUpdate"]
        assert told == ["update Pod db-1 in StatefulSet db successful"]


@pytest.mark.parametrize(
    ("rolling", "image"), [({}, "nginx:1"), ({"rollingUpdate": {}}, "nginx:2")]
)
async def test_without_rolling_update_a_pod_that_the_update_has_not_reached_returns_unchanged(
    autojump_clock, rolling, image
):
    strategy = {"type": "RollingUpdate", **rolling}
    async with open_cluster(CONTROLLER) as cluster:
        cluster.api.add(STATEFUL_SETS, stateful_set(updateStrategy=strategy, minReadySeconds=100))
        await trio.sleep(400)
        cluster.api.change(STATEFUL_SETS, KEY, partial(set_image, "nginx:2"))
        await trio.sleep(20)
        await cluster.api.delete(PODS, "db-0", "n")
        await trio.sleep(20)
        assert shown(cluster) == {"db-0": image, "db-1": "nginx:1", "db-2": "nginx:2"}
        await trio.sleep(400)
        assert set(shown(cluster).values()) == {"nginx:2"}


async def test_parallel_pods_come_together(autojump_clock: trio.testing.MockClock) -> None:
    async with open_cluster(CONTROLLER) as cluster:
        cluster.api.add(STATEFUL_SETS, stateful_set(4, podManagementPolicy="Parallel"))
        await trio.sleep(0.5)
        assert len(cluster.pods()) == 4


async def test_an_update_goes_down_from_the_top_to_the_partition(
    autojump_clock: trio.testing.MockClock,
) -> None:
    async with open_cluster(CONTROLLER) as cluster:
        api = cluster.api
        rolling = {"type": "RollingUpdate", "rollingUpdate": {"partition": 2}}
        api.add(STATEFUL_SETS, stateful_set(updateStrategy=rolling))
        await trio.sleep(20)
        api.change(STATEFUL_SETS, KEY, partial(set_image, "nginx:2"))
        await trio.sleep(20)
        assert shown(cluster) == {"db-0": "nginx:1", "db-1": "nginx:1", "db-2": "nginx:2"}
        api.remove(PODS, "n/db-0")
        await trio.sleep(20)
        assert shown(cluster)["db-0"] == "nginx:1", "below the partition the old one comes back"
        rolling = {"type": "RollingUpdate", "rollingUpdate": {"partition": 0}}
        api.change(STATEFUL_SETS, KEY, lambda o: o["spec"].update(updateStrategy=rolling))
        for _ in range(300):
            ready = [p for p in cluster.pods() if p["status"].get("phase") == "Running"]
            assert len(ready) >= 2
            await trio.sleep(0.1)
        assert set(shown(cluster).values()) == {"nginx:2"}
        status = api.read(STATEFUL_SETS, KEY)["status"]
        assert status["currentRevision"] == status["updateRevision"]


async def test_claims_keep_the_metadata_of_their_template(autojump_clock) -> None:
    kept = {"annotations": {"backup": "daily"}, "finalizers": ["example.com/keep"]}
    template = {"metadata": {"name": "data", "labels": {"app": "x", "a": "b"}, **kept}, "spec": {}}
    async with open_cluster(CONTROLLER) as cluster:
        cluster.api.add(STATEFUL_SETS, stateful_set(1, volumeClaimTemplates=[template]))
        await trio.sleep(10)
        claim = cluster.api.read(PERSISTENT_VOLUME_CLAIMS, "n/data-db-0")
        assert kept.items() <= claim["metadata"].items()
        assert labels(claim) == {"app": "db", "a": "b"}


async def test_each_number_has_claims_that_outlive_its_pod(
    autojump_clock: trio.testing.MockClock,
) -> None:
    async with open_cluster(CONTROLLER) as cluster:
        claim = {"metadata": {"name": "data"}, "spec": {"accessModes": ["ReadWriteOnce"]}}
        cluster.api.add(STATEFUL_SETS, stateful_set(2, volumeClaimTemplates=[claim]))
        await trio.sleep(10)
        claims = [*cluster.api.objects[PERSISTENT_VOLUME_CLAIMS]]
        assert claims == ["n/data-db-0", "n/data-db-1"]
        [volume] = cluster.api.read(PODS, "n/db-1")["spec"]["volumes"]
        assert volume["persistentVolumeClaim"] == {"claimName": "data-db-1"}
        cluster.api.remove(PODS, "n/db-1")
        await trio.sleep(10)
        assert len(cluster.pods()) == 2
        assert [*cluster.api.objects[PERSISTENT_VOLUME_CLAIMS]] == claims


@pytest.mark.mostly_long(1)
@pytest.mark.parametrize("seed", range(4))
async def test_it_converges_over_faults(seed: int, autojump_clock: trio.testing.MockClock) -> None:
    rng = random.Random(seed)
    async with open_cluster(CONTROLLER, seed=seed) as cluster:
        api = cluster.api
        flaky = Flaky(rng.randrange(3, 7))
        api.fault, api.lose_answers = flaky.before, flaky.after
        api.add(STATEFUL_SETS, stateful_set())
        for step in range(30):
            await trio.sleep(rng.random() * 3)
            if rng.random() < 0.3:
                api.break_watches(compact=rng.random() < 0.5)
            if rng.random() < 0.2:
                api.change(STATEFUL_SETS, KEY, partial(set_image, f"nginx:{step}"))
            if rng.random() < 0.2 and cluster.pods():
                api.remove(PODS, "n/" + name(rng.choice(cluster.pods())))
        api.change(STATEFUL_SETS, KEY, partial(set_image, "nginx:last"))
        await trio.sleep(300)
        assert shown(cluster) == dict.fromkeys(("db-0", "db-1", "db-2"), "nginx:last")


def with_claims(**policy: str) -> Obj:
    claim = {"metadata": {"name": "data"}, "spec": {"accessModes": ["ReadWriteOnce"]}}
    return stateful_set(
        2, volumeClaimTemplates=[claim], persistentVolumeClaimRetentionPolicy=policy
    )


def owners(cluster: Cluster) -> dict[str, list[str]]:
    return {
        name(c): [r["kind"] for r in c["metadata"].get("ownerReferences") or ()]
        for c in cluster.api.all(PERSISTENT_VOLUME_CLAIMS)
    }


async def test_claims_belong_to_whoever_takes_them_along(
    autojump_clock: trio.testing.MockClock,
) -> None:
    async with open_cluster(CONTROLLER, "garbage-collector-controller") as cluster:
        api = cluster.api
        api.add(STATEFUL_SETS, with_claims(whenDeleted="Delete", whenScaled="Delete"))
        await trio.sleep(10)
        assert owners(cluster) == {
            "data-db-0": ["StatefulSet"],
            "data-db-1": ["StatefulSet"],
        }
        cluster.stop_seconds = 5.0
        api.change(STATEFUL_SETS, KEY, lambda o: o["spec"].update(replicas=1))
        await trio.sleep(2)
        assert owners(cluster)["data-db-1"] == ["Pod"]
        await trio.sleep(60)
        assert owners(cluster) == {"data-db-0": ["StatefulSet"]}
        keep = {"whenDeleted": "Retain", "whenScaled": "Retain"}
        policy = {"persistentVolumeClaimRetentionPolicy": keep}
        api.change(STATEFUL_SETS, KEY, lambda o: o["spec"].update(policy))
        await trio.sleep(5)
        assert owners(cluster) == {"data-db-0": []}


async def test_a_claim_of_somebody_else_is_left_alone(
    autojump_clock: trio.testing.MockClock,
) -> None:
    async with open_cluster(CONTROLLER) as cluster:
        foreign = {"kind": "Other", "apiVersion": "v1", "name": "x", "uid": "x", "controller": True}
        metadata = {**meta_of("data-db-0"), "ownerReferences": [foreign]}
        cluster.api.add(PERSISTENT_VOLUME_CLAIMS, {"metadata": metadata, "spec": {}})
        cluster.api.add(STATEFUL_SETS, with_claims(whenDeleted="Delete"))
        await trio.sleep(10)
        assert owners(cluster) == {"data-db-0": ["Other"], "data-db-1": ["StatefulSet"]}


async def test_several_may_be_replaced_at_once(autojump_clock: trio.testing.MockClock) -> None:
    rolling = {"type": "RollingUpdate", "rollingUpdate": {"maxUnavailable": "50%"}}
    spec = {"updateStrategy": rolling, "podManagementPolicy": "Parallel"}
    async with open_cluster(CONTROLLER) as cluster:
        cluster.api.add(STATEFUL_SETS, stateful_set(5, **spec))
        await trio.sleep(10)
        cluster.api.change(STATEFUL_SETS, KEY, partial(set_image, "nginx:2"))
        least = 5
        for _ in range(150):
            await trio.sleep(0.1)
            up = [
                p
                for p in cluster.api.all(PODS)
                if p["status"].get("phase") == "Running" and not deleting(p)
            ]
            least = min(least, len(up))
        assert least == 3, "half of five, rounded down"
        assert {*shown(cluster).values()} == {"nginx:2"}


async def test_numbers_begin_where_the_set_says(autojump_clock: trio.testing.MockClock) -> None:
    async with open_cluster(CONTROLLER) as cluster:
        cluster.api.add(STATEFUL_SETS, stateful_set(2, ordinals={"start": 5}))
        await trio.sleep(10)
        assert [*shown(cluster)] == ["db-5", "db-6"]
        cluster.api.change(STATEFUL_SETS, KEY, lambda o: o["spec"].update(ordinals={"start": 6}))
        await trio.sleep(20)
        assert [*shown(cluster)] == ["db-6", "db-7"]


async def test_on_delete_the_new_template_comes_when_somebody_deletes_a_pod(
    autojump_clock: trio.testing.MockClock,
) -> None:
    async with open_cluster(CONTROLLER) as cluster:
        cluster.api.add(STATEFUL_SETS, stateful_set(updateStrategy={"type": "OnDelete"}))
        await trio.sleep(20)
        cluster.api.change(STATEFUL_SETS, KEY, partial(set_image, "nginx:2"))
        await trio.sleep(20)
        assert set(shown(cluster).values()) == {"nginx:1"}
        cluster.api.remove(PODS, "n/db-0")
        await trio.sleep(20)
        assert shown(cluster) == {"db-0": "nginx:2", "db-1": "nginx:1", "db-2": "nginx:1"}


@pytest.mark.parametrize(
    ("policy", "ready", "expected"),
    [
        ("OrderedReady", "1111", ["db-3"]),
        ("OrderedReady", "1110", ["db-3"]),
        ("OrderedReady", "1101", ["db-3"]),
        ("OrderedReady", "1100", []),  # two pods are broken: manual repair is needed
        ("OrderedReady", "1011", []),
        ("Parallel", "1000", ["db-3", "db-2"]),
    ],
)
def test_who_goes_when_it_shrinks(policy: str, ready: str, expected: list[str]) -> None:
    pods = [pod(f"db-{i}", ready=r == "1") for i, r in enumerate(ready)]
    planned = plan(stateful_set(2, podManagementPolicy=policy), pods, {}, 1_700_000_100.0)
    deleted = [a.name for a in planned.deletions if isinstance(a, Delete)]
    assert deleted[: len(expected)] == expected
    assert bool(deleted) == bool(expected)


@pytest.mark.parametrize(
    ("policy", "most", "partition", "ready", "expected"),
    [
        # All pods have the old template.
        ("Parallel", 2, 0, "0011", ["db-1", "db-0"]),  # these are broken anyway
        ("Parallel", 3, 0, "00111", ["db-4", "db-1", "db-0"]),
        ("Parallel", 2, 3, "10110", ["db-4"]),
        ("Parallel", 2, 3, "11100", ["db-4", "db-3"]),
        ("OrderedReady", 2, 0, "1111", ["db-3", "db-2"]),
        ("OrderedReady", 2, 0, "1110", []),
    ],
)
def test_who_is_replaced_when_several_may(
    policy: str, most: int, partition: int, ready: str, expected: list[str]
) -> None:
    pods = [pod(f"db-{i}", ready=r == "1") for i, r in enumerate(ready)]
    rolling = {"partition": partition, "maxUnavailable": most}
    strategy = {"type": "RollingUpdate", "rollingUpdate": rolling}
    obj = stateful_set(len(ready), podManagementPolicy=policy, updateStrategy=strategy)
    planned = plan(obj, pods, {}, 1_700_000_100.0)
    assert [a.name for a in planned.deletions if isinstance(a, Delete)] == expected


async def test_a_deleted_claim_is_made_anew_for_the_next_pod(
    autojump_clock: trio.testing.MockClock,
) -> None:
    async with open_cluster(CONTROLLER) as cluster:
        api, claim = cluster.api, "n/data-db-0"
        api.add(STATEFUL_SETS, with_claims())
        await trio.sleep(10)
        held = {"finalizers": ["kubernetes.io/pvc-protection"]}
        api.change(PERSISTENT_VOLUME_CLAIMS, claim, lambda o: o["metadata"].update(held))
        await api.delete(PERSISTENT_VOLUME_CLAIMS, "data-db-0", "n")
        await api.delete(PODS, "db-0", "n")
        await trio.sleep(10)
        assert [*shown(cluster)] == ["db-1"], "it waits for the old claim's end"
        [told] = [e for e in api.all(EVENTS) if e["reason"] == "FailedCreate"]
        assert told["message"] == (
            "create Pod db-0 in StatefulSet db failed error: pvc data-db-0 is being deleted"
        )
        old = api.read(PERSISTENT_VOLUME_CLAIMS, claim)["metadata"]["uid"]
        api.remove(PERSISTENT_VOLUME_CLAIMS, claim)
        await trio.sleep(10)
        assert [*shown(cluster)] == ["db-0", "db-1"]
        assert api.read(PERSISTENT_VOLUME_CLAIMS, claim)["metadata"]["uid"] != old
