"""Finds the log lines that explain why a program exited (pure)."""

from __future__ import annotations

import itertools
import json
import re
from collections.abc import Sequence
from typing import Final

from k8slite.lab.journal.log_patterns import (
    COMPLAINT,
    ERROR,
    EXCEPTION,
    FAREWELL,
    FATAL,
    LOGGED,
    LOW_LEVEL,
    PANIC,
    PREFIX,
    TRACEBACK,
    WARNING,
)
from k8slite.lab.journal.secrets.hiding import COLOUR

QUOTE_LENGTH_MAX: Final = 300
SHUTDOWN_LINES_MAX: Final = 60
"""How many lines, apart from stack frames, a program may log between its error and its end."""

TIMESTAMP: Final = re.compile(r"^\[?\d{4}[-/]\d\d[-/]\d\d[T ][\d:.,]+(Z|[+-][\d:]+| UTC)?\]?\s+")
FRAME: Final = re.compile(
    r"\t|\s\s+[^\s\d\[]|\s+(at |\d+: )|goroutine \d+ |created by |[\w./*()\[\]@-]+\(.*\)$"
    r"|\[signal |exit status \d+$|stack backtrace:|note: run with |Node\.js v|r\w{1,5} +0x|\W*$"
    r"|[^<]*<\d+\.\d+\.\d+>\s\s"
)
"""A line of a stack trace, or one that a runtime prints around it. Erlang prefixes each."""
WORD: Final = re.compile(r"[^\W\d_]{2}")


def has_message(line: str) -> bool:
    """Whether a line has words after its logger's prefix, unlike a blank line or ASCII art."""
    return bool(WORD.search(PREFIX.sub("", COLOUR.sub("", line), count=1)))


def fatal_lines(log: Sequence[str]) -> list[int]:
    """The indexes of the one or two lines that explain the end of this log; none if it is blank."""
    log = [COLOUR.sub("", line).rstrip() for line in log]
    written = [at for at, line in enumerate(log) if line]
    written = [at for at in written if has_message(log[at])] or written
    messages = [at for at in written if not FRAME.match(log[at])][-SHUTDOWN_LINES_MAX:]
    if not messages:
        return written[-1:]
    found = _most_telling(log, _without_handled(log, messages))
    is_continued = log[found].endswith(":") or log[found].startswith("terminate called")
    following = [at for at in written if at > found][:1]
    return [found, *following] if is_continued else [found]


def _without_handled(log: Sequence[str], messages: Sequence[int]) -> Sequence[int]:
    """Leave out the exceptions that were logged as a part of a warning, if there is another.

    Other threads go on logging such ones while a program exits.
    """
    handled = set[int]()
    for before, at in itertools.pairwise(messages):
        is_attached = at == before + 1 and WARNING.search(log[before]) and LOGGED.match(log[at])
        if is_attached or (before in handled and log[at].startswith("Caused by: ")):
            handled.add(at)
    others = [at for at in messages if at not in handled]
    return others if any(EXCEPTION.match(log[at]) for at in others) else messages


def _most_telling(log: Sequence[str], messages: Sequence[int]) -> int:
    if panics := [at for at in messages if PANIC.match(log[at])]:
        return panics[-1]
    grave = [at for at in messages if not (LOW_LEVEL.search(log[at]) or FAREWELL.search(log[at]))]
    # Python and Java both print the exception that matters last.
    exceptions = [
        at
        for before, at in zip([messages[0], *messages], messages, strict=False)
        if EXCEPTION.match(log[at]) or log[before].endswith(TRACEBACK)
    ]
    fatal = [at for at in grave if FATAL.search(log[at])]
    errors = [at for at in grave if ERROR.search(log[at])]
    complaints = [at for at in grave if COMPLAINT.search(log[at])]
    for candidates in ([*exceptions, *fatal], errors, complaints):
        if candidates:
            best = max(candidates)
            latest = max([best, *errors, *complaints])
            # A program that went back to its ordinary work has survived the earlier error.
            went_on = any(LOW_LEVEL.search(line) for line in log[best + 1 : latest])
            return latest if went_on and best not in fatal else best
    return (grave or messages)[-1]


def fatal_error(log: Sequence[str]) -> str:
    """The error with which a log ends, in one line; "" if the log is blank."""
    text = " ".join(message_of(log[at]) for at in fatal_lines(log))
    return text if len(text) <= QUOTE_LENGTH_MAX else f"{text[:QUOTE_LENGTH_MAX]}..."


def message_of(line: str) -> str:
    """A line without its colours and its time. Of JSON, which may be cut short, only the words."""
    line = COLOUR.sub("", line).strip()
    if line.startswith("{"):
        texts = re.findall(r'"@?(?:msg|message|error|err)": ?("(?:[^"\\]|\\.)*")', line)
        try:
            return " ".join(": ".join(map(json.loads, texts)).split()) or line
        except ValueError:
            return line
    return TIMESTAMP.sub("", line)
