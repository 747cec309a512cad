"""Runs cases of the fault matrix on simulated clusters with three control planes and two nodes.

During a fault, a Deployment is scaled up, which needs the watches of the controller manager, the
scheduler and a kubelet. The fault lasts until the new pod runs, every node has renewed its Lease,
and a leader that could not renew would have stopped. A `long` one lasts until every Lease that it
could endanger would have expired.
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial
from typing import Final, cast

import trio

from k8slite.api.kinds import CONFIG_MAPS, DEPLOYMENTS, LEASES
from k8slite.api.meta import Obj
from k8slite.lab.clusters.simulated.cluster import ClusterConfig, Role, SimCluster, run_cluster
from k8slite.lab.matrix.branches import Branches
from k8slite.lab.matrix.cases import TARGETS, Case, Result
from k8slite.lab.matrix.checks import open_checks

__all__ = ["run_case", "run_row"]

PLANES: Final = 3
REPLICAS: Final = 2
LOOK_SECONDS: Final = 0.25
SETUP_SECONDS: Final = 120.0


def run_case(case: Case, seed: int = 0, *, long: bool = False) -> Result:
    """Run one case on a new cluster. The same seed gives the same result."""
    return run_row([case], seed, long=long)[0]


def run_row(row: Sequence[Case], seed: int = 0, *, long: bool = False) -> list[Result]:
    """Run cases that differ only in their fault. Each gets a copy of one started cluster, so its
    result is that of `run_case`."""
    first = row[0]
    assert all(case._replace(fault=first.fault) == first for case in row)
    config = ClusterConfig(
        apiservers=PLANES, schedulers=PLANES, controller_managers=PLANES, timings=first.table
    )

    async def scenario(cluster: SimCluster) -> list[Result]:
        hit = await _prepare(cluster, first)
        return [await branches.run(partial(_run, cluster, case, hit, long)) for case in row]

    with Branches[Result]() as branches:
        return run_cluster(seed, scenario, config).result


async def _prepare(cluster: SimCluster, case: Case) -> list[str]:
    """Start the workload, and return the hosts to hit."""
    client = cluster.client()
    with trio.fail_after(SETUP_SECONDS):
        await client.create(CONFIG_MAPS, {"metadata": {"name": "writes", "namespace": "default"}})
        await client.create(DEPLOYMENTS, _deployment())
        await cluster.eventually(partial(_has_ready, cluster, REPLICAS))
        return await _choose(cluster, case)


async def _run(cluster: SimCluster, case: Case, hit: Sequence[str], long: bool) -> Result:
    timings = case.table
    async with open_checks(cluster, hit) as checks:
        await trio.sleep(cluster.world.rng("matrix").uniform(0, timings.election[2]))
        with cluster.inject(case.step(hit)):
            checks.begin()
            ends_at = trio.current_time() + _duration(case, long)
            with trio.move_on_after(_scaling_seconds(case)) as scaling:
                await cluster.eventually(partial(_scale, cluster, REPLICAS + 1))
                await cluster.eventually(partial(_has_ready, cluster, REPLICAS + 1))
            await checks.wait_nodes_renewed(timings.node_grace)
            await trio.sleep_until(ends_at)
            if scaling.cancelled_caught:
                checks.fail(f"no new pod ran within {_scaling_seconds(case):g} s")
        # The return of a component must do no harm either.
        await trio.sleep(timings.recovery if long else 2 * timings.raft_election)
    checks.expect_pods(REPLICAS + 1)
    if checks.gap_seconds > timings.recovery:
        checks.fail(f"no write succeeded for {checks.gap_seconds:.1f} s")
    return Result(case, checks.gap_seconds, tuple(checks.violations))


def _duration(case: Case, long: bool) -> float:
    timings = case.table
    if not long:
        return timings.election[1]
    if case.on_request_path or case.target == "controller-manager-leader":
        return max(timings.takeover, timings.node_grace + timings.node_monitor)
    return timings.takeover


def _scaling_seconds(case: Case) -> float:
    """The time in which a new pod must run. Lost packets slow down each of the many requests."""
    timings = case.table
    seconds = 2 * timings.recovery + (timings.takeover if TARGETS[case.target].leads else 0)
    return seconds + (60 if case.fault == "drop" else 0)


async def _choose(cluster: SimCluster, case: Case) -> list[str]:
    """The hosts to hit, after moving leaders to them or away from them.

    All clients begin with the first API server, and all API servers watch the first member. So the
    first control plane is the worst one to lose.
    """
    target = TARGETS[case.target]
    hit = []
    for role in target.roles:
        first = f"{role}-1"
        if role == "apiserver":
            hit.append(first)
            continue
        leader = await cluster.wait_leader(cast(Role, role))
        if len(target.roles) == 1 and role != "raft":
            standby = first if leader != first else f"{role}-2"
            hit.append(leader if target.leads else standby)
            continue
        while (leader == first) != target.leads:
            await _hand_over(cluster, role, leader, first if target.leads else f"{role}-2")
            await trio.sleep(2 * case.table.election[2])
            leader = await cluster.wait_leader(cast(Role, role))
        hit.append(first)
    return hit


async def _hand_over(cluster: SimCluster, role: str, leader: str, successor: str) -> None:
    if role == "raft":
        await cluster.running[leader].hand_over()  # it chooses the successor itself
        return
    patch = {"spec": {"holderIdentity": successor}}
    await cluster.client().patch(LEASES, f"kube-{role}", "kube-system", patch)


def _deployment() -> Obj:
    labels = {"app": "web"}
    pod = {"metadata": {"labels": labels}, "spec": {"containers": [{"name": "c", "image": "web"}]}}
    spec = {"replicas": REPLICAS, "selector": {"matchLabels": labels}, "template": pod}
    return {"metadata": {"name": "web", "namespace": "default"}, "spec": spec}


async def _scale(cluster: SimCluster, replicas: int) -> Obj:
    return await cluster.client().patch(
        DEPLOYMENTS, "web", "default", {"spec": {"replicas": replicas}}
    )


async def _has_ready(cluster: SimCluster, replicas: int) -> bool:
    found = await cluster.client().get(DEPLOYMENTS, "web", "default")
    return bool(found["status"].get("readyReplicas") == replicas)
