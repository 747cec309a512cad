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

LEVEL: Final = re.compile(
    r"(?P<info>\b(INFO?|DEBUG|DBG|TRACE|NOTICE|LOG|DETAIL|HINT|STATEMENT)\b|^I\d{4} "
    r"|(?i:(level\W{1,4}|\[)(info|debug|trace|not(ic)?e|system)\b)"
    r'|"s":"[ID]|\d\.\d{3} [*.-] )'
    r'|(?P<warning>(?i:\b(warn(ing)?|wrn)\b)|^W\d{4} |"s":"W"|\d\.\d{3} # )'
    r"|(?P<error>(?i:\b(error|err|severe|fatal|panic|crit|critical|emerg|ftl)\b)|^[EF]\d{4} "
    r'|"s":"[EF]"|\w(Exception|Error)\b)'
)
"""Its first match in a line is the line's level. MongoDB and Redis write that as one character."""
UNREACHABLE: Final = re.compile(r"(?i)\b(refused|timed out|unreachable)\b")
CLIENT_NOISE: Final = re.compile("|".join(e.client_noise.pattern for e in ENGINES.values()))
"""What a server logs because k8slite's clients hang up, try logins, or write to a replica."""
PREFIX: Final = re.compile(
    r"(\s*(\[[^\]\s]*( +[^\]\s]*)?\]|<[\d.]+>|[IWEF]\d{4}\b|[\w.]+:\d+\]|[\d:.,/+TZ-]+(?!\S)|UTC\b"
    r"|(?i:error|err|fatal|crit(ical)?|warn(ing)?|info|debug)\b):?)*"
)
"""The time, level and process with which a logger begins each line."""

SEARCHED: Final = (
    PANIC, EXCEPTION, WARNING, re.compile(re.escape(TRACEBACK)), FATAL, ERROR, COMPLAINT, LOW_LEVEL,
    FAREWELL, LEVEL, UNREACHABLE, CLIENT_NOISE,
    *(pattern for engine in ENGINES.values() for pattern in engine.log_patterns),
)  # fmt: skip
