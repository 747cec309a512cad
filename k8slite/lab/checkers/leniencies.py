"""Finds the shortened timeouts and protections that affected the user's software. Pure.

A setting alone does not count. The journal must show that it came into play.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from itertools import pairwise
from typing import Final

from k8slite.cluster.settings.timings import REALISTIC
from k8slite.lab.checkers.control_plane.leases import COMPONENT_LEASES
from k8slite.lab.checkers.loads import load_subject
from k8slite.lab.journal import FaultSpan, Journal, LoadStarted, PodEvent, Readiness, Step
from k8slite.lab.journal.fault_records import propagation_delay
from k8slite.lab.journal.leadership.failovers import failovers
from k8slite.lab.journal.leniency import Leniency, shortened
from k8slite.lab.journal.realism_records import (
    ApiClients,
    ClusterSettings,
    VolumeMoved,
    VolumeShared,
)
from k8slite.lab.journal.traits import Trait
from k8slite.lab.journal.verdict import Subject

ETCD_REQUEST_SECONDS: Final = 5
"""etcd's time limit for a request, to which it adds two election timeouts."""
FAILOVERS: Final = {
    "store_failover": (
        "raftkv-",
        "a store failover was hidden from API clients, whose requests can fail after "
        "{request:g}s with etcd",
    ),
    "shared_endpoint": (
        "apiserver-",
        "an API server failure was hidden from its clients, which Kubernetes can refuse for "
        f"{REALISTIC.endpoint:g}s or leave hanging for {REALISTIC.request_patience:g}s",
    ),
}
"""For each protection, the components whose failures it hides."""
EXPECTATIONS_HELPED: Final = "the expectations held with short timeouts and hidden failovers"
"""For limits that the built-in loads and observers measure, which are not the user's software."""
REACTION_SECONDS: Final = 2.0
STRETCHED: Final = 1.5
"""A failure takes a little longer than its timeout to be handled. Beyond this factor, the timeout
itself was longer than configured, as happens on a busy machine."""


def leniencies(journal: Journal) -> list[Leniency]:
    """List the ways in which the cluster spared the user's software in this run."""
    begin = journal.phase("steps")
    if begin is None or not journal.of(ClusterSettings):
        return []
    settings = journal.of(ClusterSettings)[0]
    found = []
    felt = list(_felt_timeouts(journal, begin, {name: real for name, _, real in settings.timeouts}))
    timeouts = []
    for name, configured, real in settings.timeouts:
        measured = (seconds for felt_name, seconds in felt if felt_name == name)
        actual = {round(s, 1) if s > STRETCHED * configured else configured for s in measured}
        timeouts += [(name, seconds, real) for seconds in sorted(actual) if seconds < real]
    if timeouts:
        found.append(shortened(timeouts))
    request = ETCD_REQUEST_SECONDS + 2 * settings.election_timeout
    for protection, (prefix, text) in FAILOVERS.items():
        spans = (span for span in journal.faults if _takes_down(journal, span, prefix))
        is_felt = any(_used_api(journal, span.start, span.end) for span in spans)
        if protection in settings.protections and is_felt:
            found.append(Leniency("failover", text.format(request=request)))
    if "portable_volumes" in settings.protections and journal.of(VolumeMoved):
        text = "a volume followed its pod to another zone, which a zonal disk cannot"
        found.append(Leniency("volume", text))
    if "portable_volumes" in settings.protections and journal.of(VolumeShared):
        text = "two nodes used a ReadWriteOnce volume at once, which a cloud disk does not allow"
        found.append(Leniency("volume", text))
    if "instant_restarts" in settings.protections and _skipped_back_off(journal):
        text = "a killed container restarted without its crash back-off of 10s or more"
        found.append(Leniency("backOff", text))
    is_fast = any(name == "toleration" for name, _, _ in settings.timeouts)
    if is_fast and journal.faults and journal.run.expect and not found:
        found.append(Leniency("timeouts", EXPECTATIONS_HELPED))
    return found


