"""The wording that checkers search for in the logs of programs.

Redaction leaves this wording alone, so that a password such as `error` or `database` cannot change
a diagnosis. Declare each pattern here, and add it to `SEARCHED`.
"""

from __future__ import annotations

import re
from typing import Final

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

DISCARDED: Final = re.compile(
    r"Flushing old data|running pg_rewind|rewinding from|initialized a new cluster"
    r"|[Ii]nitializing database|requires a full state transfer"
)
"""What servers log when they give up their data, or start without any."""
ALARM: Final = re.compile(r"(?i)\b(error|fatal|panic|failed|unable|refused|timeout)\b")
KNOWN_MEMBER: Final = re.compile(
    r"has already been bootstrapped|Was the raft log corrupted, truncated, or lost"
)
UNSAFE_BOOTSTRAP: Final = re.compile(r"not be safe to bootstrap the cluster from this node")
FORKED_TIMELINE: Final = re.compile(
    r"forked off current database system timeline|is not a child of this server's"
)
OTHER_SYSTEM: Final = re.compile(r"database system identifier differs")
PROMOTED: Final = re.compile(r"(MASTER|PRIMARY) MODE enabled|promoted self|became leader")
DEMOTED: Final = re.compile(r"(REPLICAOF|SLAVE OF) \S+ enabled|(?i:demoting)")
ABORTED: Final = re.compile(r"-failover-abort-[a-z-]+")

SEARCHED: Final = (
    PANIC, EXCEPTION, WARNING, re.compile(re.escape(TRACEBACK)), FATAL, ERROR, COMPLAINT, LOW_LEVEL,
    FAREWELL, DISCARDED, ALARM, KNOWN_MEMBER, UNSAFE_BOOTSTRAP, FORKED_TIMELINE, OTHER_SYSTEM,
    PROMOTED, DEMOTED, ABORTED,
)  # fmt: skip
