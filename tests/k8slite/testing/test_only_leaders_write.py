"""Of several schedulers, controller managers or cloud controllers only the leader writes.

This holds whatever their clocks show.
"""

from __future__ import annotations

import pytest
import trio

from k8slite.api.kinds import DEPLOYMENTS, LEASES, SERVICES
from k8slite.client.client import Client
from k8slite.client.leader import LeaderState
from k8slite.cloud.provider import LocalBalancers
from k8slite.cloud.service import Cloud, CloudConfig, run_cloud
from k8slite.controllers.manager import ControllerManagerConfig
from k8slite.controllers.manager import run_replica as run_manager
from k8slite.scheduler.scheduler import Scheduler, SchedulerConfig
from k8slite.scheduler.scheduler import run_replica as run_scheduler
from k8slite.testing import ClusterConfig, SimCluster, run_cluster
from netsim.hosts import SimHost
from tests.k8slite.testing.acts import LED, ROLES, Acts, acts
from tests.k8slite.testing.scenarios import running_pods, web

pytestmark = pytest.mark.simulated

__all__ = ["acts"]

SLOWNESS = 40
"""Seconds of the world in a second of the slow clock."""


async def scale(cluster: SimCluster, replicas: int) -> None:
    """Change the replicas, which gives every role something to do."""
    patch = {"spec": {"replicas": replicas}}
    balanced = {"spec": {"type": ("ClusterIP", "LoadBalancer")[replicas % 3 > 0]}}

    async def done() -> bool:
        await cluster.client().patch(DEPLOYMENTS, "web", "default", patch)
        await cluster.client().patch(SERVICES, "kubernetes", "default", balanced)
        return True

    await cluster.eventually(done)


async def settle(cluster: SimCluster, replicas: int) -> None:
    async def settled() -> bool:
        return len(await running_pods(cluster)) == replicas

    with trio.fail_after(600):
        await cluster.eventually(settled)


@pytest.mark.long
@pytest.mark.sampled(1)
@pytest.mark.parametrize("fault", ["pause", "isolate"])
def test_a_leader_that_comes_back_does_not_act(fault: str, acts: Acts, cluster_seed: int) -> None:
    async def scenario(cluster: SimCluster) -> None:
        rng = cluster.world.host("chance").rng
        await cluster.client().create(DEPLOYMENTS, web(4))
        for turn in range(4):
            role = ("controller-manager", "scheduler")[turn % 2]
            leader = await cluster.wait_leader(role)  # type: ignore[arg-type]
            await scale(cluster, 4 + (20 if turn % 2 == 0 else 0))
            await trio.sleep(rng.random() * 0.3)  # within the work, or within a write
            if fault == "pause":
                cluster.pause(leader)
                await trio.sleep(20 + rng.random() * 40)
                await scale(cluster, 14)
                await trio.sleep(rng.random() * 0.3)
                cluster.resume(leader)
            else:
                with cluster.isolate(leader):
                    await trio.sleep(20 + rng.random() * 40)
                    await scale(cluster, 14)
                    await trio.sleep(rng.random() * 0.3)
            await trio.sleep(5)
        await settle(cluster, 14)

    run_cluster(
        cluster_seed,
        scenario,
        ClusterConfig(timings=None, nodes=1, node_capacity={"cpu": "4", "pods": "110"}),
    )
    for role in ROLES:
        assert acts.usurpations(role) == []
        assert len({act.author for act in acts.of(role)}) == 2, "both have led"


@pytest.mark.long
@pytest.mark.sampled(1)
@pytest.mark.parametrize("role", LED)
def test_a_leader_whose_clock_is_slow_does_not_act(role: str, acts: Acts) -> None:
    """It believes for minutes that it is the leader, is fully connected, and keeps working."""
    slow, quick = f"{role}-1", f"{role}-2"
    states = {slow: LeaderState(), quick: LeaderState()}

    def replica(name: str, pace: float):  # type: ignore[no-untyped-def]
        async def program(client: Client, host: SimHost) -> None:
            times = {
                "lease_seconds": 15.0 * pace,
                "renew_seconds": 10.0 * pace,
                "retry_seconds": 2.0 * pace,
            }
            if role == "scheduler":
                scheduler = Scheduler()
                scheduler.leader = states[name]
                config = SchedulerConfig(client=client._config, identity=name, **times)
                await run_scheduler(client, config, host, scheduler)
            elif role == "cloud":
                clouds = CloudConfig(client=client._config, identity=name, **times)
                balancers = Cloud(LocalBalancers("10.89.7.128/25"))
                await run_cloud(client, clouds, host, balancers, states[name])
            else:
                manager = ControllerManagerConfig(
                    client=client._config, identity=name, root_ca="-", **times
                )
                await run_manager(client, manager, host, states[name])

        return program

    async def scenario(cluster: SimCluster) -> None:
        client = cluster.client()
        cluster.run(slow, replica(slow, SLOWNESS), slow)
        while not states[slow].leading:
            await trio.sleep(1)
        await client.create(DEPLOYMENTS, web(4))
        await settle(cluster, 4)
        cluster.run(quick, replica(quick, 1), quick)
        # The duration it would have written with a correct clock.
        patch = {"spec": {"leaseDurationSeconds": 15}}
        await client.patch(LEASES, LED[role], "kube-system", patch)
        both = 0
        for turn in range(12):
            await scale(cluster, 3 + 4 * (turn % 2))
            await trio.sleep(3)
            both += states[slow].leading and states[quick].leading
        assert both > 3, "two believe that they lead"
        await scale(cluster, 5)
        await settle(cluster, 5)

    others = {"schedulers": 1, "controller_managers": 1}
    if role in ROLES:
        others["schedulers" if role == "scheduler" else "controller_managers"] = 0
    config = ClusterConfig(
        timings=None,
        nodes=1,
        node_capacity={"cpu": "4", "pods": "110"},
        users={slow: ("system:masters",), quick: ("system:masters",)},
        **others,  # type: ignore[arg-type]
    )
    run_cluster(1, scenario, config)
    assert acts.usurpations(role) == []
    assert {act.author for act in acts.of(role)} == {slow, quick}
