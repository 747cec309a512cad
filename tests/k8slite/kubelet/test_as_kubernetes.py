"""Rules that `tests.differential.kubelet` has shown on the real kubelet. The clock is simulated."""

from itertools import pairwise

import pytest
import trio

from k8slite.api.kinds import PODS
from k8slite.kubelet.containers.pod_volumes import PodVolumes
from k8slite.kubelet.runtime.interface import RuntimeFailure
from tests.k8slite.kubelet.world import container, open_fake_node, pod

EAGER = {"periodSeconds": 1, "failureThreshold": 1}


async def run_really(container_id, kind):
    return None


async def test_only_the_statuses_of_init_containers_keep_the_order_of_the_spec(autojump_clock):
    sidecars = [container(name, restartPolicy="Always") for name in "za"]
    unready = {"readinessProbe": {"exec": {"command": ["false"]}}}
    mains = [container(name, **unready) for name in ("wait", "main")]
    added = [container(name) for name in "yx"]
    async with open_fake_node() as (node, runtime):
        runtime.probe = run_really
        node.api.add(
            PODS, pod(initContainers=sidecars, containers=mains, ephemeralContainers=added)
        )
        await trio.sleep(10)
        status = node.status()
    fields = ("initContainerStatuses", "containerStatuses", "ephemeralContainerStatuses")
    names = [[entry["name"] for entry in status[field]] for field in fields]
    assert names == [["z", "a"], ["main", "wait"], ["x", "y"]]
    (ready,) = (condition for condition in status["conditions"] if condition["type"] == "Ready")
    assert ready["message"].endswith("[wait main]")


@pytest.mark.parametrize("kind", ["liveness", "readiness", "startup"])
@pytest.mark.parametrize(
    "handler",
    [{"httpGet": {"port": "none"}}, {"tcpSocket": {"port": "none"}}, {"exec": {"command": ["x"]}}],
)
async def test_a_probe_that_cannot_run_is_reported_but_decides_nothing(
    autojump_clock, kind, handler
):
    async def refuse(container_id, command):
        raise RuntimeFailure("no such file")

    async with open_fake_node() as (node, runtime):
        runtime.probe, runtime.exec_sync = run_really, refuse
        node.api.add(PODS, pod(containers=[container(**{f"{kind}Probe": handler | EAGER})]))
        await trio.sleep(20)
        (status,) = node.status()["containerStatuses"]
        assert (status["restartCount"], status["ready"]) == (0, kind == "liveness")
        assert "probe errored and resulted in unknown state" in dict(node.api.events())["Unhealthy"]


@pytest.mark.parametrize(
    ("lifetime", "pauses"), [(4, [0, 0, 10, 20, 40]), (16, [0, 0, 0, 20, 40]), (45, [0] * 5)]
)
async def test_the_back_off_after_a_failed_probe_counts_from_the_run_before(
    autojump_clock, lifetime, pauses
):
    probe = {"exec": {"command": ["false"]}, "initialDelaySeconds": lifetime, **EAGER}
    async with open_fake_node() as (node, runtime):
        runtime.probe = run_really
        starts, start = [], runtime.start_container

        async def note_start(container_id):
            starts.append(trio.current_time())
            await start(container_id)

        runtime.start_container = note_start
        node.api.add(PODS, pod(containers=[container(livenessProbe=probe)]))
        await node.until(lambda: len(starts) > len(pauses), 600)
    assert [round(later - earlier - lifetime) for earlier, later in pairwise(starts)] == pauses


async def test_unrelated_updates_do_not_move_the_periodic_refresh_of_volumes(
    autojump_clock, monkeypatch
):
    refreshes = []

    async def renew(*_):
        refreshes.append(trio.current_time())

    monkeypatch.setattr(PodVolumes, "renew", renew)
    monkeypatch.setattr(PodVolumes, "renew_objects", renew)
    async with open_fake_node() as (node, _):
        node.api.add(PODS, pod())
        for number in range(12):
            await trio.sleep(47)
            finalizers = {"finalizers": [f"example.com/{number}"]}
            node.api.change(PODS, "default/p", lambda p, f=finalizers: p["metadata"].update(f))
    periods = [later - earlier for earlier, later in pairwise(refreshes) if later - earlier > 1]
    assert len(periods) >= 6
    assert all(60 <= period <= 90 for period in periods), periods
