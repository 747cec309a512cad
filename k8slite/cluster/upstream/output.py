"""Reads log levels and elections from the output of the upstream programs.

Their APIs cannot say when a role changed. etcd's status also pairs a new leader with the old term
for a moment, which would look like two leaders in one term.
"""

from __future__ import annotations

import logging
import re
from typing import Final

_LEVEL: Final = re.compile(r'([IWEF])\d{4} |\{"level":"(\w)')
_FATAL: Final = re.compile(r"Error: |panic: |flag provided but not defined")
_ROLE: Final = re.compile(
    r'"msg":"[0-9a-f]+ became (follower|pre-candidate|candidate|leader) at term (\d+)"'
)
_ACQUIRED: Final = re.compile(r'leaderelection\.go:\d+\] "?[Ss]uccessfully acquired lease')
_CHANGE: Final = re.compile(r'"msg":"(added|removed|promote) member"')
_CHANGES: Final = {"added": "add", "removed": "remove", "promote": "promote"}
_PEER: Final = re.compile(r'peer-urls":\["https://192\.0\.2\.(\d)0:')
_REMOVED: Final = "the member has been permanently removed from the cluster"
_DAMAGE: Final = re.compile(
    r"walpb: crc mismatch|wal: (crc mismatch|max entry size limit exceeded|file not found)"
    r"|invalid database|failed to (recover v3 backend from|find database) snapshot"
    r"|tocommit\(\d+\) is out of range|found data inconsistency with peers"
)
_ENDS_ETCD: Final = re.compile(r'panic: |\{"level":"(fatal|panic)"')


def level_of(line: str) -> int:
    """Return the level of a line of klog or zap. "Critical" is reserved for our own bugs."""
    found = _LEVEL.match(line)
    if found is None:
        return logging.ERROR if _FATAL.match(line) else logging.INFO
    letter = found[1] or found[2]
    # A normal start of kube-apiserver prints hundreds of warnings, which explain nothing.
    return logging.INFO if letter in "IWdi" else logging.WARNING if letter == "w" else logging.ERROR


def raft_role_in(line: str) -> tuple[str, int] | None:
    """Return the new role and term, if this line of etcd announces them."""
    found = _ROLE.search(line)
    return (found[1], int(found[2])) if found else None


def acquires_lease(line: str) -> bool:
    """Whether a scheduler or controller manager starts to lead. It then leads until it exits."""
    return bool(_ACQUIRED.search(line))


def membership_change_in(line: str) -> tuple[str, int] | None:
    """Return the change that etcd has applied, with the member's number or 0 if it is not told."""
    found = _CHANGE.search(line)
    if found is None:
        return None
    peer = _PEER.search(line)
    return _CHANGES[found[1]], int(peer[1]) if peer else 0


def lasting_error_in(line: str) -> str:
    """Return the error, in raftkv's terms, if etcd says that it cannot use its data again."""
    if _REMOVED in line and '"msg":"server error"' in line:
        return f"MemberRemoved: {_REMOVED}"
    if _ENDS_ETCD.match(line) and (found := _DAMAGE.search(line)):
        return f"Corrupt: etcd has stopped with `{found[0]}`"
    return ""
