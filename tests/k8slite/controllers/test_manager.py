"""Several replicas of the controller manager and of the scheduler: one is active at a time."""

from __future__ import annotations

import random
from collections.abc import Awaitable, Callable

import pytest
import trio

from k8slite.api.fencing import Claim
from k8slite.api.kinds import DEPLOYMENTS, LEASES, NODES, PODS, Kind
from k8slite.api.meta import Obj
from k8slite.client.client import ClientConfig
from k8slite.client.leader import LeaderState
from k8slite.controllers.manager import ControllerManagerConfig, run_replica
from k8slite.controllers.table import CONTROLLERS, selected
from k8slite.scheduler.scheduler import Scheduler, SchedulerConfig
from k8slite.scheduler.scheduler import run_replica as run_scheduler_replica
from raftkv.base.host import Address
from tests.k8slite.client.fake_api import Claimed, FakeApi
from tests.k8slite.client.test_leader import Link
from tests.k8slite.client.world import MemoryHost
from tests.k8slite.controllers.objects import deployment
from tests.k8slite.controllers.world import Cluster
from tests.k8slite.scheduler.objects import node

pytestmark = pytest.mark.slow

DEFAULTS = sum(entry.default for entry in CONTROLLERS.values())
CLIENT = ClientConfig(endpoints=(Address("unused", 1),))


class Replica:
    """A replica that can be killed, with a connection that can be cut."""

    def __init__(self, api: FakeApi, seed: int) -> None:
        self.link = Link(api)
        self.host = MemoryHost(seed)
        self.scope = trio.CancelScope()

    async def main(self, run: Callable[[], Awaitable[None]]) -> None:
        while True:
            with trio.CancelScope() as self.scope:
                await run()


def image(version: int) -> Callable[[Obj], None]:
    def change(obj: Obj) -> None:
        obj["spec"]["template"]["spec"]["containers"][0]["image"] = f"nginx:{version}"

    return change


@pytest.mark.long
@pytest.mark.sampled(1)
@pytest.mark.parametrize("seed", range(4))
async def test_rollouts_go_on_whoever_is_killed_or_cut_off(
    seed: int, autojump_clock: trio.testing.MockClock
) -> None:
    rng = random.Random(seed)
    cluster = Cluster(seed)
    api = cluster.api
    managers = [Replica(api, seed * 10 + i) for i in range(3)]
    states = [LeaderState() for _ in managers]
    async with trio.open_nursery() as nursery:
        nursery.start_soon(cluster.run_pods)
        for i, (replica, state) in enumerate(zip(managers, states, strict=True)):
            config = ControllerManagerConfig(client=CLIENT, identity=f"cm-{i}")

            async def run(
                replica: Replica = replica,
                config: ControllerManagerConfig = config,
                state: LeaderState = state,
            ) -> None:
                await run_replica(
                    replica.link,  # type: ignore[arg-type]  # a proxy of the fake
                    config,
                    replica.host,
                    state,
                )

            nursery.start_soon(replica.main, run)
        await trio.sleep(5)
        api.add(DEPLOYMENTS, deployment(replicas=4))
        for version in range(2, 7):
            api.change(DEPLOYMENTS, "n/web", image(version))
            for _ in range(3):
                victim = rng.choice(managers)
                if rng.random() < 0.5:
                    victim.scope.cancel()
                else:
                    victim.link.cut = not victim.link.cut
                await trio.sleep(rng.random() * 15)
                assert sum(s.leading for s in states) <= 1
        for replica in managers:
            replica.link.cut = False
        await trio.sleep(120)
        images = [p["spec"]["containers"][0]["image"] for p in cluster.pods()]
        assert images == ["nginx:6"] * 4
        assert sum(s.leading for s in states) == 1
        nursery.cancel_scope.cancel()
    holder = api.read(LEASES, "kube-system/kube-controller-manager")["spec"]["holderIdentity"]
    assert holder == "", "the last leader has given up its Lease"


