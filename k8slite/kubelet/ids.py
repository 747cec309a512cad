"""The user and group IDs available in the current user namespace.

Standard library only; imported by other modules of the kubelet.
"""

from __future__ import annotations

import errno
import os
from functools import lru_cache
from pathlib import Path
from typing import Final

import attrs

ALL: Final = (1 << 32) - 1


@attrs.frozen
class Ids:
    """The IDs of a user namespace, as ranges (first, count)."""

    users: tuple[tuple[int, int], ...]
    groups: tuple[tuple[int, int], ...]

    @property
    def is_whole(self) -> bool:
        """Whether it is the initial user namespace, where root has all privileges."""
        return self.users == ((0, ALL),)

    def has_user(self, uid: int) -> bool:
        return any(first <= uid < first + count for first, count in self.users)

    def has_group(self, gid: int) -> bool:
        return any(first <= gid < first + count for first, count in self.groups)


def parse_ids(users: str, groups: str) -> Ids:
    """Parse the contents of uid_map and gid_map (user_namespaces(7))."""

    def spans(text: str) -> tuple[tuple[int, int], ...]:
        rows = (line.split() for line in text.splitlines())
        return tuple((int(first), int(count)) for first, _, count in rows)

    return Ids(spans(users), spans(groups))


@lru_cache(maxsize=1)
def own_ids() -> Ids:
    """Return the IDs of the calling process's user namespace."""
    return parse_ids(Path("/proc/self/uid_map").read_text(), Path("/proc/self/gid_map").read_text())


def change_owner(path: str | Path, uid: int, gid: int) -> None:
    """Change a file's owner, as root; -1 leaves user or group unchanged. If the ID does not exist
    in this user namespace, the owner is not changed. Raises OSError.
    """
    try:
        os.chown(path, uid, gid, follow_symlinks=False)
    except OSError as error:
        if error.errno != errno.EINVAL or own_ids().is_whole:
            raise
