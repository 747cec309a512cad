"""Faults reach single nodes of a fleet, although these share a process."""

import random
from contextlib import asynccontextmanager, nullcontext
from unittest.mock import Mock

import pytest
import trio

from k8slite.api.kinds import LEASES, NODES, PODS
from k8slite.api.meta import parse_time
from k8slite.cluster.control_socket.messages import from_json, to_json
from k8slite.cluster.nodes.machines import zone_of
from k8slite.cluster.processes.supervised import SupervisedProcess
from k8slite.cluster.settings.spec import ClusterSpec, Component, components
from k8slite.cluster.state.layout import Layout
from k8slite.kubelet import fleet
from k8slite.lab.faults.values import resolve
from k8slite.lab.faults.vocabulary import parse_step
from k8slite.lab.injection.processes.fake_nodes import evidence_keys, fleet_kubelets, node_faults
from k8slite.lab.injection.processes.fault_settings import SetFaults
from k8slite.lab.injection.processes.faulty_machines import FaultyMachines
from k8slite.lab.injection.processes.hooks import Counters, ReadCounters
from k8slite.lab.injection.processes.injector import FaultInjector
from k8slite.lab.injection.processes.links import links_of
from k8slite.lab.injection.processes.requests import Requests
from k8slite.lab.injection.requests import HealFaults, InjectFault, Inspect, Resume
from k8slite.lab.targets.resolution import NoTarget, Process, Snapshot
from raftkv.base.nursery import open_background
from tests.k8slite.client.world import EPOCH, MemoryHost
from tests.k8slite.kubelet.world import KubeletApi, config, pod

SPEC = ClusterSpec(name="local", runtime="fake", nodes=21, zones=3, control_planes=3)
ZONE_B = {f"node-{number}" for number in range(2, 22, 3)}
CUT = (0.0, 0.0, 0.0, 1.0)


def resolved(step):
    planes = [
        Process(c.name, c.role, zone="" if c.role == "fleet" else zone_of(SPEC, c.number))
        for c in components(SPEC)
    ]
    snapshot = Snapshot((*planes, *fleet_kubelets(SPEC, {}, True)))
    return resolve(parse_step(step), snapshot, random.Random(0))


def faults_of(*steps):
    """Return the nodes' faults as the fleet's process receives them."""
    message = SetFaults(nodes=node_faults([*map(resolved, steps)], SPEC))
    return from_json(SetFaults, to_json(message)).nodes


def test_a_zone_or_a_name_hits_exactly_its_nodes():
    faults = faults_of({"kill": "zone:local-b"}, {"pause": "node-7"})
    assert {node for node, own in faults.items() if own.is_dead} == ZONE_B
    assert {node for node, own in faults.items() if own.is_paused} == {"node-7"}
    with pytest.raises(NoTarget, match="node-1 to node-21"):
        resolved({"kill": "node-22"})


def test_an_isolated_zone_loses_its_nodes_although_they_reach_its_api_server():
    faults = faults_of({"partition": "zone:local-b"})
    assert {node: own.to_api for node, own in faults.items()} == dict.fromkeys(ZONE_B, CUT)


def test_an_isolated_majority_keeps_its_nodes_and_the_shared_connections():
    step = {"partition": {"target": ["zone:local-a", "zone:local-c"]}}
    assert {*faults_of(step)} == ZONE_B
    assert links_of("fleet-1", [resolved(step)], SPEC) == {}


def test_a_fault_of_an_api_server_hits_the_shared_connections_instead():
    step = {"partition": "apiserver-1"}
    assert faults_of(step) == {}
    assert [*links_of("fleet-1", [resolved(step)], SPEC)] == ["apiserver-1"]


@asynccontextmanager
async def open_nodes(api, monkeypatch, numbers=(1, 2), faults=None):
    monkeypatch.setattr(fleet, "open_client", lambda *_: nullcontext(api))
    async with trio.open_nursery() as nursery:
        machines = FaultyMachines(nursery)
        machines.set_faults(faults or {})
        async with fleet.open_fleet(config(), MemoryHost(), numbers, machine_of=machines.of):
            yield machines
        nursery.cancel_scope.cancel()


def lease_age(api, node):
    renewed = api.read(LEASES, f"kube-node-lease/{node}")["spec"]["renewTime"]
    return EPOCH + trio.current_time() - parse_time(renewed)


def running(api):
    pods = [obj for obj in api.all(PODS) if obj.get("status", {}).get("phase") == "Running"]
    return {obj["metadata"]["name"] for obj in pods}


