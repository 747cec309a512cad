"""How each component's CPU time grows from a tenth of a cluster's size to all of it.

A cluster of each size, with three control planes and fake nodes, goes through the same phases.
Every ten pods have a Deployment and a Service, all in one namespace. A phase lasts until its
outcome has been observed and no pod has changed for a while, so it includes some idle time.
"""

from __future__ import annotations

import json
import logging
import sys
import tempfile
from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any, Final

import trio

from k8slite.api.kinds import DEPLOYMENTS, LEASES, NAMESPACES, NODES, PODS, SERVICES
from k8slite.api.meta import Obj, name
from k8slite.bench.clusters import Cluster, open_cluster
from k8slite.bench.growth_observer import NAMESPACE, Observer, open_observer
from k8slite.client.client import Client
from k8slite.client.concurrency import for_each
from k8slite.client.kubeconfig import connect
from raftkv.bench.processes import BenchFailed, processor_seconds
from raftkv.bench.report.columns import table

NAME: Final = "bench-growth"
FACTOR: Final = 10
REPLICAS: Final = 10
ZONES: Final = 10
LOST_ZONE: Final = "local-j"
"""The last of the zones, in which no control plane runs."""
WRITERS: Final = 8
ROLES: Final = {
    "STORE": "raftkv",
    "API": "apiserver",
    "CONTROLLERS": "controller-manager",
    "SCHEDULER": "scheduler",
    "NODES": "fleet",
}
OUT_OF_SERVICE: Final = {"key": "node.kubernetes.io/out-of-service", "effect": "NoExecute"}

Row = dict[str, Any]


