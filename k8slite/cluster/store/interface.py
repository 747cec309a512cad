"""What the procedures for membership changes and recovery need from a store.

raftkv implements it in `raftkv_data.py` and in its client, and the real etcd in `upstream/`.
`Distribution` chooses between them. Members are identified by the IDs in `members.json`.
"""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple, Protocol

from raftkv.recovery import Comparison, MemberData


class StoreAdmin(Protocol):
    """Changes the members of a running store. New members add themselves. Raises KvError."""

    async def move_leader(self, member_id: int, /) -> None: ...
    async def member_remove(self, member_id: int, /) -> None: ...


class Revisions(NamedTuple):
    """The last revision that a recovery has kept, and the one from which the store continues."""

    last: int
    new: int


class StoreData(Protocol):
    """Reads and rewrites the members' data directories. Raises OSError, ValueError, KvError."""

    def inspect(self, member_id: int) -> MemberData:
        """Summarize the data of a member, which may be running."""

    def compare(self, found: Sequence[MemberData]) -> Comparison:
        """Choose the most advanced member, and decide whether a majority has its data."""

    def why_no_recovery(self) -> str:
        """Explain which program is missing for the methods below, or return ""."""

    def force_quorum(self, member_id: int) -> Revisions:
        """Make a stopped member the only voter of a new store."""

    def restore(self, snapshot: Path, directories: dict[int, Path]) -> Revisions:
        """Create the members of a new store from a snapshot, in these directories by member ID."""
