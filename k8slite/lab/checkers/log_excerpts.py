"""Chooses the log lines that are shown with a violation. Pure."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from operator import itemgetter
from typing import Final

from k8slite.lab.checkers.complaints import complaints, failed_exits
from k8slite.lab.checkers.crashes import PROBE_KILL, log_of
from k8slite.lab.checkers.log_abridging import gap_line
from k8slite.lab.journal import Journal, LogLine, PodEvent
from k8slite.lab.journal.cluster_records import ContainerExit, LogGap
from k8slite.lab.journal.fatal_errors import fatal_lines, has_message
from k8slite.lab.journal.verdict import Subject

LINES: Final = 16
LAST_LINES: Final = 8
"""How many of a crashed program's last lines are shown, whatever they say."""
SECONDS_BEFORE: Final = 10.0
SECONDS_AFTER: Final = 2.0
ALARM: Final = re.compile(r"(?i)^(?!\s).*(panic:|\bfatal\b|error\b|exception\b|critical|assert)")
"""A line that may say why a program dies, above a stack trace or the messages of its shutdown."""


def log_excerpt(journal: Journal, t: float, subject: Subject) -> list[LogLine]:
    """The log lines that best explain a violation at `t`.

    If a program of the application has crashed, these are its last lines. Otherwise they are the
    warnings, the errors and the other lines nearest to that time. A further line marks each gap
    between two lines of a container.
    """
    died = _crashes(journal) if subject is Subject.APPLICATION else []
    crash = next(
        (each for each in died if each.t >= t - SECONDS_BEFORE), died[-1] if died else None
    )
    words = _last_words(journal, crash) if crash else []
    kills = _probe_kills(journal, t) if subject is Subject.APPLICATION else []
    words = [*kills, *words[len(kills) - LINES :]]
    # A crash long before may be unrelated, so the lines of the violation's time fill the rest.
    is_near = crash is not None and crash.t >= t - SECONDS_BEFORE
    others = [] if is_near else [line for line in _lines(journal, t, subject) if line not in words]
    words += _nearest_complaints(journal, others, t)[: (LINES - len(words)) // 2]
    others = [line for line in others if line not in words]
    chosen = sorted([*words, *_nearest(others, t, LINES - len(words))], key=itemgetter(0))
    return sorted(_with_gaps(journal, chosen), key=itemgetter(0))


def _with_gaps(journal: Journal, chosen: Sequence[LogLine]) -> Iterator[LogLine]:
    """Yield the lines, and mark what the excerpt or the journal lacks of a container's log."""
    previous: dict[str, LogLine] = {}
    for line in chosen:
        if "/" in line.source and line.source in previous:
            yield from map(gap_line, _gap_between(journal, previous[line.source], line))
        previous[line.source] = line
        yield line


def _gap_between(journal: Journal, first: LogLine, second: LogLine) -> Iterator[LogGap]:
    """Merge whatever a container logged between two of its lines into at most one gap."""
    source = first.source
    log = [line for line in journal.of(LogLine) if line.source == source and line.text.strip()]
    if first not in log or second not in log:  # a pod's Events are not in its log
        return
    between = log[log.index(first) + 1 : log.index(second)]
    gaps = [LogGap(line.t, line.t, source, 1) for line in between]
    recorded = (gap for gap in journal.of(LogGap) if gap.source == source)
    gaps += [gap for gap in recorded if first.t <= gap.t < second.t]
    if gaps:
        counts = [gap.lines for gap in gaps]
        start = min(gap.t for gap in gaps)
        end = max(gap.end for gap in gaps)
        yield LogGap(start, end, source, sum(counts) if all(counts) else 0)


def _probe_kills(journal: Journal, t: float) -> list[LogLine]:
    """The Events of the nearest kill for a failed probe, which a busy log would displace."""
    events = sorted(journal.of(PodEvent), key=lambda each: abs(each.t - t))
    for kill in events:
        if match := PROBE_KILL.match(kill.text):
            why = [e for e in events if e.pod == kill.pod and e.text.lower().startswith(match[2])]
            return [LogLine(e.t, e.pod, f"{e.reason}: {e.text}") for e in (*why[:1], kill)]
    return []


def _crashes(journal: Journal) -> list[ContainerExit]:
    """The failures of containers. Those of pods that were hit, and errors, take precedence."""
    found = failed_exits(journal)
    found = [each for each in found if each.pod in journal.hit_pods] or found
    with_error = {each.pod for each in found if each.code}
    return [each for each in found if each.code or each.pod not in with_error]


def _last_words(journal: Journal, exit_: ContainerExit) -> list[LogLine]:
    lines = [line for line in log_of(journal, exit_) if has_message(line.text)]
    earlier = lines[:-LAST_LINES]
    fatal = [lines[at] for at in fatal_lines([each.text for each in lines]) if at < len(earlier)]
    alarms = [line for line in earlier if ALARM.search(line.text) and line not in fatal] + fatal
    end = f"the container {exit_.container} exited with code {exit_.code} ({exit_.reason})"
    room = LINES - LAST_LINES - 1
    return [*alarms[-room:], *lines[-LAST_LINES:], LogLine(exit_.t, exit_.pod, end)]


def _lines(journal: Journal, t: float, subject: Subject) -> list[LogLine]:
    """Select candidate log lines: from the application's pods if any, else from components."""
    events = [
        LogLine(e.t, e.pod, f"{e.reason}: {e.text}") for e in journal.of(PodEvent) if e.warning
    ]
    # Only the source of a container's line has a slash.
    logged = (line for line in journal.of(LogLine) if "/" in line.source)
    lines = [*events, *(line for line in logged if has_message(line.text))]
    if subject is Subject.APPLICATION and lines:
        return lines
    near = (each for each in journal.of(LogLine) if -SECONDS_BEFORE <= each.t - t < SECONDS_AFTER)
    return [line for line in near if "/" not in line.source]


def _nearest_complaints(journal: Journal, lines: Sequence[LogLine], t: float) -> list[LogLine]:
    """Each new warning or error among these lines once, the nearest first."""
    candidates = set(lines)
    found = (each for each in journal.derived(complaints) if each.is_new)
    nearest: dict[str, LogLine] = {}
    for each in sorted(found, key=lambda each: abs(each.line.t - t)):
        if each.line in candidates:
            nearest.setdefault(each.message, each.line)
    return list(nearest.values())


def _nearest(lines: Sequence[LogLine], t: float, count: int) -> list[LogLine]:
    # A component that retries would otherwise fill the excerpt with one message.
    nearest: dict[tuple[str, str], LogLine] = {}
    for line in sorted(lines, key=lambda line: abs(line.t - t)):
        message = line.text if "/" in line.source else line.text.partition("=")[0]
        nearest.setdefault((line.source, message), line)
    return sorted(list(nearest.values())[:count], key=itemgetter(0))
