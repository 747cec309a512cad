"""Chooses fixes that fit a pod's manifest, so that none advises what it already has. Pure."""

from __future__ import annotations

from collections.abc import Collection, Iterable
from typing import Final

from k8slite.lab.journal.service_records import PodSettings

HOSTNAME: Final = "kubernetes.io/hostname"
ZONE: Final = "topology.kubernetes.io/zone"
SEPARATING_KEYS: Final = {"node": (HOSTNAME, ZONE), "zone": (ZONE,)}
FINISH: Final = "on SIGTERM, finish open requests and close connections within the grace period"
GRACEFUL_SIGNALS: Final = {
    "nginx": "SIGQUIT",
    "nginx-unprivileged": "SIGQUIT",
    "openresty": "SIGQUIT",
    "php-fpm": "SIGQUIT",
    "haproxy": "SIGUSR1",
    "apache2": "SIGWINCH",
}
"""The servers that drop their connections on SIGTERM, with the signal that lets them finish."""


def mechanism_of(settings: PodSettings, purpose: str, containers: Collection[str] = ()) -> str:
    """Return how these containers, by default the servers, are probed, or "" if they are not."""
    for container, own_purpose, mechanism in settings.probes:
        if own_purpose == purpose and container in (containers or settings.servers):
            return mechanism
    return ""


def probe_the_port(settings: PodSettings) -> str:
    """Say how to keep a pod unready while its port does not work."""
    if mechanism := mechanism_of(settings, "readiness"):
        return f"make the {mechanism} readiness probe fail unless the Service's targetPort responds"
    return "add a readiness probe on the serving port"


def probe_a_request(settings: PodSettings) -> str:
    """Say how to keep a pod unready while it listens but cannot serve."""
    if mechanism_of(settings, "readiness") in ("httpGet", "grpc"):
        return "make the readiness probe's handler fail until the pod can serve requests"
    return "use an httpGet readiness probe that succeeds only once the pod can serve requests"


def serve_open_connections(program: str) -> str:
    """Say how to keep a server from refusing requests on open connections while it stops."""
    fix = "after SIGTERM, keep answering requests on open connections, with `Connection: close`"
    return f"{fix} (in Fastify, set return503OnClosing: false)" if program == "node" else fix


def finish_requests(settings: PodSettings, container: str, server: str = "") -> str:
    """Say how to make a server finish its open requests. `server` is its observed name."""
    program = server if server in GRACEFUL_SIGNALS else dict(settings.programs).get(container, "")
    if signal := GRACEFUL_SIGNALS.get(program):
        return (
            f"{program} needs {signal} to finish open requests: check the image's STOPSIGNAL, "
            "or send that signal at the end of the preStop hook and wait for the exit"
        )
    return FINISH


def replicate(settings: PodSettings) -> str:
    """Say how to get a second replica of a pod."""
    for claim in settings.claims:
        return f"replace the ReadWriteOnce claim {claim} with shared storage, and run two replicas"
    return "run at least two replicas"


def spread(settings: PodSettings, place: str) -> str:
    """Say how to keep the replicas from sharing one `node` or `zone`."""
    new = f"spread the replicas over {place}s with topologySpreadConstraints or pod anti-affinity"
    return tighten(settings.spread, place) or new


def tighten(rules: Iterable[tuple[str, str, bool]], place: str) -> str:
    """Say how to make an existing rule separate the replicas, or return "" if there is none."""
    for kind, key, is_required in rules:
        if key not in SEPARATING_KEYS[place]:
            continue
        if kind == "affinity" and is_required:
            return f"check that the labelSelector of the anti-affinity on {key} matches these pods"
        if kind == "affinity":
            return f"make the pod anti-affinity on {key} required instead of preferred"
        if is_required:
            return f"check the labelSelector, maxSkew and minDomains of the constraint on {key}"
        return f"change the spread constraint on {key} from ScheduleAnyway to DoNotSchedule"
    return ""


def make_room(settings: PodSettings, message: str, *, is_surge: bool) -> str:
    """Say how to schedule a pod, given the scheduler's message. `is_surge`: it is an extra pod."""
    fix = "keep spare capacity, or relax the constraint that the scheduler names"
    if "pod anti-affinity" in message:
        keys = {key for kind, key, required in settings.spread if kind == "affinity" and required}
        key = min(keys - {HOSTNAME}, default=HOSTNAME)
        place = {HOSTNAME: "node", ZONE: "zone"}.get(key, f"node with another {key}")
        fix = f"make the pod anti-affinity preferred instead of required, or add a {place}"
    return f"set maxSurge: 0 and maxUnavailable: 1; or {fix}" if is_surge else fix
