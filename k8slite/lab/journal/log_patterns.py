"""The wording that checkers search for in the logs of programs.

Redaction leaves this wording alone, so that a password such as `error` or `database` cannot change
a diagnosis. Declare each pattern here, and add it to `SEARCHED`. A database's patterns are in
its module in `lab/engines`.
"""

from __future__ import annotations

import re
from typing import Final

from k8slite.lab.engines import ENGINES

PANIC: Final = re.compile(r"panic: |fatal error: |thread '.*'.* panicked at |terminate called ")
"""How Go, Rust and C++ begin their last words."""
EXCEPTION: Final = re.compile(
    r"(Caused by: |Exception in thread \".*\" |Unhandled exception\. )[\w.$]+"
    r"|[\w.$]*(Exception|Error)( \[\w+\])?(:|$)"
)
LOGGED: Final = re.compile(r"[\w.$]*Exception(:|$)")
"""An exception as a logger of Java prints it below its message."""
WARNING: Final = re.compile(r"\bWARN(ING)?\b")
TRACEBACK: Final = "Traceback (most recent call last):"
FATAL: Final = re.compile(r"(?i:\b(fatal|panic|crit|critical|emerg|ftl|assertion)\b)|^F\d{4} ")
ERROR: Final = re.compile(r"(?i:\b(error|err|severe)\b)|^E\d{4} ")
COMPLAINT: Final = re.compile(
    r"(?i)\b(fail(ed|ure)?|cannot|can't|could not|unable|invalid|corrupt\w*|denied|bad|no such)\b"
)
LOW_LEVEL: Final = re.compile(
    r"\b(INFO?|DEBUG|TRACE|WARN(ING)?|WRN)\b|(?i:(level\W{1,4}|\[)(info|debug|warn|note))"
)
FAREWELL: Final = re.compile(
    r"(?i)(^|[\]:#-]\s|ERROR |FATAL )(aborting|exiting|shutting down|terminating)[\w .!]{0,40}$"
)
"""A line that only announces the end."""

ALARM: Final = re.compile(r"(?i)\b(error|fatal|panic|failed|unable|refused|timeout)\b")

SEARCHED: Final = (
    PANIC, EXCEPTION, WARNING, re.compile(re.escape(TRACEBACK)), FATAL, ERROR, COMPLAINT, LOW_LEVEL,
    FAREWELL, ALARM, *(pattern for engine in ENGINES.values() for pattern in engine.log_patterns),
)  # fmt: skip
