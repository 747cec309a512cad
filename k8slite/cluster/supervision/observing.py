"""Gathers the state of all components: the supervisor's answer to the request `status`."""

from __future__ import annotations

import math
import os
from pathlib import Path
from typing import Any, Final

import trio

from k8slite.cluster.health.store import quorum_is_possible
from k8slite.cluster.health.verdict import judge
from k8slite.cluster.host.file_systems import is_full
from k8slite.cluster.processes.link import Spawned
from k8slite.cluster.processes.memory import pss_bytes
from k8slite.cluster.processes.protocol import Probe, QueryDns
from k8slite.cluster.processes.supervised import STATUS_SECONDS, SupervisedProcess, how_ended
from k8slite.cluster.settings.spec import CONTROL_ROLES
from k8slite.cluster.supervision.supervisor import Supervisor
from raftkv.base.starvation import stretched

PROBE_SECONDS: Final = 3.0
"""How long API servers may take to read the store, which is enough for an election there. Once one
has succeeded, the others have only as long as for a status.
"""
HOPELESS_SECONDS: Final = 0.5
"""The limit when too many members are down or cut off for an election."""
DNS_SECONDS: Final = 2.0
DNS_SETUP_SECONDS: Final = 5.0
"""How long a new proxy may take to create the Service kube-dns."""


async def observe(supervisor: Supervisor, *, memory: bool = False) -> dict[str, Any]:
    """The state of the cluster and its health, as `k8slite status -o json` prints it.

    Measuring memory is the expensive part. Without `memory`, all sizes are 0.
    """
    probes = await _probe(list(supervisor.children.values()), supervisor.faults.listed())
    dns_add_on = await _dns_add_on(supervisor, probes)
    rows = await rows_of(supervisor)
    for name, row in rows.items():
        if row["role"] == "apiserver":
            row["probe"] = probes.get(name, {})
            if supervisor.endpoint.is_withheld(name):
                row["probe"]["withheld"] = True
    own = {"supervisor": {"pid": os.getpid()}, "zygote": {"pid": supervisor.zygote_pid}}
    status = {
        "name": supervisor.spec.name,
        "dir": str(supervisor.layout.root),
        "spec": supervisor.spec.shown.to_json(),
        "place": supervisor.place.to_json(),
        "ready_seconds": supervisor.ready_seconds,
        "started_at": supervisor.started_at,
        "stopping": supervisor.stopping.is_set(),
        "deleted_machines": sorted(supervisor.deleted),
        "faults": supervisor.faults.listed(),
        "components": rows,
        "own": own,
        "crash_loops": supervisor.helpers.loops(trio.current_time()),
        "dns_add_on": dns_add_on,
        "disk_full": is_full(supervisor.layout.root),
    }
    for row in (*rows.values(), *own.values()):
        row["memory"] = await _memory(row["pid"]) if memory else 0
    return {**judge(status).to_json(), **status}


async def rows_of(supervisor: Supervisor) -> dict[str, dict[str, Any]]:
    """The state of each component, by name."""
    # A removed control plane needs seconds to stop, during which it would seem to have crashed.
    planes = supervisor.spec.plane_numbers
    children = [
        child
        for child in supervisor.children.values()
        if child.component.role not in CONTROL_ROLES or child.component.number in planes
    ]
    rows = {child.name: _row(child, {}) for child in children}

    async def add(child: SupervisedProcess) -> None:
        rows[child.name] = row = _row(child, await child.status())
        if child.component.role == "raftkv" and child.became_ready.is_set():
            row["has_data"] = _has_files(supervisor.layout.data(child.name))

    async with trio.open_nursery() as nursery:
        for child in children:
            nursery.start_soon(add, child)
    return rows


