"""Runs cells of the fault matrix on simulated clusters with three control planes and two nodes."""

from __future__ import annotations

import io
from collections.abc import Sequence
from functools import partial
from typing import Final, cast

import trio

from k8slite.api.kinds import DEPLOYMENTS, LEASES
from k8slite.lab.base.table import extended
from k8slite.lab.checkers import judge
from k8slite.lab.journal import read_journal
from k8slite.lab.journal.verdict import Result as CheckResult
from k8slite.lab.scenario.format import scenario_from
from k8slite.lab.tools.matrix.branches import Branches
from k8slite.lab.tools.matrix.cases import REPLICAS, TARGETS, Case, Result, deployment
from k8slite.lab.tools.matrix.checks import NodeLeases, Undisturbed, longest_wait
from k8slite.lab.worlds.simulation.cluster import Role, SimCluster, run_cluster
from k8slite.lab.worlds.simulation.config import ClusterConfig
from k8slite.lab.worlds.simulation.world import run_on

SETUP_SECONDS: Final = 120.0


def run_case(case: Case, seed: int = 0, *, long: bool = False) -> Result:
    """Run one case on a new cluster. The same seed gives the same result."""
    return run_row([case], seed, long=long)[0]


def run_row(row: Sequence[Case], seed: int = 0, *, long: bool = False) -> list[Result]:
    """Run cases that differ only in their fault, starting the cluster only once.

    Each case gets a fork of the cluster, so its result is the same as with `run_case`.
    """
    first = row[0]
    assert all(case._replace(fault=first.fault) == first for case in row)
    config = ClusterConfig.like_up(fast=first.timings == "fast")

    async def run_all(cluster: SimCluster) -> list[Result]:
        hit = await _prepare(cluster, first)
        return [await branches.run(partial(_run, cluster, case, hit, seed, long)) for case in row]

    with extended([NodeLeases, Undisturbed]), Branches[Result]() as branches:
        return run_cluster(seed, run_all, config).result


async def _prepare(cluster: SimCluster, case: Case) -> list[str]:
    """Start the Deployment, and return the hosts to hit."""
    client = cluster.client()

    async def is_ready() -> bool:
        found = await client.get(DEPLOYMENTS, "web", "default")
        return bool(found["status"].get("readyReplicas") == REPLICAS)

    with trio.fail_after(SETUP_SECONDS):
        await client.create(DEPLOYMENTS, deployment())
        await cluster.eventually(is_ready)
        return await _choose(cluster, case)


async def _run(
    cluster: SimCluster, case: Case, hit: Sequence[str], seed: int, long: bool
) -> Result:
    delay = cluster.world.rng("matrix").uniform(0, case.table.election[2])
    spec = case.scenario(hit, delay, long=long)
    scenario = scenario_from({"apiVersion": "k8slite.io/v1", "kind": "Scenario", "spec": spec})
    with io.BytesIO() as file:
        await run_on(cluster, scenario, seed, file)
        file.seek(0)
        journal = read_journal(file)
    broken = (CheckResult.FAIL, CheckResult.INCONCLUSIVE)
    violations = dict.fromkeys(
        check.text for check in judge(journal).checks if check.result in broken
    )
    return Result(case, longest_wait(journal), tuple(violations))


async def _choose(cluster: SimCluster, case: Case) -> list[str]:
    """Move leaders onto or off the first control plane, and return the hosts to hit.

    Its components use its API server, and all API servers first connect to its store member, so it
    is the worst control plane to lose.
    """
    target = TARGETS[case.target]
    if target.roles == ("apiserver",):
        for role in ("scheduler", "controller-manager"):
            await _place_leader(cluster, case, role, on_first=True)
    for role in target.roles:
        if role != "apiserver":
            await _place_leader(cluster, case, role, on_first=target.leads)
    return [cluster.config.hosts_of(role)[0] for role in target.roles]


async def _place_leader(cluster: SimCluster, case: Case, role: str, *, on_first: bool) -> None:
    first, second, *_ = cluster.config.hosts_of(role)
    while ((leader := await cluster.wait_leader(cast(Role, role))) == first) != on_first:
        await _hand_over(cluster, role, leader, first if on_first else second)
        await trio.sleep(2 * case.table.election[2])


async def _hand_over(cluster: SimCluster, role: str, leader: str, successor: str) -> None:
    if role == "raft":
        await cluster.running[leader].hand_over()  # it chooses the successor itself
        return
    patch = {"spec": {"holderIdentity": successor}}
    await cluster.client().patch(LEASES, f"kube-{role}", "kube-system", patch)
