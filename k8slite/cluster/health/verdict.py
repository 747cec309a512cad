"""Decides whether a cluster is healthy, degraded or unavailable. Pure.

The input is the cluster's status as `observing.py` gathers it. A cluster is unavailable if its API
cannot serve consistent reads and writes. It is degraded if the API works but anything else is
wrong. Faults of chaos count from the moment at which they begin, although components notice some
only after a timeout.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import Any, Final

import attrs

from k8slite.cluster.health.crashes import failed_upgrade
from k8slite.cluster.health.reasons import (
    Row,
    fault_words,
    name_flag,
    process_problem,
    sentences,
    shortened,
)
from k8slite.cluster.health.store import StoreHealth, judge_store
from k8slite.cluster.settings.store_backends import find_store

HEALTHY: Final = "healthy"
DEGRADED: Final = "degraded"
UNAVAILABLE: Final = "unavailable"

WITHHELD: Final = "marked as down by the load balancer"
ALL_WITHHELD: Final = "no API server has passed the load balancer's health checks"
WITHOUT_LEADER: Final = {
    "scheduler": "no scheduler leads, so new pods get no node",
    "controller-manager": "no controller manager leads, so controllers do not run",
}


@attrs.frozen
class Health:
    """A cluster's health, with the same fields as in `k8slite status -o json`."""

    health: str
    reasons: list[str]
    """Sentences for the user, the gravest first. Empty if the cluster is healthy."""
    members_may_fail: int | None = 0
    """How many more members the store can lose. None: the store is external."""
    members_to_repair: list[str] = attrs.field(factory=list)
    """The members that have lost or damaged their data."""

    def to_json(self) -> dict[str, Any]:
        return attrs.asdict(self)


def judge(status: Mapping[str, Any]) -> Health:
    """The verdict on a running cluster."""
    rows: Mapping[str, Row] = status["components"]
    members = of_role(rows, "raftkv")
    servers = of_role(rows, "apiserver")
    store = StoreHealth("", [], 0, [])
    if members:
        store = judge_store(status["name"], members, status["faults"])
    outage = store.outage or _api_outage(servers, status["spec"])
    outage = outage or _alarm_outage(servers, status["spec"])

    reasons = [outage] if outage else []
    if status.get("stopping"):
        reasons.append("the cluster is stopping")
    elif status["ready_seconds"] is None:
        reasons.append("the cluster is starting")
    flag = name_flag(status["name"])
    upgrades = {name: failed_upgrade(name, row, flag) for name, row in rows.items()}
    reasons += filter(None, upgrades.values())
    reasons += store.reasons
    unexplained = {name: row for name, row in rows.items() if not upgrades[name]}
    reasons += _processes(unexplained, status.get("deleted_machines", ()))
    reasons += _crash_loops(unexplained, status.get("crash_loops", {}))
    if not outage:  # without the API, these would only repeat it
        reasons += sentences((name, _server_problem(row)) for name, row in servers.items())
        reasons += _elections(rows)
        reasons += _nodes(servers, status.get("deleted_machines", ()))
        reasons += _dns(rows, status.get("dns_add_on"))
    acting = (fault for fault in status["faults"] if not fault.get("passive"))
    hidden = [f"chaos: {fault_words(fault)}" for fault in acting if _is_hidden(fault)]
    reasons += dict.fromkeys(hidden)  # a fault has an entry for each of its hosts
    if reasons and status.get("disk_full"):
        reasons.append(f"the disk is full: free some space on the file system of {status['dir']}")

    health = UNAVAILABLE if outage else DEGRADED if reasons else HEALTHY
    is_external = find_store(status["spec"]["store"]).backend.is_external
    may_fail = None if is_external else store.may_fail
    return Health(health, reasons, may_fail, store.lost)


def of_role(rows: Mapping[str, Row], role: str) -> dict[str, Row]:
    """The rows of the components that have this role."""
    return {name: row for name, row in rows.items() if row["role"] == role}


def _api_outage(servers: Mapping[str, Row], spec: Mapping[str, Any]) -> str:
    answering = [row for row in servers.values() if not process_problem(row)]
    if not answering:
        runs = any(row["state"] == "running" for row in servers.values())
        return "no API server answers" if runs else "no API server is running"
    if all(map(_server_problem, answering)):
        if WITHHELD in map(_server_problem, answering):
            return ALL_WITHHELD
        if spec.get("store_package"):
            return _plugin_outage(answering, spec["store"])
        store = f"etcd at {spec['etcd_servers']}" if spec.get("etcd_servers") else "the store"
        return f"no API server gets an answer from {store}"
    return ""


