"""The fixes for probes and shutdowns. None advises what a pod's manifest already has. Pure."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from typing import Final

from k8slite.lab.checkers.fixes.workloads import POD_SPEC, Workload
from k8slite.lab.journal.fixes import Change, Fix, MakeSidecar
from k8slite.lab.journal.service_records import PodSettings

FINISH: Final = "on SIGTERM, finish open requests and close connections within the grace period"
PRE_STOP: Final = ("lifecycle", "preStop")
GRACE: Final = (*POD_SPEC, "terminationGracePeriodSeconds")
GRACE_SECONDS: Final = 30
"""Kubernetes' default, and the least by which a fix lengthens a grace period."""
MARGIN_SECONDS: Final = 3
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


def probe_the_port(workload: Workload, service: str, port: str = "") -> Fix:
    """Say how to keep a pod unready while the Service's `port`, or its first, does not work."""
    if mechanism := mechanism_of(workload.settings, "readiness"):
        advice = f"make the {mechanism} readiness probe fail"
        return Fix(f"{advice} unless the Service's targetPort responds")
    advice = "add a readiness probe on the serving port"
    container = next(filter(workload.with_container, workload.settings.servers), "")
    recorded = workload.neighbor("Service", service)
    ports = (recorded and recorded.get("ports")) or ()
    ports = [p for p in ports if not port or port in (p.get("name"), str(p["port"]))]
    if not (workload.recorded and container and ports):
        return Fix(advice)
    probe = {"tcpSocket": {"port": ports[0]["targetPort"]}, "periodSeconds": 2}
    return Fix.of(advice, [workload.recorded.set("readinessProbe", to=probe, container=container)])


def probe_only_the_process(workload: Workload, container: str, advice: str) -> Fix:
    """Replace an HTTP or gRPC liveness probe by one that no dependency can make fail."""
    own = workload.with_container(container)
    for mechanism in ("httpGet", "grpc"):
        if own and (present := own.get("livenessProbe", mechanism, container=container)):
            removal = own.set("livenessProbe", mechanism, to=None, container=container)
            addition = own.set("livenessProbe", "tcpSocket", to=present, container=container)
            return Fix.of(advice, [removal, addition])
    return Fix(advice)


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


def only_sleeps(workload: Workload, container: str) -> bool:
    """Whether a container's preStop hook is a command that does nothing but sleep."""
    own = workload.with_container(container)
    return bool(own and own.get(*PRE_STOP, "exec", "command", container=container))


def sleep_instead(workload: Workload, container: str, seconds: int) -> Iterator[Change]:
    """Make a sleep the container's whole preStop hook, within a grace period that allows it."""
    if own := workload.with_container(container):
        for handler in ("exec", "httpGet", "tcpSocket"):
            yield own.set(*PRE_STOP, handler, to=None, container=container)
        present = own.get(*PRE_STOP, "sleep", "seconds", container=container) or 0
        yield own.set(*PRE_STOP, "sleep", "seconds", to=max(present, seconds), container=container)
        if (own.get(*GRACE) or 0) < seconds + MARGIN_SECONDS:
            yield own.set(*GRACE, to=seconds + GRACE_SECONDS)


def more_grace(workload: Workload, advice: str) -> Fix:
    if (own := workload.recorded) is None:
        return Fix(advice)
    present = own.get(*GRACE) or 0
    return Fix.of(advice, [own.set(*GRACE, to=present + max(present, GRACE_SECONDS))])


def make_sidecar(workload: Workload, container: str) -> Fix:
    advice = (
        f"make {container} a sidecar, which stops last: "
        "move it to initContainers, with restartPolicy: Always"
    )
    own = workload.with_container(container)
    if own is None or len(own.containers) < 2:
        return Fix(advice)
    has_others = bool(own.get(*POD_SPEC, "initContainers"))
    index = own.containers.index(container)
    return Fix.of(advice, [MakeSidecar(own.target, container, index, has_others)])


def hide_unready_pods(workload: Workload, service: str) -> Fix:
    advice = "remove publishNotReadyAddresses; if peers need it, give them a headless Service"
    recorded = workload.neighbor("Service", service)
    return Fix.of(advice, [recorded.set("publishNotReadyAddresses", to=None)] if recorded else [])
