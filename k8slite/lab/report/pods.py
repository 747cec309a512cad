"""The section of a report with the restarts, events and logs of the user's pods."""

from __future__ import annotations

from typing import Final

from k8slite.lab.checkers.log_abridging import Moments, abridged, gap_line
from k8slite.lab.journal import Journal, LogLine, PodEvent
from k8slite.lab.journal.cluster_records import LogGap
from raftkv.base.page import Child, code, section, tag

PODS_MAX: Final = 30
LINES_MAX: Final = 400
"""How many of a container's latest lines are shown, beside those that explain the run."""


def container_lines(journal: Journal) -> list[LogLine]:
    """Return the containers' log lines that a page shows, with a line for each gap."""
    logs: dict[str, list[LogLine]] = {}
    for line in journal.of(LogLine):
        if "/" in line.source:
            logs.setdefault(line.source, []).append(line)
    moments = Moments.of(journal).times
    shown = [found for lines in logs.values() for found in abridged(lines, moments, LINES_MAX)]
    shown += journal.of(LogGap)
    return [gap_line(found) if isinstance(found, LogGap) else found for found in shown]


def pods_section(journal: Journal) -> Child:
    """One folded log for each pod that a fault hit or that crashed; nothing if there is none."""
    rows: dict[str, list[tuple[float, str]]] = {}
    for event in journal.of(PodEvent):
        rows.setdefault(event.pod, []).append((event.t, f"── {event.reason}: {event.text}"))
    for line in container_lines(journal):
        pod, _, container = line.source.rpartition("/")
        rows.setdefault(pod, []).append((line.t, f"{container}: {line.text}"))
    if not rows:
        return None

    def folded(pod: str) -> Child:
        restarts = sum(e.pod == pod and e.reason == "Restarted" for e in journal.of(PodEvent))
        why = "hit by a fault" if pod in journal.hit_pods else "not hit"
        title = tag("summary", tag("strong", pod), f" {why}, restarts: {restarts}")
        ordered = sorted(rows[pod], key=lambda row: row[0])
        text = "\n".join(f"{t:9.3f}  {text}" for t, text in ordered)
        return tag("details", title, code(text), open=len(rows) == 1)

    note = f"The first {PODS_MAX} of {len(rows)}." if len(rows) > PODS_MAX else None
    return section("Pods", map(folded, sorted(rows)[:PODS_MAX]), note=note, anchor="pods")
