"""Policies apply to a starting pod before the API knows its address."""

from __future__ import annotations

import pytest
import trio

from k8slite.api.kinds import NAMESPACES, NETWORK_POLICIES, PODS
from k8slite.api.meta import key
from k8slite.client.informer import open_informers
from k8slite.network.policy import gate
from k8slite.network.policy.enforcer import STARTING_SECONDS, Enforcer, PolicyWriter
from k8slite.network.policy.gate import Gate, NotEnforced, wait_at_gate
from k8slite.network.policy.rules import Ruleset
from raftkv.base.nursery import open_background
from tests.k8slite.client.fake_api import FakeApi
from tests.k8slite.client.world import MemoryHost
from tests.k8slite.network.policies import match, namespace, pod, policy

TOLD = {"namespace": "a", "name": "new", "labels": {"app": "new"}}
IPS = ["10.244.1.7", "fd00:10:244:1::7"]


class Recorder(PolicyWriter):
    """A writer that does not use the kernel."""

    ruleset = Ruleset()

    async def write(self, wanted: Ruleset) -> None:
        await trio.lowlevel.checkpoint()
        self.ruleset = wanted

    async def cleanup(self) -> None:
        await trio.lowlevel.checkpoint()

    async def check(self) -> None:
        await trio.lowlevel.checkpoint()

    def closed(self) -> list[str]:
        return [ip for name, ip in self.ruleset.elements if name == "ingress"]


async def test_a_pod_that_starts_is_closed_already() -> None:
    api, writers = FakeApi(), [Recorder(), Recorder("IPv6")]
    api.add(NAMESPACES, namespace("a"))
    async with open_informers(api, MemoryHost()) as informers, open_background() as nursery:
        enforcers = [Enforcer(informers, "node-1", writer) for writer in writers]
        for each in (*enforcers, Gate(enforcers)):
            nursery.start_soon(each.run)
        with trio.fail_after(30):
            await wait_at_gate(api, "0", TOLD, IPS)
            assert [writer.closed() for writer in writers] == [[], []], "there are no policies"
            api.add(NETWORK_POLICIES, policy(pods=match(app="new"), types=["Ingress"]))
            starting = pod("new", ip="", phase="Pending")
            starting["metadata"]["uid"] = "1"
            api.add(PODS, starting)
            await wait_at_gate(api, "1", TOLD, IPS)
            assert [writer.closed() for writer in writers] == [IPS[:1], IPS[1:]]
            api.set_status(PODS, "a/new", phase="Running")
            await wait_at_gate(api, "2", {**TOLD, "labels": {}}, ["10.244.1.8"])
            assert writers[0].closed() == IPS[:1], "its address is still to come"
            api.set_status(PODS, "a/new", podIP="10.244.1.9")
            while writers[0].closed() != ["10.244.1.9"]:
                await trio.sleep(0.01)


@pytest.fixture
def unanswered(monkeypatch: pytest.MonkeyPatch) -> None:
    async def no_answer(message: bytes) -> bool:
        await trio.lowlevel.checkpoint()
        return False

    monkeypatch.setattr(gate, "_ask", no_answer)


async def test_without_the_proxy_only_unselected_pods_start(unanswered, autojump_clock) -> None:
    api = FakeApi()
    api.add(NETWORK_POLICIES, policy(pods=match(app="new"), types=["Ingress"]))
    await wait_at_gate(api, "0", {**TOLD, "labels": {"app": "other"}}, IPS)
    await wait_at_gate(api, "0", {**TOLD, "namespace": "b"}, IPS)
    with pytest.raises(NotEnforced, match="NetworkPolicy a/"):
        await wait_at_gate(api, "0", TOLD, IPS)


async def test_a_pod_waits_for_a_late_policy_and_then_stays_closed(autojump_clock) -> None:
    api, writer = FakeApi(), Recorder()
    api.add(NAMESPACES, namespace("a"))
    async with open_informers(api, MemoryHost()) as informers, open_background() as nursery:
        enforcer = Enforcer(informers, "node-1", writer)
        nursery.start_soon(enforcer.run)
        closing = policy(pods=match(app="new"), types=["Ingress"])
        told = {**TOLD, "uid": "0", "ips": IPS, "policies": {key(closing): 1}}
        with trio.move_on_after(10) as waiting:
            await enforcer.admit(told)
        assert waiting.cancelled_caught
        api.add(NETWORK_POLICIES, closing)
        await enforcer.admit(told)
        await trio.sleep(2 * STARTING_SECONDS)
        assert writer.closed() == IPS[:1]