async def test_a_scheduler_takes_over_what_another_left(
    autojump_clock: trio.testing.MockClock,
) -> None:
    api = FakeApi()
    api.add(NODES, node("a", "64"))
    replicas = [Replica(api, i) for i in range(2)]
    async with trio.open_nursery() as nursery:
        for i, replica in enumerate(replicas):
            config = SchedulerConfig(client=CLIENT, identity=f"s-{i}")

            async def run(replica: Replica = replica, config: SchedulerConfig = config) -> None:
                await run_scheduler_replica(
                    replica.link,  # type: ignore[arg-type]  # a proxy of the fake
                    config,
                    replica.host,
                    Scheduler(),
                )

            nursery.start_soon(replica.main, run)
        for i in range(30):
            spec = {"containers": [{"name": "c"}], "schedulerName": "default-scheduler"}
            api.add(PODS, {"metadata": {"name": f"p{i}", "namespace": "n"}, "spec": spec})
            if i % 10 == 5:
                replicas[i // 10 % 2].link.cut = True
            if i % 10 == 9:
                for replica in replicas:
                    replica.link.cut = False
            await trio.sleep(5)
        await trio.sleep(60)
        assert all(p["spec"].get("nodeName") == "a" for p in api.all(PODS))
        nursery.cancel_scope.cancel()


WRITES = ("create", "update", "patch", "delete", "delete_collection")


class Slow:
    """A slow connection to the API. `began`: each write, with the time it was sent."""

    def __init__(self, api: FakeApi) -> None:
        self._api = api
        self.began: list[tuple[float, str]] = []

    def claiming(self, claim: Claim) -> Claimed:
        return Claimed(self, claim)

    def __getattr__(self, verb: str) -> Callable[..., object]:
        call: Callable[..., object] = getattr(self._api, verb)
        if verb == "watch":
            return call

        async def slowly(kind: Kind, *args: object, **kwargs: object) -> object:
            if verb in WRITES and kind is not LEASES:
                self.began.append((trio.current_time(), f"{verb} {kind.plural}"))
            await trio.sleep(0.05)
            return await call(kind, *args, **kwargs)  # type: ignore[misc]  # every call is async

        return slowly


@pytest.mark.parametrize("seed", range(5))
@pytest.mark.parametrize("role", ["manager", "scheduler"])
async def test_a_leader_that_stood_still_writes_nothing_more(
    role: str, seed: int, autojump_clock: trio.testing.MockClock
) -> None:
    """It resumes in the middle of its work, long after another replica became the leader."""
    api, host = FakeApi(), MemoryHost(seed)
    link, scheduler = Slow(api), Scheduler()
    state = scheduler.leader
    api.add(NODES, node("a", "640", pods="500"))

    async def run() -> None:
        if role == "manager":
            manager = ControllerManagerConfig(client=CLIENT, identity="old")
            await run_replica(link, manager, host, state)  # type: ignore[arg-type]  # a proxy
        else:
            config = SchedulerConfig(client=CLIENT, identity="old")
            await run_scheduler_replica(link, config, host, scheduler)  # type: ignore[arg-type]

    async with trio.open_nursery() as nursery:
        nursery.start_soon(run)
        await trio.sleep(3)
        if role == "manager":
            api.add(DEPLOYMENTS, deployment(replicas=200))
        for i in range(0 if role == "manager" else 200):
            spec = {"containers": [{"name": "c"}], "schedulerName": "default-scheduler"}
            api.add(PODS, {"metadata": {"name": f"p{i}", "namespace": "n"}, "spec": spec})
        await trio.sleep(0.5 + seed / 30)
        before = len(link.began)
        assert before > 10, "it is at work"
        lease = "kube-system/kube-controller-manager"
        lease = lease if role == "manager" else "kube-system/kube-scheduler"
        api.change(LEASES, lease, lambda o: o["spec"].update(holderIdentity="new"))
        autojump_clock.jump(60)
        await trio.sleep(10)
        assert link.began[before:] == []
        assert not state.leading
        nursery.cancel_scope.cancel()


def test_an_unknown_controller_is_refused_with_the_names_there_are() -> None:
    with pytest.raises(ValueError, match=r"no controller is called nonsense; there are .*node"):
        ControllerManagerConfig(client=CLIENT, identity="x", controllers=("nonsense",))
    assert len(CONTROLLERS) >= 11


@pytest.mark.parametrize(
    ("words", "missing", "count"),
    [
        ((), "token-cleaner-controller", DEFAULTS),
        (("*",), "", DEFAULTS),
        (("*", "-job-controller"), "job-controller", DEFAULTS - 1),
        (("*", "token-cleaner-controller"), "", DEFAULTS + 1),
        (("job-controller",), "deployment-controller", 1),
        (("-job-controller",), "job-controller", 0),
    ],
)
def test_a_selection_of_controllers(words: tuple[str, ...], missing: str, count: int) -> None:
    names = selected(words)
    assert missing not in names
    assert len(names) == count
