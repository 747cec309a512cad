"""Finds and quotes the log lines that show why a database failed. Pure."""

from __future__ import annotations

import re
from collections.abc import Collection
from typing import Final

from k8slite.lab.checkers.fatal_errors import message_of
from k8slite.lab.journal import LogLine, log_patterns
from k8slite.lab.journal.diagnosis import Diagnosis
from k8slite.lab.journal.fixes import Fix
from k8slite.lab.kits.database.causes import DatabaseCause
from k8slite.lab.kits.database.fixes import diagnose
from k8slite.lab.kits.database.runs import DatabaseRun

QUOTE_MAX: Final = 160


def lines_of(run: DatabaseRun, pods: Collection[str] | None = None) -> list[LogLine]:
    """What these pods, or by default all pods, have logged since the first fault."""
    since = run.faults[0].start if run.faults else run.load.t
    lines = (line for line in run.journal.of(LogLine) if line.t >= since and "/" in line.source)
    sources = ("",) if pods is None else tuple(f"{pod}/" for pod in pods)
    return [line for line in lines if line.source.startswith(sources)]


def first_line(
    run: DatabaseRun, pattern: re.Pattern[str], pods: Collection[str] = ()
) -> LogLine | None:
    """The first matching line of these pods, or by default of any member."""
    lines = lines_of(run, pods or [member.pod for member in run.members])
    return next((line for line in lines if pattern.search(line.text)), None)


def refusal_of(run: DatabaseRun, pods: Collection[str]) -> Diagnosis | None:
    """Explain why one of these members does not rejoin, if it says so itself."""
    lines = lines_of(run, pods)
    for pattern, cause, text, fix in run.engine.refusals:
        if line := next((line for line in reversed(lines) if pattern.search(line.text)), None):
            return diagnose(run, DatabaseCause(cause), quoting(text, line, pattern), fix=Fix(fix))
    return None


def last_error(run: DatabaseRun, pods: Collection[str]) -> LogLine | None:
    return next(
        (line for line in reversed(lines_of(run, pods)) if log_patterns.ALARM.search(line.text)),
        None,
    )


def quoting(text: str, line: LogLine | None, pattern: re.Pattern[str] | None = None) -> str:
    """Append a log line to a sentence, if there is one."""
    return f"{text}; {quote(line, pattern)}" if line else text


def quote(line: LogLine, pattern: re.Pattern[str] | None = None) -> str:
    text = " ".join(message_of(line.text).split())
    match = pattern.search(text) if pattern else None
    end = max(QUOTE_MAX, match.end() if match else 0)
    excerpt = text[end - QUOTE_MAX : end]
    if end > QUOTE_MAX:
        excerpt = f"...{excerpt}"
    if end < len(text):
        excerpt = f"{excerpt}..."
    return f'at {line.t:.1f}s, {line.source.split("/")[1]} logged "{excerpt}"'
