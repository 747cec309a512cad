"""The status of a pod whose containers the runtime has forgotten, as after a stop."""

from __future__ import annotations

import trio
from trio.testing import MockClock

from k8slite.api.kinds import PODS
from k8slite.kubelet.pods import Observed
from k8slite.kubelet.runtime.interface import ContainerState, ContainerStatus
from k8slite.kubelet.status import Facts, make_status
from tests.k8slite.kubelet.world import open_fake_node, pod


async def test_a_pod_whose_containers_are_lost_fails_if_it_never_restarts(
    autojump_clock: MockClock,
) -> None:
    async with open_fake_node() as (node, runtime):
        lost = pod(restartPolicy="Never")
        state = {"running": {"startedAt": "2026-01-01T00:00:00Z"}}
        lost["status"] = {
            "phase": "Running",
            "containerStatuses": [{"name": "c", "state": state, "restartCount": 0}],
        }
        node.api.add(PODS, lost)
        await node.until(lambda: node.status()["phase"] == "Failed")
        ended = node.state()["terminated"]
        assert (ended["exitCode"], ended["reason"]) == (137, "ContainerStatusUnknown")
        assert await runtime.list_containers() == []


async def test_a_finished_pod_keeps_its_status_when_its_containers_are_lost(
    autojump_clock: MockClock,
) -> None:
    async with open_fake_node() as (node, _):
        done = pod(restartPolicy="OnFailure", initContainers=[{"name": "i", "image": "busybox"}])
        ended = {"state": {"terminated": {"exitCode": 0, "reason": "Completed"}}, "restartCount": 2}
        lists = {"containerStatuses": "c", "initContainerStatuses": "i"}
        saved = {field: [{"name": name, **ended}] for field, name in lists.items()}
        done["status"] = {"phase": "Succeeded", **saved}
        node.api.add(PODS, done)
        await node.until(lambda: node.condition("Ready") == "False")
        await trio.sleep(10)
        assert all(node.status()[field][0].items() >= ended.items() for field in lists)


def test_a_lost_containers_end_is_its_last_state_until_its_successor_ends() -> None:
    lost = pod()
    state = {"running": {"startedAt": "2026-01-01T00:00:00Z"}}
    lost["status"]["containerStatuses"] = [{"name": "c", "state": state, "containerID": "a://old"}]
    fields = dict.fromkeys(("sandbox_id", "pod_uid", "image", "image_id", "spec_hash"), "")
    successor = ContainerStatus(
        id="new", name="c", attempt=1, state=ContainerState.RUNNING, created_at=1.0, **fields
    )
    ends = []
    for now, containers in enumerate([(), (successor,), (successor,)]):
        lost["status"] = make_status(lost, Observed((), containers), Facts(now, ["10.0.0.1"], "a"))
        ends.append(lost["status"]["containerStatuses"][0]["lastState"]["terminated"])
    assert (ends[0]["exitCode"], ends[0]["containerID"]) == (137, "a://old")
    assert ends == [ends[0]] * 3