def _plugin_outage(servers: list[Row], store: str) -> str:
    errors = filter(None, (row["status"].get("store_error") for row in servers))
    return (
        f"the store {store!r} is down ({shortened(next(errors, 'no answer'))}): start its database "
        "or make it reachable, and the API servers continue by themselves"
    )


def _alarm_outage(servers: Mapping[str, Row], spec: Mapping[str, Any]) -> str:
    """Report an alarm of an external etcd, under which it still serves reads."""
    alarms = {alarm for row in servers.values() for alarm in row.get("probe", {}).get("alarms", ())}
    if not alarms:
        return ""
    advice = "see `etcdctl alarm list`"
    if alarms == {"NOSPACE"}:
        advice = "delete objects, compact and defragment it, then run `etcdctl alarm disarm`"
    names = " and ".join(sorted(alarms))
    return f"etcd at {spec['etcd_servers']} refuses writes because of the alarm {names}: {advice}"


def _server_problem(row: Row) -> str:
    """Why an API server whose process answers serves no requests."""
    if process_problem(row):
        return ""
    status = row["status"]
    # The supervisor of an earlier release does not probe.
    reads = row["probe"].get("reads") if "probe" in row else status["ready"]
    if row.get("probe", {}).get("leaving"):
        return "shutting down"
    if reads and row.get("probe", {}).get("withheld"):
        return WITHHELD
    return "" if reads and status.get("serving", True) else "not serving: no answer from the store"


def _processes(rows: Mapping[str, Row], deleted: Collection[str]) -> list[str]:
    """List the problems of all processes other than store members."""
    others = {n: r for n, r in rows.items() if r["role"] != "raftkv" and r["node"] not in deleted}
    return [
        *sentences((name, process_problem(row)) for name, row in others.items()),
        *(f"the machine of {node} is deleted: `k8slite cloud restore {node}`" for node in deleted),
    ]


def _crash_loops(rows: Mapping[str, Row], helpers: Mapping[str, str]) -> list[str]:
    """List the components and helper processes that keep crashing, even if they run right now."""
    errors = dict(helpers)
    for name, row in rows.items():
        if row.get("crash_loop") and row["state"] != "crashed":  # else it is listed as down
            errors[name] = row["crash_loop"]
        for helper, error in row["status"].get("crash_loops", {}).items():
            errors[f"{name}'s {helper}"] = error
    return sentences((name, f"crash-looping: {shortened(e)}") for name, e in errors.items())


def _dns(rows: Mapping[str, Row], add_on: Mapping[str, str] | None) -> list[str]:
    """List the problems of cluster DNS. Our own servers do not matter while an add-on works."""
    if add_on and not add_on["reason"]:
        return []
    own = [
        f"cluster DNS is down on {row['node']}: {shortened(error)}"
        for row in of_role(rows, "proxy").values()
        if (error := row["status"].get("dns_error"))
    ]
    return [add_on["reason"], *own] if add_on else own


def own_reasons(status: Mapping[str, Any]) -> list[str]:
    """Return the reasons that k8slite is responsible for, which excludes the user's DNS add-on."""
    add_on = status.get("dns_add_on") or {}
    return [reason for reason in status["reasons"] if reason != add_on.get("reason")]


def _elections(rows: Mapping[str, Row]) -> list[str]:
    reasons = []
    for role, words in WITHOUT_LEADER.items():
        candidates = of_role(rows, role).values()
        if candidates and not any(row["status"].get("leading") for row in candidates):
            reasons.append(words)
    return reasons


def _nodes(servers: Mapping[str, Row], deleted: Collection[str]) -> list[str]:
    """The problems of nodes, as the first API server with an up-to-date view reports them."""
    probes = (row.get("probe", {}) for row in servers.values())
    nodes: Mapping[str, list[str]] = next((p["nodes"] for p in probes if p.get("reads")), {})
    return sentences(
        (name, problem) for problem, names in nodes.items() for name in names if name not in deleted
    )


def _is_hidden(fault: Mapping[str, Any]) -> bool:
    """Whether a fault does not show in the state of a process, as a pause or a kill does."""
    return fault.get("kind") not in ("kill", "pause") or fault["host"].startswith(("pod", "lease:"))
