"""A new image for a running pod: the order of status, stop and start, and the restart policy."""

from __future__ import annotations

import pytest
import trio

from k8slite.api.kinds import PODS
from k8slite.kubelet.runtime.fake import Life
from tests.k8slite.kubelet.world import container, open_fake_node, pod

PROBE = {"exec": {"command": ["true"]}, "periodSeconds": 1, "failureThreshold": 3}


def set_image(node, image: str) -> None:
    node.api.change(PODS, "default/p", lambda p: p["spec"]["containers"][0].update(image=image))


def first(node):
    return node.status()["containerStatuses"][0]


@pytest.mark.parametrize("policy", ["Always", "OnFailure", "Never"])
async def test_the_pod_stays_ready_until_the_new_container_runs(autojump_clock, policy):
    async with open_fake_node({"c": Life(start_seconds=2, stop_seconds=2)}) as (node, _):
        node.api.add(PODS, pod(restartPolicy=policy))
        await node.until(lambda: node.condition("Ready") == "True")
        set_image(node, "other")
        with trio.fail_after(10):
            while first(node)["image"] != "other":
                assert node.condition("Ready") == node.condition("ContainersReady") == "True"
                assert "running" in node.state()
                await trio.sleep(0.01)
        assert (first(node)["restartCount"], first(node)["ready"]) == (1, True)
        assert first(node)["lastState"]["terminated"]["exitCode"] == 0


async def test_a_missing_image_is_shown_after_a_second_and_can_be_corrected(autojump_clock):
    async with open_fake_node() as (node, runtime):
        runtime.missing_images.add("typo")
        node.api.add(PODS, pod())
        await node.until(lambda: node.condition("Ready") == "True")
        set_image(node, "typo")
        await trio.sleep(0.9)
        assert node.condition("Ready") == "True"
        await trio.sleep(0.3)
        assert node.condition("Ready") == "False"
        assert node.state()["waiting"]["reason"] == "ErrImagePull"
        await trio.sleep(400)
        set_image(node, "right")
        await node.until(lambda: node.condition("Ready") == "True", 3)


async def test_a_readiness_probe_counts_during_a_long_start(autojump_clock, monkeypatch):
    async def refused(container_id, kind):
        return False

    async with open_fake_node({"c": Life(start_seconds=20)}) as (node, runtime):
        node.api.add(PODS, pod(containers=[container(readinessProbe=PROBE)]))
        await node.until(lambda: node.condition("Ready") == "True")
        set_image(node, "other")
        monkeypatch.setattr(runtime, "probe", refused)
        await node.until(lambda: node.condition("Ready") == "False", 5)
        assert first(node)["restartCount"] == 0


@pytest.mark.parametrize(("policy", "restarts"), [("OnFailure", True), ("Never", False)])
async def test_a_container_that_fails_its_probe_and_exits_cleanly(autojump_clock, policy, restarts):
    async with open_fake_node({"c": Life(ready_seconds=1000)}) as (node, _):
        node.api.add(PODS, pod(containers=[container(startupProbe=PROBE)], restartPolicy=policy))
        await trio.sleep(4)
        assert first(node)["restartCount"] == restarts
        assert ("will be restarted" in dict(node.api.events())["Killing"]) == restarts
