"""A busy machine makes a cluster slow, not broken.

Computing takes no simulated time, so each component is instead stopped for most of the time.
"""

import attrs
import pytest
import trio

from k8slite.api.kinds import ENDPOINTS, LEASES, NODES
from k8slite.cluster.settings.timings import FAST, REALISTIC
from k8slite.lab.worlds.simulation.cluster import run_cluster
from k8slite.lab.worlds.simulation.config import ClusterConfig
from raftkv.base.postponing import excusing
from raftkv.base.starvation import stretching

ROLES = ("raft", "apiserver", "scheduler", "controller-manager")
CONFIG = ClusterConfig(apiservers=3, schedulers=2, controller_managers=2, timings=FAST)


async def state(cluster):
    client = cluster.client()
    found = {"raft": cluster.running[await cluster.wait_leader("raft")].term}
    for role in ROLES[2:]:
        await cluster.wait_leader(role)
        found[role] = (await client.get(LEASES, f"kube-{role}", "kube-system"))["spec"][
            "leaseTransitions"
        ]
    for node in (await client.list(NODES)).items:
        conditions = node["status"]["conditions"]
        found[node["metadata"]["name"]] = [each["lastTransitionTime"] for each in conditions]
    return found


def changes_in_starvation(factor):
    """The terms, holders of Leases and conditions of nodes that differ afterwards."""
    now = [1.0]

    async def starve(world, name):
        rng, host = world.rng(name), world.hosts[name]
        while True:
            world.pause(host)
            try:
                await trio.sleep(rng.uniform(0.1, 0.8))
            finally:
                world.resume(host)
            await trio.sleep(0.02)

    async def scenario(cluster):
        before = await state(cluster)
        now[0] = factor
        await trio.sleep(1)  # a real meter also rises before the delays are at their longest
        async with trio.open_nursery() as nursery:
            for role in (*ROLES, "node"):
                for name in cluster.config.hosts_of(role):
                    nursery.start_soon(starve, cluster.world, name)
            await trio.sleep(40)
            nursery.cancel_scope.cancel()
        after = await state(cluster)
        return {name for name in before if before[name] != after[name]}

    with stretching(lambda: now[0]):
        return run_cluster(0, scenario, CONFIG).result


@pytest.mark.slow
def test_starved_components_keep_their_leaders_and_nodes():
    assert changes_in_starvation(8.0) == set()


@pytest.mark.slow
@pytest.mark.long
def test_they_would_not_with_their_usual_timeouts():
    assert changes_in_starvation(1.0) >= {"scheduler", "controller-manager"}


@pytest.mark.slow
@pytest.mark.parametrize("is_excused", [True, pytest.param(False, marks=pytest.mark.long)])
@pytest.mark.parametrize(
    ("stalled", "seconds", "at_risk"),
    [
        ("leader", 25, "raft"),
        ("followers", 5, "raft"),
        pytest.param("node-1", 60, "node-1", marks=pytest.mark.long),
        pytest.param("apiserver-2", 30, "endpoints", marks=pytest.mark.long),
    ],
)
def test_a_realistic_cluster_outlasts_a_stall_only_if_it_is_excused(
    stalled, seconds, at_risk, is_excused
):
    async def full_state(cluster):
        endpoints = await cluster.client().get(ENDPOINTS, "kubernetes", "default")
        return {**await state(cluster), "endpoints": endpoints["metadata"]["resourceVersion"]}

    async def scenario(cluster):
        await trio.sleep(11)  # until all API servers are in the endpoints
        before = await full_state(cluster)
        leader = await cluster.wait_leader("raft")
        followers = [name for name in cluster.config.hosts_of("raft") if name != leader]
        names = {"leader": [leader], "followers": followers}.get(stalled, [stalled])
        for name in names:
            cluster.world.pause(cluster.world.hosts[name])
        await trio.sleep(seconds)
        for name in names:
            cluster.world.resume(cluster.world.hosts[name])
        await trio.sleep(5)
        after = await full_state(cluster)
        return {name for name in before if before[name] != after[name]}

    with excusing(lambda _: is_excused):
        changed = run_cluster(0, scenario, attrs.evolve(CONFIG, timings=REALISTIC)).result
    assert not changed if is_excused else at_risk in changed


@pytest.mark.slow
@pytest.mark.long
def test_a_late_excuse_brings_no_dead_api_server_back_into_the_endpoints():
    async def scenario(cluster):
        cluster.kill("apiserver-3", seconds=99)
        await trio.sleep(27)
        excuses.append(True)
        await trio.sleep(11)
        endpoints = await cluster.client().get(ENDPOINTS, "kubernetes", "default")
        return len(endpoints["subsets"][0]["addresses"])

    excuses = []
    with excusing(lambda _: any(excuses)):
        assert run_cluster(0, scenario, attrs.evolve(CONFIG, timings=REALISTIC)).result == 2
