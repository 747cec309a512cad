"""A task counts as stuck only if nothing can still move it."""

import pytest
import trio

from k8slite.api.kinds import LEASES, POD_DISRUPTION_BUDGETS, PODS
from k8slite.lab.objects.stalls import StallDetector
from k8slite.lab.targets.pods import PodInfo
from tests.k8slite.client.fake_api import FakeApi

NO_NODE = {"type": "PodScheduled", "status": "False", "reason": "Unschedulable", "message": "full"}


@pytest.mark.parametrize("hope", ["", "starting", "preempting", "scheduler down", "stale budget"])
async def test_a_task_that_may_still_progress_is_not_stuck(hope, autojump_clock):
    api = FakeApi()
    metadata = {"name": "web", "namespace": "default"}
    status = {"phase": "Pending", "conditions": [] if hope == "starting" else [NO_NODE]}
    status["nominatedNodeName"] = "node-1" if hope == "preempting" else ""
    api.add(PODS, {"metadata": metadata, "spec": {}, "status": status})
    api.add(
        LEASES, {"metadata": {"name": "kube-scheduler", "namespace": "kube-system"}, "spec": {}}
    )
    if hope == "stale budget":
        api.add(
            POD_DISRUPTION_BUDGETS, {"metadata": metadata, "status": {"disruptedPods": {"a": ""}}}
        )
    detector = StallDetector(api)
    answers = set()
    for second in range(60):
        if hope != "scheduler down":
            await api.patch(
                LEASES, "kube-scheduler", "kube-system", {"spec": {"renewTime": str(second)}}
            )
        answers.add(await detector.why_stalled(PodInfo.of(api.all(PODS)), refusal="refused"))
        await trio.sleep(1)
    assert answers == ({""} if hope else {"", "refused"})