@pytest.mark.parametrize("kind", ["kill", "pause", "partition"])
async def test_a_node_is_silent_until_its_fault_ends(kind, monkeypatch, autojump_clock):
    api = KubeletApi()
    step = {kind: "node-2"}
    async with open_nodes(api, monkeypatch) as machines:
        await trio.sleep(1)
        machines.set_faults(faults_of(step))
        for number in (1, 2):
            api.add(PODS, pod(f"on-{number}", nodeName=f"node-{number}"))
        await trio.sleep(60)
        assert lease_age(api, "node-1") < 15 < 59 < lease_age(api, "node-2")
        assert running(api) == {"on-1"}
        (evidence,) = evidence_keys(resolved(step), SPEC)
        assert machines.counters()[evidence]
        machines.set_faults({})
        await trio.sleep(15)
        assert lease_age(api, "node-2") < 15
        assert running(api) == {"on-1", "on-2"}


async def test_delay_and_clock_skew_affect_only_their_node(monkeypatch, autojump_clock):
    api = KubeletApi()
    delay = {"delay": {"target": "node-2", "by": "2s"}}
    skew = {"clock-skew": {"target": "node-1", "by": "1h"}}
    async with open_nodes(api, monkeypatch) as machines:
        machines.set_faults(faults_of(delay, skew))
        for number in (1, 2):
            api.add(PODS, pod(f"on-{number}", nodeName=f"node-{number}"))
        await trio.sleep(1.9)
        assert running(api) == {"on-1"}
        await trio.sleep(30)
        assert running(api) == {"on-1", "on-2"}
        assert lease_age(api, "node-1") < -3500 < 0 < lease_age(api, "node-2")
        keys = [key for step in (skew, delay) for key in evidence_keys(resolved(step), SPEC)]
        assert [*machines.counters()] == keys


async def test_a_restart_renews_leases_then_registers_then_runs_pods(monkeypatch, autojump_clock):
    api = KubeletApi()
    numbers = range(1, fleet.STARTING_MAX + 9)
    async with open_nodes(api, monkeypatch, numbers):
        await trio.sleep(1)
    for number in numbers:
        api.add(PODS, pod(f"on-{number}", nodeName=f"node-{number}"))
    await trio.sleep(30)
    api.log.clear()
    faults = faults_of({"kill": "node-1"}, {"partition": "node-2"})
    async with open_nodes(api, monkeypatch, numbers, faults):
        await trio.sleep(1)
    healthy = len(numbers) - 2
    written = [plural for _, plural, _ in api.log]
    assert written[:healthy] == [LEASES.plural] * healthy
    assert NODES.plural not in written[written.index(PODS.plural) :]
    assert len(running(api)) == healthy
    assert min(lease_age(api, "node-1"), lease_age(api, "node-2")) > 30


class FleetProcess:
    """Answers the supervisor's requests as a fleet's process does."""

    pid = 1

    def __init__(self, machines):
        self._machines = machines

    async def tell(self, settings):
        self._machines.set_faults(settings.nodes)

    async def ask(self, request):
        return Counters(self._machines.counters(), 0.0) if isinstance(request, ReadCounters) else {}


@pytest.mark.parametrize("kind", ["kill", "pause", "partition"])
async def test_the_supervisor_sees_evidence_and_ends_a_fault_node_by_node(
    kind, monkeypatch, autojump_clock, tmp_path
):
    def silent():
        return [node for node in ("node-1", "node-2", "node-3") if lease_age(api, node) > 15]

    async def ask(request):
        return await requests.handle(to_json(request))

    api = KubeletApi()
    async with open_nodes(api, monkeypatch, (1, 2, 3)) as machines, open_background() as nursery:
        child = SupervisedProcess(Component("fleet", 1), process=FleetProcess(machines), ready=True)
        cluster = Mock(children={"fleet-1": child}, deleted=set())
        cluster.spec = SPEC
        cluster.timings = SPEC.timings
        cluster.layout = Layout(tmp_path)
        requests = Requests(cluster, FaultInjector(cluster, nursery))
        await trio.sleep(1)
        step = {kind: {"target": ["node-2", "node-3"], "for": "1h"}}
        injection = (await ask(InjectFault(step))).injection
        await trio.sleep(30)
        assert silent() == ["node-2", "node-3"]
        assert (await ask(Inspect(injection.id))).injection.evidence.took_effect
        if kind != "partition":  # which ends only as a whole
            resumed = await ask(Resume("node-2"))
            assert [done["component"] for done in resumed.done] == ["kubelet-2"]
            await trio.sleep(15)
            assert silent() == ["node-3"]
        assert not (await ask(HealFaults(targets=("node-3",)))).faults
        await trio.sleep(15)
        assert silent() == []
