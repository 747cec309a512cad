"""Explains the shutdown of a server that is not its container's process 1. Pure."""

from __future__ import annotations

from typing import Final

from k8slite.lab.journal import Journal
from k8slite.lab.journal.diagnosis import Diagnosis
from k8slite.lab.journal.service_records import PodTerminating, ServerStopped, SignalsTraced
from k8slite.lab.journal.verdict import Verdict
from k8slite.lab.kits.service.causes import ServiceCause

SHELLS: Final = ("sh", "ash", "bash", "dash", "ksh", "zsh")
USE_EXEC: Final = "start the server with `exec`, because a shell does not forward SIGTERM"
MAY_BE_LAUNCHERS: Final = (
    ServiceCause.LAUNCHER_EXITED_FIRST,
    ServiceCause.DROPPED_REQUESTS,
    ServiceCause.REFUSED_REQUESTS,
    ServiceCause.IGNORED_SIGTERM,
    ServiceCause.GRACE_PERIOD,
)
"""The causes behind which a launcher can hide, as long as its signals are unknown."""


def blame_launcher(name: str, stopped: ServerStopped | None, *, is_early: bool) -> Diagnosis | None:
    """Say how a launcher got the server of the pod `name` killed, if the kubelet saw that.

    `is_early`: the container exited before the end of its grace period.
    """
    if stopped is None or not stopped.killed:
        return None
    server = f"the server of {name} ({stopped.server})"
    first, *between = stopped.launchers.split(" > ")
    if stopped.missed_signal:
        path = f"process 1 ({first})" + "".join(f" and {launcher}" for launcher in between)
        end = "when process 1 exited" if is_early else "at the end of its grace period"
        text = f"{server} runs below {path}, never got SIGTERM, and was killed {end}"
        return Diagnosis(ServiceCause.MISSED_SIGTERM, text, _bypass(stopped))
    if is_early and not stopped.signalled:
        text = f"{server} was killed, because process 1 ({first}) exited first"
        fix = f"make {first} forward SIGTERM and wait for the server, or {_bypass(stopped)}"
        return Diagnosis(ServiceCause.LAUNCHER_EXITED_FIRST, text, fix)
    if is_early:
        text = f"{server} was killed during its shutdown, because process 1 ({first}) exited first"
        fix = f"make {first} wait for the server, or {_bypass(stopped)}"
        return Diagnosis(ServiceCause.LAUNCHER_EXITED_FIRST, text, fix)
    return None


def untraced_hint(stopped: ServerStopped | None) -> str:
    """Return what to add to a fix if the server had a launcher whose part was not seen."""
    if stopped is None or stopped.is_explained:
        return ""
    first = stopped.launchers.partition(" > ")[0]
    return f"; also check that process 1 ({first}) forwards SIGTERM, and waits for the server"


def _bypass(stopped: ServerStopped) -> str:
    launchers = stopped.launchers.split(" > ")
    if all(name in SHELLS or name.endswith(".sh") for name in launchers):
        return "start the server with `exec` in the shell script, so that it becomes process 1"
    return (
        f"make {stopped.server} process 1: start it directly as the container's command, "
        "or with `exec` at the end of a script"
    )


def containers_to_trace(journal: Journal, verdict: Verdict) -> set[str]:
    """Name the containers, as NAMESPACE/CONTAINER, whose signals may explain a failure better."""
    violations = (check.violation for check in verdict.checks if check.violation)
    if not any(d.cause in MAY_BE_LAUNCHERS for v in violations for d in v.diagnoses):
        return set()
    # Kubelets also report the pods of other applications, which are no part of a diagnosis.
    deleted = {record.pod for record in journal.of(PodTerminating)}
    own = (stopped for stopped in stopped_servers(journal) if stopped.pod in deleted)
    unexplained = (stopped for stopped in own if not stopped.is_explained)
    return {f"{stopped.pod.partition('/')[0]}/{stopped.container}" for stopped in unexplained}


def traced_signals(repetition: Journal, t: float) -> list[SignalsTraced]:
    """Summarize a traced run. Servers of one kind count only if all of them fared alike."""
    fates: dict[tuple[str, str, str], set[tuple[bool, bool]]] = {}
    for stopped in repetition.of(ServerStopped):
        if stopped.traced:
            fates.setdefault(_kind_of(stopped), set()).add((stopped.signalled, stopped.killed))
    return [
        SignalsTraced(t, *kind, signalled=max(seen)[0], killed=all(killed for _, killed in seen))
        for kind, seen in fates.items()
        if len({signalled for signalled, _ in seen}) == 1
    ]


def stopped_servers(journal: Journal) -> list[ServerStopped]:
    """List the servers that have stopped, with what a traced repetition adds about each."""
    traces = {_kind_of(trace): trace for trace in journal.of(SignalsTraced)}
    found = []
    for stopped in journal.of(ServerStopped):
        trace = traces.get(_kind_of(stopped))
        if trace is None or stopped.is_explained:
            found.append(stopped)
            continue
        killed = stopped.killed if stopped.ended else trace.killed
        signals = stopped._replace(signalled=trace.signalled, missed=not trace.signalled)
        found.append(signals._replace(killed=killed, ended=True))
    return found


def _kind_of(seen: ServerStopped | SignalsTraced) -> tuple[str, str, str]:
    return seen.container, seen.server, seen.launchers