async def _probe(
    child: list[SupervisedProcess], faults: list[dict[str, Any]]
) -> dict[str, dict[str, Any]]:
    """The results of the API servers' probes, by name. Those that take too long are missing."""
    members = {each.name: _row(each, {}) for each in child if each.component.role == "raftkv"}
    found: dict[str, dict[str, Any]] = {}
    is_hopeless = members and not quorum_is_possible(members, faults)

    async def ask(name: str, process: Spawned) -> None:
        found[name] = await process.ask(Probe()) or {}
        if found[name].get("reads"):
            soon = trio.current_time() + stretched(STATUS_SECONDS)
            patience.deadline = min(patience.deadline, soon)

    seconds = HOPELESS_SECONDS if is_hopeless else PROBE_SECONDS
    with trio.move_on_after(stretched(seconds)) as patience:
        async with trio.open_nursery() as nursery:
            for each in child:
                if each.component.role == "apiserver" and each.state == "running" and each.process:
                    nursery.start_soon(ask, each.name, each.process)
    return found


async def _dns_add_on(
    supervisor: Supervisor, probes: dict[str, dict[str, Any]]
) -> dict[str, str] | None:
    """Return the `reason` why the DNS add-on is down, "" if it is not. None if there is none."""
    state = next((each["dns_add_on"] for each in probes.values() if each.get("reads")), None)
    if not state:
        return None
    problem = state.get("problem", "")
    if state.get("no_service"):
        proxies = (each for each in supervisor.children.values() if each.component.role == "proxy")
        if not any((each.uptime or 0) > stretched(DNS_SETUP_SECONDS) for each in proxies):
            return None
        problem = "the Service kube-system/kube-dns does not exist"
    # During a fault the cluster is degraded anyway, and a query would count as affected traffic.
    if not problem and supervisor.spec.bridged and not supervisor.has_faults:
        problem = await _query_dns(supervisor, state["endpoints"])
    return {"reason": problem and f"cluster DNS is down: {problem}"}


async def _query_dns(supervisor: Supervisor, endpoints: list[dict[str, Any]]) -> str:
    """Describe the problem if all these DNS pods fail a query, and else return "".

    Each pod is queried by its own kubelet, whose packets no network policy blocks.
    """
    running = (each for each in supervisor.children.values() if each.state == "running")
    kubelets = {k.component.node: k.process for k in running if k.component.role == "kubelet"}
    problems = []

    async def ask(endpoint: dict[str, Any]) -> None:
        kubelet = kubelets.get(endpoint["node"])
        request = QueryDns(endpoint["address"], endpoint["port"])
        if kubelet and (answer := await kubelet.ask(request)) and answer["problem"]:
            problems.append(f"pod kube-system/{endpoint['pod']} {answer['problem']}")
        else:
            nursery.cancel_scope.cancel()

    with trio.move_on_after(stretched(DNS_SECONDS)):
        async with trio.open_nursery() as nursery:
            for endpoint in endpoints:
                nursery.start_soon(ask, endpoint)
    return min(problems) if len(problems) == len(endpoints) else ""


def _has_files(directory: Path) -> bool:
    try:
        return bool(os.listdir(directory))
    except OSError:
        return False


def _row(child: SupervisedProcess, status: dict[str, Any]) -> dict[str, Any]:
    now = trio.current_time()
    pid = child.process.pid if child.process is not None else 0
    starts_in = child.starts_in(now)
    return {
        "role": child.component.role,
        "node": child.component.node,
        "state": child.state,
        "pid": pid,
        "restarts": child.restarts,
        "last_code": child.last_code,
        "last_exit": "" if child.last_code is None else how_ended(child.last_code),
        "last_words": child.last_words,
        "crash_loop": child.crashes.loop_error(child.uptime),
        "upgraded_from": child.upgraded_from,
        "seconds": now - child.started_at if pid else 0.0,
        "starts_in_seconds": None if starts_in == math.inf else starts_in,
        "status": status,
    }


async def _memory(pid: int) -> int:
    """The PSS of a process. It is read in a thread, since the kernel walks all its pages."""
    return await trio.to_thread.run_sync(pss_bytes, pid) if pid else 0
