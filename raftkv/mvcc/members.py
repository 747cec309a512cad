"""The replicated member table: names and addresses, and the ids of removed members.

Raft itself knows only ids. A membership change carries a `member_add` or `member_remove` command as
its context, which every replica applies when the change commits. The leader publishes what members
announce about themselves (`member_info`). So a member that joins, or returns after a long time,
finds the others in its own state.

Removed ids stay in the table and are never reused: a machine that has lost the votes and entries of
an id could violate what a majority relies on. For the same reason, the first incarnation published
for an id remains valid forever.

`lineage` distinguishes a cluster from those that continue it after a restore or a forced quorum. It
is 0 for a new cluster. Its bits above the lowest 32 count these events: the generation.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Any, NamedTuple

from raftkv.base.identity import generation_of
from raftkv.errors import MemberExists, MemberNotFound


def next_lineage(lineage: int, tag: int) -> int:
    """Derive the successor of a lineage. The 32-bit `tag` distinguishes rival successors."""
    return (generation_of(lineage) + 1) << 32 | tag


class MemberInfo(NamedTuple):
    """A row of the member table. Addresses are HOST:PORT, empty if unknown. incarnation 0: unknown.

    promote: a learner that becomes a voter automatically once it has caught up.
    """

    id: int
    name: str
    peer_address: str
    client_address: str = ""
    incarnation: int = 0
    promote: bool = False


class MemberTable:
    __slots__ = ("_infos", "_removed", "changes", "lineage", "superseded", "version")

    def __init__(self, lineage: int = 0) -> None:
        self._infos: dict[int, MemberInfo] = {}
        self._removed: dict[int, None] = {}
        self.lineage = lineage
        self.version = 1
        """The version of the store, which every member must know. It never falls."""
        self.superseded: dict[int, str] = {}
        """The members that have ever moved, each with its former peer address for as long as it
        announces that, and afterwards with an empty one."""
        self.changes = 0
        """Number of changes to this object, to detect changes cheaply. Not part of the state."""

    def __iter__(self) -> Iterator[MemberInfo]:
        """The members, ordered by id."""
        return iter([self._infos[id_] for id_ in sorted(self._infos)])

    def get(self, member: int) -> MemberInfo | None:
        return self._infos.get(member)

    def is_removed(self, member: int) -> bool:
        return member in self._removed

    def add(self, member: int, name: str, peer_address: str, promote: bool) -> None:
        """Add a member. Raises MemberExists, even for the ID of a removed member."""
        self.check_new(member, name, peer_address)
        self._set(MemberInfo(member, name, peer_address, promote=promote))

    def check_new(self, member: int, name: str, peer_address: str) -> None:
        """Raise MemberExists if `add` would."""
        if member in self._removed:
            raise MemberExists(
                f"{MemberExists.text}: id {member} was removed before, and ids are not used "
                "again; choose a name that ends with another number"
            )
        for info in self._infos.values():
            if member == info.id or (name and name == info.name):
                raise MemberExists(f"{MemberExists.text}: {info.name or '-'} has id {info.id}")
            if peer_address == info.peer_address:
                raise MemberExists(
                    f"{MemberExists.text}: {peer_address} is the address of {info.name or info.id}"
                )

    def update(self, told: MemberInfo) -> None:
        """Record what a member announces about itself. Ignored for a removed member."""
        if told.id in self._removed:
            return
        known = self._infos.get(told.id)
        if known is not None:
            has_moved = known.incarnation and known.peer_address != told.peer_address
            if told != self.with_move(told):
                told = self.with_move(told)
            elif self.version > 1 and (has_moved or told.id in self.superseded):
                self.superseded[told.id] = ""
            incarnation = known.incarnation or told.incarnation
            told = told._replace(incarnation=incarnation, promote=known.promote)
        if told != known:
            self._set(told)

    def with_move(self, told: MemberInfo) -> MemberInfo:
        """An announcement, with the new peer address in place of one that was superseded."""
        if self.superseded.get(told.id) == told.peer_address:
            return told._replace(peer_address=self._infos[told.id].peer_address)
        return told

    def move(self, member: int, peer_address: str) -> None:
        """Change a member's peer address. Raises MemberNotFound, MemberExists."""
        known = self._infos.get(member)
        if known is None:
            raise MemberNotFound
        for info in self:
            if info.id != member and info.peer_address == peer_address:
                raise MemberExists(f"{peer_address} is the address of {info.name or info.id}")
        former = self.superseded.get(member) or known.peer_address
        self.superseded[member] = "" if former == peer_address else former
        self._set(known._replace(peer_address=peer_address))

    def raise_version(self, version: int) -> None:
        self.version = max(self.version, version)
        self.changes += 1

    def remove(self, member: int) -> None:
        """Remove a member and reserve its id. Raises MemberNotFound if it was removed before."""
        if member in self._removed:
            raise MemberNotFound
        self._infos.pop(member, None)
        self.superseded.pop(member, None)
        self._removed[member] = None
        self.changes += 1

    def _set(self, info: MemberInfo) -> None:
        self._infos[info.id] = info
        self.changes += 1

    # --- as part of a snapshot ------------------------------------------------------------------

    def dump(self) -> list[Any]:
        return [self.lineage, sorted(self._removed), list(self)]

    @classmethod
    def load(cls, dumped: Sequence[Any]) -> MemberTable:
        lineage, removed, infos = dumped
        table = cls(lineage)
        table._removed = dict.fromkeys(removed)
        table._infos = {info[0]: MemberInfo(*info) for info in infos}
        return table
