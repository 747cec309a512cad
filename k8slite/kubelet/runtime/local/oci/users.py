"""The user of a container, looked up in the image's passwd and group files."""

from __future__ import annotations

import os
import stat
from pathlib import Path
from typing import Final

from k8slite.api.values.numbers import is_count
from k8slite.kubelet.images.tree import root_of
from k8slite.kubelet.runtime.interface import ConfigFailure, Identity, Security

FILE_BYTES_MAX: Final = 16 * 1024 * 1024


def read_in_layers(layers: tuple[Path, ...], name: str) -> list[list[str]]:
    """Return the colon-separated lines of a file of the image; empty if there is none.

    Raises OSError.
    """
    entry = root_of(layers).find(name) if layers else None
    if entry is None or not stat.S_ISREG(entry.info.st_mode):
        return []
    with open(entry.paths[0], "rb") as file:
        lines = [os.fsdecode(line.strip()) for line in file.read(FILE_BYTES_MAX).split(b"\n")]
    return [line.split(":") for line in lines if line and line[0] != "#"]


class RootRefused(ConfigFailure):
    """Raised when `runAsNonRoot` is violated. The caller adds the container's name."""


def refuse_root(security: Security, user: str) -> None:
    """Enforce `runAsNonRoot`. Raises RootRefused if the user is, or might be, root.

    `user` is the name or UID from the pod or the image.
    """
    if not security.run_as_non_root:
        return
    if security.user == 0:
        raise RootRefused("container's runAsUser breaks non-root policy")
    if not user.lstrip("0"):
        raise RootRefused("container has runAsNonRoot and image will run as root")
    if not is_count(user):
        raise RootRefused(
            f"container has runAsNonRoot and image has non-numeric user ({user}), "
            "cannot verify user is non-root"
        )


def identity_of(security: Security, image_user: str, layers: tuple[Path, ...]) -> Identity:
    """Return the user, group and supplementary groups.

    Raises ConfigFailure for an unknown user, OSError.

    Of the image's `USER name:group`, only the user counts, as that is all that a kubelet learns
    from containerd. The group is the user's in /etc/passwd, or else 0.
    """
    user = image_user.partition(":")[0] if security.user is None else str(security.user)
    refuse_root(security, user)
    passwd = [row for row in read_in_layers(layers, "etc/passwd") if _has_id(row)]
    if is_count(user or "0"):
        uid = int(user or "0")
        row = next((row for row in passwd if int(row[2]) == uid), None)
    elif row := next((row for row in passwd if row[0] == user), None):
        uid = int(row[2])
    else:
        raise ConfigFailure(f"unable to find user {user}: no matching entries in passwd file")
    gid = int(row[3]) if row is not None and is_count(row[3]) else 0
    member_of = [] if row is None or security.strict_groups else _groups_of(row[0], layers)
    groups = tuple(dict.fromkeys((*member_of, *security.supplemental_groups)))
    return Identity(uid, gid if security.group is None else security.group, groups)


def _groups_of(user: str, layers: tuple[Path, ...]) -> list[int]:
    """Return the groups that list the user.

    One with the user's name is taken for the primary group.
    """
    rows = [row for row in read_in_layers(layers, "etc/group") if _has_id(row)]
    return [int(row[2]) for row in rows if row[0] != user and user in row[3].split(",")]


def _has_id(row: list[str]) -> bool:
    return len(row) >= 4 and is_count(row[2])
