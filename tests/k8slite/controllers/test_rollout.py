"""The arithmetic of rollouts, and rollback by annotation."""

from __future__ import annotations

import pytest
import trio

from k8slite.api import meta
from k8slite.api.kinds import DEPLOYMENTS, EVENTS
from k8slite.api.meta import Obj, name
from k8slite.controllers.actions import Note, Update
from k8slite.controllers.workloads.revisions import (
    REVISION,
    ROLLBACK_TO,
    with_replicas,
    with_revision,
)
from k8slite.controllers.workloads.rollback import roll_back
from k8slite.controllers.workloads.rollout import (
    max_surge,
    new_size,
    old_sizes,
    proportional_sizes,
)
from tests.k8slite.controllers.objects import deployment, replica_set
from tests.k8slite.controllers.test_deployments import APPS, KEY, roll_out, wait_settled
from tests.k8slite.controllers.world import open_cluster


def rolling(size: int, surge: int | str = 0, unavailable: int | str = 0) -> Obj:
    fences = {"maxSurge": surge, "maxUnavailable": unavailable}
    return deployment(replicas=size, strategy={"type": "RollingUpdate", "rollingUpdate": fences})


def version(number: int, size: int, of: Obj, ready: int | None = None) -> Obj:
    """The ReplicaSet of template `number`, last scaled for this Deployment."""
    found = replica_set(f"v{number}", size)
    found["metadata"]["creationTimestamp"] = f"2023-11-14T22:13:2{number}Z"
    wanted = of["spec"]["replicas"]
    found["metadata"]["annotations"] = with_replicas({}, wanted, wanted + max_surge(of))
    found["status"] = {"availableReplicas": size if ready is None else ready}
    return found


@pytest.mark.parametrize(
    ("before", "after", "sizes", "become"),
    [
        # Sizes from the oldest ReplicaSet to the newest.
        (rolling(8), rolling(16), [6, 2], [12, 4]),
        (rolling(8), rolling(4), [6, 2], [3, 1]),
        (rolling(9), rolling(10), [3, 3, 3], [3, 3, 4]),  # the remainder goes to the newest,
        (rolling(9), rolling(8), [3, 3, 3], [2, 3, 3]),  # the oldest shrinks,
        (rolling(9), rolling(11), [5, 2, 2], [7, 2, 2]),  # and the largest comes first
        (rolling(9), rolling(0), [5, 2, 2], [0, 0, 0]),
        (rolling(10, 2), rolling(30, 2), [8, 4], [21, 11]),
        (rolling(10, "20%"), rolling(10, "20%"), [8, 4], [8, 4]),
        (rolling(4), rolling(6), [0, 4], [0, 6]),  # a single one with pods gets all
    ],
)
def test_scaling_in_the_middle_of_a_rollout_keeps_proportions(
    before: Obj, after: Obj, sizes: list[int], become: list[int]
) -> None:
    *old, new = [version(i, size, before, 0) for i, size in enumerate(sizes)]
    found = {name(o): o["spec"]["replicas"] for o in [*old, new]}
    found |= {name(o): size for o, size in proportional_sizes(after, new, old)}
    assert [*found.values()] == become


@pytest.mark.parametrize(
    ("of", "old", "old_ready", "new", "new_ready", "grows", "shrinks"),
    [
        (rolling(6, 2, 1), 6, 6, 0, 0, 2, 5),
        (rolling(6, 2, 1), 5, 5, 3, 0, 3, 5),  # old pods are kept until new ones exist
        (rolling(6, 2, 1), 5, 5, 3, 2, 3, 3),
        (
            rolling(6, 2, 1),
            6,
            2,
            2,
            0,
            2,
            5,
        ),  # broken ones go first, up to the allowed number
        (rolling(6, 2, 1), 6, 2, 2, 2, 2, 3),
        (rolling(6, 0, 0), 6, 6, 0, 0, 0, 5),  # no progress is possible: one may be unavailable
        (rolling(6, 2, 1), 0, 0, 9, 9, 6, 0),
    ],
)
def test_one_step_of_a_rolling_update(
    of: Obj, old: int, old_ready: int, new: int, new_ready: int, grows: int, shrinks: int
) -> None:
    earlier, newest = version(1, old, of, old_ready), version(2, new, of, new_ready)
    assert new_size(of, [earlier, newest], newest) == grows
    smaller = {name(o): size for o, size in old_sizes(of, [earlier], newest)}
    assert smaller.get("v1", old) == shrinks


def test_the_history_of_a_set_has_an_end() -> None:
    annotations: dict[str, str] = {}
    for revision in range(1, 1000):
        annotations = with_revision(annotations, revision)
    history = annotations["deployment.kubernetes.io/revision-history"]
    assert len(history) <= 2000
    assert history.endswith(",997,998")


@pytest.mark.parametrize(
    ("to", "image", "reason"),
    [
        ("0", "nginx:2", "DeploymentRollback"),
        ("1", "nginx:1", "DeploymentRollback"),
        ("3", "nginx:3", "DeploymentRollbackTemplateUnchanged"),
        ("7", "nginx:3", "DeploymentRollbackRevisionNotFound"),
    ],
)
def test_an_annotation_asks_for_an_earlier_revision(to: str, image: str, reason: str) -> None:
    sets = []
    for i in (1, 2, 3):
        one = version(i, 0, rolling(3))
        one["metadata"]["annotations"] |= {REVISION: str(i), "why": f"reason {i}"}
        one["spec"]["template"] = deployment(image=f"nginx:{i}")["spec"]["template"]
        sets.append(one)
    asking = deployment(image="nginx:3")
    asking["metadata"]["annotations"] = {REVISION: "3", "why": "reason 3", ROLLBACK_TO: to}
    update, note = roll_back(asking, sets)
    assert isinstance(update, Update)
    assert isinstance(note, Note)
    assert update.obj["spec"]["template"]["spec"]["containers"][0]["image"] == image
    assert meta.annotations(update.obj) == {REVISION: "3", "why": f"reason {image[-1]}"}
    assert note.reason == reason


async def test_the_last_revision_comes_back_by_annotation(
    autojump_clock: trio.testing.MockClock,
) -> None:
    async with open_cluster(*APPS) as cluster:
        cluster.api.add(DEPLOYMENTS, deployment(replicas=2))
        await wait_settled(cluster, 2, "nginx:1")
        roll_out(cluster, "nginx:2")
        await wait_settled(cluster, 2, "nginx:2")

        def ask(obj: Obj) -> None:
            obj["metadata"]["annotations"][ROLLBACK_TO] = "0"

        cluster.api.change(DEPLOYMENTS, KEY, ask)
        await wait_settled(cluster, 2, "nginx:1")
        assert meta.annotations(cluster.api.read(DEPLOYMENTS, KEY)) == {REVISION: "3"}
        told = [
            e["message"] for e in cluster.api.all(EVENTS) if e["reason"] == "DeploymentRollback"
        ]
        assert told == ['Rolled back deployment "web" to revision 1']
