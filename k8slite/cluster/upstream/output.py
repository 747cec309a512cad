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
