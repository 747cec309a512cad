"""The names of the measurements that code looks up in a check. Pure.

They are part of the JSON output, so they never change. To show another label, add it to `LABELS`
in `verdict.py`.
"""

from typing import Final

ACKNOWLEDGED: Final = "acknowledged"
ACKNOWLEDGED_WRITES: Final = "acknowledged writes"
COMMANDS: Final = "commands"
DUPLICATED: Final = "duplicated"
ERRORS: Final = "errors"
FAILED_COMMANDS: Final = "failed commands"
LATENCY_FATAL: Final = "latency not survived"
LATENCY_SURVIVED: Final = "latency survived"
LATE_ACTIONS: Final = "late actions"
LATE_WORK: Final = "late work"
LOG_LINES: Final = "log lines"
LONGEST_GAP: Final = "longest gap"
LOST: Final = "lost"
LOST_TIME: Final = "lost time"
LOST_UNROUTED: Final = "lost without an endpoint"
MISSING_ON_A_REPLICA: Final = "missing on a replica"
NO_LEADER: Final = "none"
NO_WORK: Final = "time without work"
OUTAGE: Final = "outage"
OUT_OF_ORDER: Final = "out of order"
OVERLAP: Final = "two at once"
REPLICATION_LAG: Final = "replication lag"
REQUESTS: Final = "requests"
TERMS_LOST: Final = "terms lost"