def _felt_timeouts(
    journal: Journal, begin: float, real: dict[str, float]
) -> Iterator[tuple[str, float]]:
    """Yield each timeout that came into play, with the time that it took, or 0 if unknown."""
    states = journal.of(Readiness)
    clients = {pod for each in journal.of(ApiClients) for pod in each.pods}
    pods = [e for e in states if e.kind == "pod" and _is_users(e.name, clients)]
    changes = [each for each in pods if each.t > begin]
    lost = {e.name for e in states if e.kind == "node" and e.state == "unready" and e.t > begin}
    lost &= {e.name for e in states if e.kind == "node" and e.state == "ready"}
    for node in lost.intersection(each.place for each in pods):
        yield "node_grace", _detection_seconds(journal, node, begin)
        yield "toleration", 0.0
    for each in journal.derived(failovers):
        if each.role in COMPONENT_LEASES.values():
            # A step that waits for the failover would have waited for a slower one too.
            waits = (s.end for s in journal.of(Step) if s.kind == "wait" and s.end > each.start)
            stop = min([each.start + real.get("leader_lease", 0.0), *waits])
            stop = max(stop, each.start + each.total + REACTION_SECONDS)
            if any(each.start < c.t < stop for c in changes) or _used_api(
                journal, each.start, stop
            ):
                yield "leader_lease", each.total
    # kube-proxy delays only an update that closely follows another, as in a rolling update.
    updates = []
    ready = set[str]()
    for pod in pods:
        if (pod.state == "ready") != (pod.name in ready):
            ready ^= {pod.name}
            updates += [pod] if pod.t > begin else []
    delayed = [
        s for s in journal.faults if propagation_delay(s.fault.step) >= real.get("proxy_sync", 0.0)
    ]
    gaps = (
        b.t - a.t
        for a, b in pairwise(updates)
        if b.reason == "Terminating" and not any(s.start <= b.t <= s.end for s in delayed)
    )
    has_load = any(load_subject(journal, load) is Subject.APPLICATION for load in journal.ops)
    if has_load and any(gap < real.get("proxy_sync", 0.0) for gap in gaps):
        yield "proxy_sync", 0.0


def _detection_seconds(journal: Journal, node: str, begin: float) -> float:
    """Measure the time from a fault on a node until the node was unready, or return 0."""
    states = (each for each in journal.of(Readiness) if each.kind == "node" and each.name == node)
    noticed = next(each.t for each in states if each.state == "unready" and each.t > begin)
    spans = (s for s in journal.faults if node in s.fault.aims and not s.has(Trait.ONLY_SLOWS))
    return min((noticed - s.start for s in spans if s.start <= noticed <= s.end), default=0.0)


def _is_users(pod: str, api_clients: set[str]) -> bool:
    return not pod.startswith("kube-system/") or pod in api_clients


def _takes_down(journal: Journal, span: FaultSpan, prefix: str) -> bool:
    """Whether a fault has put a component whose name has this prefix out of service."""
    if not any(name.startswith(prefix) for name in span.fault.aims):
        return False
    elections = (each.start for each in journal.derived(failovers) if each.role == "raft")
    return not span.has(Trait.ONLY_SLOWS) or any(span.start <= t <= span.end for t in elections)


def _used_api(journal: Journal, start: float, stop: float) -> bool:
    """Whether the user's pods, commands or own loads may have called the API in this time."""
    loads = (e for e in journal.of(LoadStarted) if e.kind not in ("api", "store", "http"))
    commands = [(each.t, each.end) for each in journal.of(Step) if each.kind == "run"]
    commands += [(e.start, e.end) for e in journal.faults if e.fault.is_maintenance]
    probes = (each["command"] for each in journal.run.expect if "command" in each)
    return (
        bool(journal.of(ApiClients))
        or any(not each.app for each in loads)
        or any(began < stop + REACTION_SECONDS and ended > start for began, ended in commands)
        or any(isinstance(e, dict) and e.get("window", "after") != "after" for e in probes)
    )


def _skipped_back_off(journal: Journal) -> bool:
    """Whether a fault killed a pod that had restarted before. A first restart is always prompt."""
    if journal.run.world == "simulation":  # its kubelets always keep the back-off
        return False
    kills: Counter[str] = Counter()
    for span in journal.faults:
        if span.has(Trait.CRASHES):
            pods = {name for name in span.fault.aims if "/" in name}
            kills.update(pods)
            earlier = (e for e in journal.of(PodEvent) if e.t < span.start and e.pod in pods)
            if any(each.reason == "Restarted" for each in earlier):
                return True
    return any(count > 1 for count in kills.values())