async def run_growth(nodes: int, pods: int) -> dict[str, Any]:
    """Measure a tenth of this size, and then all of it. Raises BenchFailed."""
    # The observer's watches break at the restart, as expected.
    logging.getLogger("k8slite.client").setLevel(logging.ERROR)
    results = []
    for divisor in (FACTOR, 1):
        size = {"nodes": nodes // divisor, "pods": pods // divisor // REPLICAS * REPLICAS}
        async with _open_run(**size) as run:
            for phase, perform in PHASES.items():
                sys.stderr.write(f"{size['nodes']} nodes, {size['pods']} pods: {phase}\n")
                results.append({"phase": phase, **size, **await run.measure(perform)})
    return {"results": results}


@asynccontextmanager
async def _open_run(nodes: int, pods: int) -> AsyncIterator[Run]:
    flags = ("--zones", str(ZONES))
    with open_cluster(NAME, nodes=nodes, control_planes=3, flags=flags) as cluster:
        assert cluster.k8slite is not None
        with tempfile.TemporaryDirectory() as directory:
            kubeconfig = Path(directory, "kubeconfig")
            await trio.Path(kubeconfig).write_text(cluster.k8slite("kubeconfig"))
            async with connect(kubeconfig) as api, open_observer(api) as observer:
                yield Run(cluster, api, observer, pods // REPLICAS)


class Run:
    """The phases on one cluster, which must run in the order of `PHASES`."""

    def __init__(self, cluster: Cluster, api: Client, observer: Observer, apps: int) -> None:
        self._cluster = cluster
        self._api = api
        self._observer = observer
        self._apps = apps

    async def measure(self, perform: Callable[[Run], Awaitable[Row]]) -> Row:
        """Run a phase, and return its duration, its CPU time by role, and what it disturbed."""
        before = {pid: processor_seconds(pid) for pid in await self._roles_by_pid()}
        began = trio.current_time()
        self._observer.begin_phase()
        found = await perform(self)
        await self._observer.wait_until_quiet()
        seconds = trio.current_time() - began
        used: Counter[str] = Counter()
        for pid, role in (await self._roles_by_pid()).items():
            used[role] += round(1000 * (processor_seconds(pid) - before.get(pid, 0.0)))
        return {
            "seconds": round(seconds, 1),
            "processor_seconds": {role: used[role] / 1000 for role in ROLES.values()},
            **self._observer.disturbances(),
            **found,
        }

    async def _k8slite(self, *words: str) -> str:
        assert self._cluster.k8slite is not None
        return await trio.to_thread.run_sync(self._cluster.k8slite, *words)

    async def _roles_by_pid(self) -> dict[int, str]:
        rows = json.loads(await self._k8slite("status", "-o", "json"))["components"].values()
        return {row["pid"]: row["role"] for row in rows if row["pid"]}

    async def _deploy(self, app: str) -> None:
        metadata = {"name": app, "namespace": NAMESPACE}
        labels = {"app": app}
        container = {"name": "main", "image": "fake", "resources": {"requests": {"cpu": "100m"}}}
        template = {"metadata": {"labels": labels}, "spec": {"containers": [container]}}
        spec = {"replicas": REPLICAS, "selector": {"matchLabels": labels}, "template": template}
        await self._api.create(DEPLOYMENTS, {"metadata": metadata, "spec": spec})
        service = {"selector": labels, "ports": [{"port": 80}]}
        await self._api.create(SERVICES, {"metadata": metadata, "spec": service})

    async def create(self) -> Row:
        await self._api.create(NAMESPACES, {"metadata": {"name": NAMESPACE}})
        await for_each([f"app-{number}" for number in range(self._apps)], self._deploy, WRITERS)
        await self._observer.wait_for_endpoints(self._apps * REPLICAS)
        return {}

    async def fail_over(self) -> Row:
        """Kill the leading controller manager, and time its successor's first Deployment."""
        lease = await self._api.get(LEASES, "kube-controller-manager", "kube-system")
        self._observer.may_change_holder.add(name(lease))
        target = "controller-manager-leader"
        await self._k8slite("chaos", "kill", target, "--for", "inf", "--no-wait")
        await self._deploy("new")
        self._apps += 1
        served = await self._observer.wait_for_endpoints(self._apps * REPLICAS)
        if name(lease) not in self._observer.taken_at:
            raise BenchFailed("the controller manager's Lease has not changed hands")
        await self._k8slite("chaos", "heal")
        return {"served_seconds": round(served - self._observer.taken_at[name(lease)], 2)}

    async def lose_zone(self) -> Row:
        """Kill a zone, and declare its nodes out of service, so that their pods move at once."""
        zone = await self._api.list(NODES, labels=f"topology.kubernetes.io/zone={LOST_ZONE}")
        lost = {name(node) for node in zone.items}
        self._observer.may_be_lost.update(lost)
        await self._k8slite("chaos", "kill", f"zone:{LOST_ZONE}", "--for", "inf", "--no-wait")
        await self._observer.wait_for_nodes(unready=lost)
        await self._set_taints(lost, [OUT_OF_SERVICE])
        await self._observer.wait_for_endpoints(self._apps * REPLICAS, outside=lost)
        await self._k8slite("chaos", "heal")
        await self._observer.wait_for_nodes(unready=set())
        await self._set_taints(lost, [])
        return {"lost_nodes": len(lost)}

    async def _set_taints(self, nodes: set[str], taints: list[Obj]) -> None:
        async def patch(node: str) -> None:
            await self._api.patch(NODES, node, None, {"spec": {"taints": taints}})

        await for_each(sorted(nodes), patch, WRITERS)

    async def restart(self) -> Row:
        """Stop and start the cluster. Only the new processes count."""
        await self._k8slite("stop")
        self._observer.expect_elections()
        await self._k8slite("start")
        # The stored statuses look fine from the start, so only new work shows that all is back.
        await self._deploy("restarted")
        self._apps += 1
        await self._observer.wait_for_endpoints(self._apps * REPLICAS)
        return {}

    async def delete(self) -> Row:
        await self._api.delete(NAMESPACES, NAMESPACE)
        await self._observer.wait_for_deletion()
        if left := (await self._api.list(PODS, NAMESPACE)).items:
            raise BenchFailed(f"{len(left)} pods have outlived their namespace")
        return {}


PHASES: Final[Mapping[str, Callable[[Run], Awaitable[Row]]]] = {
    "creation": Run.create,
    "failover": Run.fail_over,
    "zone loss": Run.lose_zone,
    "restart": Run.restart,
    "deletion": Run.delete,
}


def show(found: Mapping[str, Any]) -> str:
    """Format the results: each role's CPU seconds at both sizes, and the factor between them."""
    small = found["results"][: len(PHASES)]
    large = found["results"][len(PHASES) :]
    rows = [_compared(few, many) for few, many in zip(small, large, strict=True)]
    columns = {"PHASE": "phase", "SECONDS": "seconds", **ROLES}
    firsts = small[0], large[0]
    sizes = " and ".join(f"{row['nodes']} nodes with {row['pods']} pods" for row in firsts)
    lines = [f"CPU seconds of all replicas, for {sizes}:", table(columns, rows).rstrip()]
    for rows_of_size in (small, large):
        (served,) = (row["served_seconds"] for row in rows_of_size if "served_seconds" in row)
        leases = sum(len(row["leases_lost"]) for row in rows_of_size)
        unready = sum(len(row["healthy_nodes_not_ready"]) for row in rows_of_size)
        nodes = rows_of_size[0]["nodes"]
        lines.append(
            f"{nodes} nodes: a new leader served a Deployment in {served:.1f} s. "
            f"Leases lost: {leases}. Healthy nodes NotReady: {unready}."
        )
    return "\n".join([*lines, ""])


def _compared(few: Row, many: Row) -> Row:
    row = {"phase": few["phase"], "seconds": f"{few['seconds']:.0f} {many['seconds']:.0f}"}
    for role in ROLES.values():
        small = few["processor_seconds"][role]
        large = many["processor_seconds"][role]
        row[role] = f"{small:.1f} {large:.1f}" + (f" ({large / small:.1f}x)" if small else "")
    return row
