"""A bug that one object triggers fails only that object, and does not go unnoticed."""

import trio

from k8slite.api.kinds import DEPLOYMENTS, EVENTS, NODES, PODS, REPLICA_SETS
from k8slite.api.meta import get_condition, name
from k8slite.client.client import ClientConfig
from k8slite.client.metrics import Metrics
from k8slite.controllers.context import Context, ControllerTimings
from k8slite.controllers.manager import ControllerManagerConfig, run_controllers
from k8slite.controllers.nodes import node_lifecycle
from k8slite.controllers.table import CONTROLLERS
from raftkv.base import reports
from raftkv.base.host import Address
from tests.k8slite.client.fake_api import FakeApi
from tests.k8slite.client.world import MemoryHost
from tests.k8slite.controllers.memory_volumes import MemoryVolumes
from tests.k8slite.controllers.objects import deployment, node, pod
from tests.k8slite.controllers.world import open_cluster


def config_of(*controllers, **more):
    client = ClientConfig(endpoints=(Address("unused", 1),))
    return ControllerManagerConfig(client=client, identity="t", controllers=controllers, **more)


def errors(api):
    events = [event for event in api.all(EVENTS) if event["reason"] == "InternalError"]
    return [(event["involvedObject"]["name"], event["message"]) for event in events]


async def test_a_failed_key_is_retried_with_backoff_and_shown(
    autojump_clock, unforeseen, monkeypatch
):
    api = FakeApi()
    metrics = Metrics()
    failed_at = []
    records = []
    monkeypatch.setattr(reports, "LISTENERS", [lambda *record: records.append(record)])

    def bug(verb, kind, key):
        if kind is REPLICA_SETS and key.startswith("n/bad"):
            failed_at.append(trio.current_time())
            return AssertionError("planted")
        return None

    api.fault = bug
    api.add(DEPLOYMENTS, deployment("bad"))
    api.add(DEPLOYMENTS, deployment("good"))
    async with trio.open_nursery() as nursery:
        config = config_of("deployment-controller")
        nursery.start_soon(run_controllers, api, config, MemoryHost(), metrics)
        await trio.sleep(20)
        assert [name(obj)[:4] for obj in api.all(REPLICA_SETS)] == ["good"]
        api.fault = None
        await trio.sleep(30)
        assert len(api.all(REPLICA_SETS)) == 2
        nursery.cancel_scope.cancel()
    message = "controller deployment failed on n/bad: AssertionError: planted"
    assert errors(api) == [("bad", message)]
    assert records[0] == ("itemFailed", {"text": message})
    assert len(failed_at) == len(unforeseen) == 12, "the delay doubles from 5 ms"
    assert 'controller_item_errors_total{controller="deployment"} 12' in metrics.text()
    unforeseen.clear()


async def test_every_controller_can_find_the_object_of_a_failed_key(autojump_clock, monkeypatch):
    finders = {}

    async def run_workers(self, own, queue, reconcile, *, object_of=None):
        finders[own] = object_of

    monkeypatch.setattr(Context, "run_workers", run_workers)
    with trio.move_on_after(5):
        config = config_of(*CONTROLLERS, volumes=MemoryVolumes())
        await run_controllers(FakeApi(), config, MemoryHost())
    assert len(finders) > 35
    assert [own for own, finder in finders.items() if finder is None] == []


async def test_the_periodic_controllers_go_on_after_a_bad_node_or_pod(autojump_clock, unforeseen):
    controllers = "node-lifecycle-controller", "pod-garbage-collector-controller"
    async with open_cluster(*controllers, pods=False) as cluster:
        api = cluster.api
        api.fault = lambda verb, _, key: KeyError(key) if "/" in verb and "bad" in key else None
        for own in ("bad-node", "good-node"):
            api.add(NODES, node(own))
        for own in ("bad-pod", "good-pod"):
            api.add(PODS, pod(own, node="missing"))
        await trio.sleep(90)
        assert [name(obj) for obj in api.all(PODS)] == ["bad-pod"]
        assert get_condition(api.read(NODES, "good-node"), "Ready")["status"] == "Unknown"
        assert {on for on, _ in errors(api)} == {"bad-node", "bad-pod"}
        api.fault = None
        await trio.sleep(30)
        assert not api.all(PODS)
    assert unforeseen
    unforeseen.clear()


class SlowApi(FakeApi):
    """Takes a second for each write of a node's or pod's status."""

    def __init__(self):
        super().__init__()
        self.writing = 0
        self.most = 0

    async def update(self, kind, obj, *, subresource=""):
        if subresource:
            self.writing += 1
            self.most = max(self.most, self.writing)
            await trio.sleep(1)
            self.writing -= 1
        return await super().update(kind, obj, subresource=subresource)


async def test_lost_nodes_and_their_pods_are_handled_concurrently_within_a_limit(autojump_clock):
    for controller in ("node-lifecycle-controller", "pod-garbage-collector-controller"):
        api = SlowApi()
        for number in range(40):
            api.add(PODS, pod(f"p{number}", node=f"node-{number}"))
            if controller.startswith("node"):
                api.add(NODES, node(f"node-{number}"))
        with trio.move_on_after(70):  # they count as lost after 50 to 55 s
            await run_controllers(
                api, config_of(controller, timings=ControllerTimings()), MemoryHost()
            )
        assert api.most == node_lifecycle.WRITES_MAX
        assert all(get_condition(obj, "Ready")["status"] != "True" for obj in api.all(PODS))
