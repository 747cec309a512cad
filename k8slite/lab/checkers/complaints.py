"""Finds the containers that failed, and the warnings and errors that are worth quoting. Pure."""

from __future__ import annotations

from collections.abc import Collection
from typing import NamedTuple

from k8slite.lab.checkers.crashes import STOP_SIGNALS
from k8slite.lab.checkers.log_abridging import VARYING
from k8slite.lab.journal import Journal, LogLine
from k8slite.lab.journal.cluster_records import ContainerExit
from k8slite.lab.journal.fatal_errors import has_message, message_of
from k8slite.lab.journal.log_patterns import CLIENT_NOISE, COMPLAINT, FAREWELL, LEVEL, UNREACHABLE
from k8slite.lab.journal.secrets.hiding import COLOUR
from k8slite.lab.journal.traits import Trait


class Complaint(NamedTuple):
    """A warning or an error that has a message, and that a container logged after a fault."""

    line: LogLine
    message: str
    """Its words, without the numbers and names in which repetitions differ."""
    is_error: bool
    is_new: bool
    """Whether no container logged it before the first fault, as it would a start-up banner."""


def complaints(journal: Journal) -> list[Complaint]:
    """List them by time, without those of init containers that succeeded."""
    since = min((span.start for span in journal.faults), default=journal.phase("steps") or 0.0)
    succeeded = {_source(e) for e in journal.of(ContainerExit) if _is_initialization(journal, e)}
    succeeded -= set(map(_source, failed_exits(journal)))
    usual = set[str]()
    found = []
    for line in sorted(journal.of(LogLine), key=lambda line: line.t):
        level = _level_of(line.text) if "/" in line.source else ""
        if not level or line.source in succeeded:
            continue
        message = " ".join(VARYING.sub("", message_of(line.text)).split())
        if line.t < since:
            usual.add(message)
        else:
            found.append(Complaint(line, message, level == "error", message not in usual))
    return found


def _level_of(text: str) -> str:
    """Return `error` or `warning`, or "" for a line that explains no failure."""
    text = COLOUR.sub("", text)
    if match := LEVEL.search(text):
        level = "" if match.lastgroup == "info" else match.lastgroup or ""
    else:
        level = "warning" if COMPLAINT.search(text) or UNREACHABLE.search(text) else ""
    if not (level and has_message(text)) or FAREWELL.search(text):
        return ""
    return "" if CLIENT_NOISE.search(text) else level


def best_complaint(journal: Journal, pods: Collection[str]) -> LogLine | None:
    """The last and gravest complaint of these pods. If a container failed, only its own count."""
    failed = {_source(each) for each in failed_exits(journal) if each.pod in pods}
    sources = tuple(f"{pod}/" for pod in pods)
    own = [
        each
        for each in journal.derived(complaints)
        if (each.line.source in failed if failed else each.line.source.startswith(sources))
        and (each.is_new or each.is_error)
    ]
    best = max(reversed(own), key=lambda each: (each.is_new, each.is_error), default=None)
    return best.line if best else None


def failed_exits(journal: Journal) -> list[ContainerExit]:
    """The container exits that no fault asked for, and that are no init container's success."""

    def was_ended(exit_: ContainerExit) -> bool:
        is_stop = exit_.code in (0, *STOP_SIGNALS) and exit_.reason != "OOMKilled"
        if is_stop and not any(exit_.logged):
            return True
        ending = (span for span in journal.faults if span.has(Trait.ENDS_CONTAINERS))
        # The API tells the time of an exit only to the second.
        return is_stop and any(span.start - 1 <= exit_.t <= span.end + 1 for span in ending)

    exits = journal.of(ContainerExit)
    return [each for each in exits if not (was_ended(each) or _is_initialization(journal, each))]


def _is_initialization(journal: Journal, exit_: ContainerExit) -> bool:
    """Whether a container succeeded, and the other containers of its pod logged only afterwards."""
    if exit_.code:
        return False
    first, last = exit_.logged if any(exit_.logged) else (exit_.t, exit_.t)
    own = _source(exit_)
    lines = (line for line in journal.of(LogLine) if line.source.startswith(f"{exit_.pod}/"))
    others = [line.t for line in lines if line.source != own and line.t >= first]
    return bool(others) and min(others) > last


def _source(exit_: ContainerExit) -> str:
    return f"{exit_.pod}/{exit_.container}"
