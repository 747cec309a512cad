"""Probes run when Kubernetes' kubelet runs them. The clock is simulated."""

import random
from unittest.mock import AsyncMock

import pytest
import trio

from k8slite.api.kinds import PODS
from k8slite.kubelet.config import KubeletTimings
from k8slite.kubelet.context import Context
from k8slite.kubelet.probes import manager
from k8slite.kubelet.probes.outcome import Outcome
from k8slite.kubelet.probes.schedule import Ticker
from raftkv.base.starvation import stretching
from tests.k8slite.kubelet.world import container, open_fake_node, pod

BOTH_MODES = pytest.mark.parametrize("on_ticks", [False, True])


def probe(period, **more):
    return {"exec": {"command": ["true"]}, "periodSeconds": period, "timeoutSeconds": 99, **more}


async def starts(probes, *, on_ticks, passes=lambda kind, age: True, takes=0, seconds=35):
    """Return the seconds after the pod's creation at which each kind of probe began."""
    found = {}
    timings = KubeletTimings(probes_wait_for_tick=on_ticks)
    async with open_fake_node(timings=timings) as (node, runtime):
        began = trio.current_time()

        async def play(container_id, kind):
            age = trio.current_time() - began
            found.setdefault(kind, []).append(round(age))
            await trio.sleep(takes)
            return passes(kind, age)

        runtime.probe = play
        node.api.add(PODS, pod(containers=[container(**probes)]))
        await trio.sleep(seconds)
    return found


@BOTH_MODES
@pytest.mark.parametrize(("takes", "step"), [(4, 5), (7, 7)])
async def test_a_probes_duration_is_not_added_to_its_period(autojump_clock, on_ticks, takes, step):
    found = await starts({"livenessProbe": probe(5)}, on_ticks=on_ticks, takes=takes)
    first = found["liveness"][0]
    assert found["liveness"][:4] == [first + step * n for n in range(4)]


@BOTH_MODES
async def test_readiness_is_probed_as_soon_as_startup_has_passed(autojump_clock, on_ticks):
    probes = {"startupProbe": probe(2), "readinessProbe": probe(10), "livenessProbe": probe(10)}
    found = await starts(probes, on_ticks=on_ticks, passes=lambda kind, age: age > 3)
    assert found["startup"][-1] == 4
    assert (found["readiness"], found["liveness"]) == ([4, 14, 24, 34], [10, 20, 30])


@pytest.mark.parametrize(
    ("on_ticks", "delay", "first"), [(False, 0, 0), (False, 5, 5), (True, 0, 10), (True, 15, 20)]
)
async def test_a_realistic_kubelet_probes_only_at_the_pods_ticks(
    autojump_clock, on_ticks, delay, first
):
    found = await starts({"livenessProbe": probe(10, initialDelaySeconds=delay)}, on_ticks=on_ticks)
    assert found["liveness"][:2] == [first, first + 10]


@BOTH_MODES
async def test_a_container_that_turns_unready_is_probed_once_out_of_turn(autojump_clock, on_ticks):
    probes = {"readinessProbe": probe(10, failureThreshold=1)}
    found = await starts(probes, on_ticks=on_ticks, passes=lambda kind, age: age < 5)
    failed, *later = (t for t in found["readiness"] if t >= 5)
    assert later[:3] == [failed + 1, failed + 11, failed + 21]


@BOTH_MODES
async def test_a_new_container_that_is_not_ready_gets_a_second_try(autojump_clock, on_ticks):
    probes = {"readinessProbe": probe(10)}
    found = await starts(probes, on_ticks=on_ticks, passes=lambda kind, age: False)
    assert found["readiness"] == [0, 1, 11, 21, 31]


async def test_a_busy_machine_gives_a_probe_no_more_time(autojump_clock, monkeypatch):
    async def record(*_, pod_ip, timeout):
        timeouts.add(timeout)
        return Outcome(True, "")

    timeouts = set()
    monkeypatch.setattr(manager, "probe", record)
    with stretching(lambda: 8):
        async with open_fake_node() as (node, runtime):
            runtime.probe = AsyncMock(return_value=None)
            probed = container(livenessProbe=probe(5, timeoutSeconds=1))
            node.api.add(PODS, pod(containers=[probed]))
            await trio.sleep(10)
    assert timeouts == {1}


@pytest.mark.parametrize("is_real", [False, True])
async def test_a_real_container_is_first_probed_at_the_kubelets_next_listing(
    autojump_clock, monkeypatch, is_real
):
    async def play(container_id, kind):
        probed.append(node.host.now())
        return True

    probed = []
    if is_real:
        monkeypatch.setattr(Context, "starts_slowly", True)
    async with open_fake_node(timings=KubeletTimings(container_poll=1.0)) as (node, runtime):
        runtime.probe = play
        await trio.sleep(1.25 - node.host.now() % 1)
        node.api.add(PODS, pod(containers=[container(readinessProbe=probe(10))]))
        created = node.host.now()
        await trio.sleep(2)
    assert probed[0] - created == pytest.approx(0.75 if is_real else 0, abs=0.05)


@pytest.mark.parametrize("image", ["app", "missing"])
async def test_a_real_pod_gets_its_address_in_the_api_only_at_the_kubelets_next_listing(
    autojump_clock, monkeypatch, image
):
    """Until then, its containers cannot find themselves in DNS or in endpoints."""
    monkeypatch.setattr(Context, "starts_slowly", True)
    async with open_fake_node(timings=KubeletTimings(container_poll=1.0)) as (node, runtime):
        runtime.missing_images.add("missing")
        await trio.sleep(1.25 - node.host.now() % 1)
        node.api.add(PODS, pod(containers=[container(image=image)]))
        await trio.sleep(0.5)
        assert "podIP" not in node.status()
        await trio.sleep(0.5)
        assert node.status()["podIP"]


@pytest.mark.parametrize("seed", range(20))
def test_a_ticker_keeps_its_phase_and_at_most_one_missed_tick(seed):
    rng = random.Random(seed)
    period, phase = rng.randint(1, 10), rng.randint(0, 9)
    ticker, now = Ticker(period, phase), 0
    for _ in range(50):
        now = max(now, ticker.due)
        ticker.take(now)
        assert now < ticker.due <= now + period
        assert (ticker.due - phase) % period == 0
        now += rng.randint(0, 3 * period)
