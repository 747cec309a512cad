"""Finds pods that crash and do not recover, and extracts each pod's error (pure)."""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Final, NamedTuple

from k8slite.lab.journal import AppState, Journal, LogLine, PodEvent, Readiness
from k8slite.lab.journal.cluster_records import TERMINATED, ContainerExit
from k8slite.lab.journal.fatal_errors import fatal_error

PROBE_KILL: Final = re.compile(r"Container (\S+) failed (liveness|startup) probe")
"""The kubelet's Event, which is the only trace of why it killed a container."""
STOP_SIGNALS: Final = (137, 143)
"""The exit codes after SIGKILL and SIGTERM."""
RECOVERED_SECONDS: Final = 30.0
"""A pod that is ready for so long has left its crash loop."""


class Crash(NamedTuple):
    """A pod (NAMESPACE/NAME) that is down, and a sentence that quotes its program's error."""

    pod: str
    text: str
    error: str


def crashes(journal: Journal) -> list[Crash]:
    """The pods that are down at the end because their programs exit. The earliest comes first."""
    exits: dict[tuple[str, str], list[ContainerExit]] = {}
    for each in journal.of(ContainerExit):
        if _ended_by_itself(journal, each):
            exits.setdefault((each.pod, each.container), []).append(each)
    lasting = [same for same in exits.values() if _is_still_down(journal, same)]
    lasting.sort(key=lambda same: same[-1].code == 0)
    return [
        Crash(same[-1].pod, _sentence(journal, same), _error_of(journal, same)) for same in lasting
    ]


def crash_in_app(journal: Journal, app: str) -> Crash | None:
    """The first of `crashes` that is a pod of this application."""
    pods = {pod for each in journal.of(AppState) if each.app == app for pod in each.pods}
    return next((each for each in journal.derived(crashes) if each.pod in pods), None)


def log_of(journal: Journal, exit_: ContainerExit) -> list[LogLine]:
    """Return a container's log lines from its start until this exit."""
    source, (first, last) = f"{exit_.pod}/{exit_.container}", exit_.logged
    return [
        each
        for each in journal.of(LogLine)
        if each.source == source and first <= round(each.t, 6) <= last and each.text.strip()
    ]


def _ended_by_itself(journal: Journal, exit_: ContainerExit) -> bool:
    if exit_.code == 0:  # that is right for a Job or an init container, which are not restarted
        events = (each for each in journal.of(PodEvent) if each.pod == exit_.pod)
        return any(e.reason == "BackOff" and exit_.container in e.text.split() for e in events)
    return exit_.code not in STOP_SIGNALS or exit_.reason == "OOMKilled"


def _is_still_down(journal: Journal, exits: Sequence[ContainerExit]) -> bool:
    last = exits[-1]
    states = [e for e in journal.of(Readiness) if e.kind == "pod" and e.name == last.pod]
    if not states or states[-1].state == "gone":
        return False
    ends = [*(each.t for each in states[1:]), journal.duration]
    for state, end in zip(states, ends, strict=True):
        if state.state == "ready" and end - max(state.t, last.t) >= RECOVERED_SECONDS:
            return False
    # Without a readiness probe, a pod in a crash loop is ready for a moment after each start.
    if len(exits) > 1 and last.t > max((span.end for span in journal.faults), default=0.0):
        return True
    source = f"{last.pod}/{last.container}"
    runs_again = any(e.source == source and e.t > last.t + 1e-6 for e in journal.of(LogLine))
    return states[-1].state != "ready" and not runs_again


def _sentence(journal: Journal, exits: Sequence[ContainerExit]) -> str:
    last = exits[-1]
    name = last.pod.partition("/")[2]
    if last.reason == "OOMKilled":
        return f"{name} is killed for lack of memory (OOMKilled)"
    verb = "keeps exiting" if len(exits) > 1 else "has exited"
    text = f"{name} {verb} with code {last.code}"
    return f"{text}: {error}" if (error := _error_of(journal, exits)) else text


def _error_of(journal: Journal, exits: Sequence[ContainerExit]) -> str:
    last = exits[-1]
    alike = [each for each in reversed(exits) if each.code == last.code]
    logs = [[line.text for line in log_of(journal, each)] for each in alike]
    messages = [e for e in journal.of(PodEvent) if e.pod == last.pod and e.reason == TERMINATED]
    logs += [each.text.splitlines() for each in messages[-1:]]
    return next(filter(None, map(fatal_error, logs)), "")
