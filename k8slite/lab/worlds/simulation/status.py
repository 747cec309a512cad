"""Reports a simulated cluster's health, and takes the snapshots used to resolve targets.

It reads the memory of the components, so it takes no simulated time and sends nothing.
"""

from __future__ import annotations

from typing import Any

from k8slite.api.kinds import LEASES, NODES, PODS, Kind
from k8slite.api.meta import Obj, name, namespace
from k8slite.cluster.health.probe import node_problem
from k8slite.cluster.health.verdict import judge
from k8slite.lab.targets.pods import PodInfo
from k8slite.lab.targets.resolution import Process, Snapshot
from k8slite.lab.worlds.simulation.components import Components
from k8slite.lab.worlds.simulation.process import SimProcess


def is_leading(process: SimProcess) -> bool:
    """Whether it runs and believes that it leads."""
    if process.handle is None or process.role not in ("raftkv", "scheduler", "controller-manager"):
        return False
    return bool(process.handle.is_leader if process.role == "raftkv" else process.handle.leading)


def status_of(components: Components) -> dict[str, Any]:
    """The state of the cluster in the form of `k8slite status -o json`."""
    rows = {p.name: _row(p, components) for p in components.processes.values() if p.role != "host"}
    status = {
        "name": "local",
        "spec": {"store": "raftkv"},
        "ready_seconds": 0.0,
        "faults": [],
        "components": rows,
    }
    return {**judge(status).to_json(), **status}


def _row(process: SimProcess, components: Components) -> dict[str, Any]:
    error = process.errors[-1][1] if process.errors else None
    row = {
        "role": process.role,
        "node": process.node,
        "zone": process.zone,
        "state": process.state,
        "restarts": max(0, process.starts - 1),
        "last_exit": "ended",
        "last_words": f"{type(error).__name__}: {error}" if error is not None else "",
        "status": _own_status(process),
    }
    if process.role == "apiserver" and process.handle is not None:
        row["probe"] = _probe(process.handle, components)
    return row


def _own_status(process: SimProcess) -> dict[str, Any]:
    handle = process.handle
    if handle is None:
        return {}
    if process.role in ("raftkv", "apiserver"):
        return dict(handle.status())
    if process.role == "kubelet":
        return {"pods": len(handle.pods()), "runtime": "fake"}
    if process.role == "proxy":
        return {"ports": handle.ports, "syncs": handle.syncs, "problems": handle.problems}
    leader = handle.leader
    return {"leading": leader.leading, "leader": leader.holder, "transitions": leader.transitions}


def _probe(server: Any, components: Components) -> dict[str, Any]:
    """Like `health.probe`, but the server's own periodic check of the store stands for the read."""
    status = server.status()
    if not status["ready"] or status["store_silent_seconds"]:
        return {"reads": False, "leaving": status["leaving"]}
    found = {name(node): node for node in _cached(server, NODES)}
    nodes: dict[str, list[str]] = {}
    for each in components.nodes:
        if problem := node_problem(found[each]) if each in found else "not registered":
            nodes.setdefault(problem, []).append(each)
    return {"reads": True, "nodes": nodes}


def _cached(server: Any, kind: Kind) -> list[Obj]:
    return [entry.peek() for entry in server.core.watch_cache.cache(kind).select("")]


def snapshot_of(components: Components, servers: list[Any]) -> Snapshot:
    """The processes, and the Leases and pods as the freshest of these API servers knows them."""
    processes = [
        Process(p.name, p.role, p.node, p.zone, p.state == "running", is_leading(p), _term(p))
        for p in components.processes.values()
    ]
    processes += [Process(host, "host") for host in components.other_hosts()]
    server = max(servers, key=lambda each: each.core.watch_cache.revision)
    holders = {
        f"{namespace(lease)}/{name(lease)}": lease.get("spec", {}).get("holderIdentity") or ""
        for lease in _cached(server, LEASES)
    }
    pods = PodInfo.all_of(_cached(server, PODS), _cached(server, NODES))
    return Snapshot(tuple(processes), holders, pods)


def _term(process: SimProcess) -> int:
    if not is_leading(process):
        return 0
    status = _own_status(process)
    return int(status.get("term") or status.get("transitions") or 0)
