"""The ids of the store's members, kept in `members.json`.

A member's name, ports and directory follow from its number: `raftkv-2`. Its id does not, because
the store never accepts an id again once its member was removed or has lost its data. So the first
`raftkv-2` has the id 2, and its replacements have 12, 22 and so on.

Only the holder of the cluster's lock writes the file: the supervisor, or a command while the
cluster is stopped.
"""

from __future__ import annotations

import contextlib
import json
import shutil
from collections.abc import Iterable
from pathlib import Path
from typing import Final

import attrs

from k8slite.cluster.settings.spec import ClusterSpec
from k8slite.cluster.state.layout import Layout
from raftkv.base.atomic_files import write_file

ID_STEP: Final = 10
"""What a replacement adds to a member's id. It exceeds the highest number of a member."""


def number_of(member_id: int) -> int:
    """The number in the name of the member with this id."""
    return member_id % ID_STEP


def _ids(given: Iterable[int]) -> tuple[int, ...]:
    return tuple(int(each) for each in given)


@attrs.frozen(kw_only=True)
class Members:
    """The contents of the file."""

    founders: tuple[int, ...] = attrs.field(converter=_ids)
    """The ids of the first voters. Raft's log records only the changes since."""
    ids: tuple[int, ...] = attrs.field(converter=_ids)
    """The latest id of member 1, 2, ..., also of those that were scaled away."""
    started: tuple[int, ...] = attrs.field(converter=_ids, default=())
    """The ids that have had a log. Without one they have lost their data, and must not start."""
    forcing: bool = False
    """A new quorum is being forced. No member may start until that is complete."""

    def id_of(self, number: int) -> int:
        return self.ids[number - 1]

    def renewed(self, number: int) -> Members:
        """Return a copy that gives this member a fresh ID. `number` may be a new one."""
        if number > len(self.ids):
            return attrs.evolve(self, ids=(*self.ids, *range(len(self.ids) + 1, number + 1)))
        ids = (*self.ids[: number - 1], self.id_of(number) + ID_STEP, *self.ids[number:])
        return attrs.evolve(self, ids=ids, started=[id_ for id_ in self.started if id_ in ids])


def directory_of(layout: Layout, number: int) -> Path:
    return layout.data(f"raftkv-{number}")


def load(layout: Layout, spec: ClusterSpec) -> Members:
    """Read the file. Raises OSError, or ValueError with a message for the user.

    A cluster without the file is new, was just restored, or has format 1.
    """
    numbers = spec.member_numbers
    last = max(numbers, default=0)
    try:
        members = Members(**json.loads(layout.members.read_bytes()))
    except FileNotFoundError:
        used = any(any(directory_of(layout, number).glob("*.wal")) for number in numbers)
        return Members(founders=numbers, ids=range(1, last + 1), started=numbers if used else ())
    except (ValueError, TypeError) as error:
        raise ValueError(_damaged(layout, str(error))) from error
    if len(members.ids) < last:
        raise ValueError(_damaged(layout, f"it has {len(members.ids)} ids"))
    return members


def _damaged(layout: Layout, why: str) -> str:
    return f"{layout.members} is damaged ({why}): put the file back, or restore a backup"


def save(layout: Layout, members: Members) -> None:
    """Write `members.json` atomically. Raises OSError."""
    write_file(layout.members, json.dumps(attrs.asdict(members)).encode() + b"\n", 0o600)


def record_start(layout: Layout, spec: ClusterSpec, number: int) -> None:
    """Record that a member has a log. Raises OSError, ValueError."""
    members = load(layout, spec)
    if members.id_of(number) not in members.started:
        save(layout, attrs.evolve(members, started=(*members.started, members.id_of(number))))


def set_aside(layout: Layout, number: int) -> None:
    """Rename the directory of a member that does not run to `raftkv-N.old`. Raises OSError."""
    directory = directory_of(layout, number)
    if directory.exists() or directory.is_symlink():
        old = directory.with_suffix(".old")
        if old.is_dir() and not old.is_symlink():
            shutil.rmtree(old)
        with contextlib.suppress(FileNotFoundError):
            old.unlink()
        directory.rename(old)


def renew(layout: Layout, members: Members, numbers: Iterable[int]) -> None:
    """Reset these stopped or paused members to new IDs and empty data directories. Raises OSError.

    The last directory of each is kept as `raftkv-N.old`. If this is interrupted, the members count
    as having lost their data.
    """
    for number in numbers:
        set_aside(layout, number)
        members = members.renewed(number)
    save(layout, members)
