"""Decides which writes fit into the store's quota, and keeps the NOSPACE alarm. Pure.

Only the leader checks the quota, before it proposes, because members may have different quotas.
So the alarm is the leader's own state, and is not replicated. As in etcd, the first write that does
not fit raises it, and all growth is then refused. Unlike in etcd, it also ends by itself when there
may be room again. If there is none, the next write raises it again.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final, NamedTuple

from raftkv.base.kv.commands import ONCE_WRITE, Command, Operation
from raftkv.base.kv.results import VALUE
from raftkv.mvcc.machine import Machine
from raftkv.server.entries import grows

AMPLE_BYTES: Final = 128 * 1024 * 1024
"""With this much room, writes are not measured. Raft keeps at most half of it uncommitted."""


class _Raised(NamedTuple):
    term: int
    compact_revision: int
    size: int


class SpaceAlarm:
    def __init__(self) -> None:
        self._raised: _Raised | None = None

    def disarm(self) -> None:
        self._raised = None

    def is_active(self, machine: Machine, term: int, unapplied: Iterable[Command]) -> bool:
        """Whether a write was refused in this term, and nothing was compacted or freed since."""
        raised = self._raised
        if raised is None:
            return False
        is_current = (raised.term, raised.compact_revision) == (term, machine.compact_revision)
        return is_current and _expected_size(machine, unapplied) >= raised.size

    def has_ample_room(self, machine: Machine, quota: int) -> bool:
        """Whether any write fits, so that `admit` need not measure it."""
        return self._raised is None and quota - machine.size > AMPLE_BYTES

    def admit(
        self,
        commands: Iterable[Command],
        machine: Machine,
        term: int,
        unapplied: Iterable[Command],
        quota: int,
    ) -> int | None:
        """Return the index of the first command that may not grow the store; None if all may."""
        unapplied = list(unapplied)
        if self.is_active(machine, term, unapplied):
            return 0
        self.disarm()
        size = _expected_size(machine, unapplied)
        for index, command in enumerate(commands):
            if grows(command, machine.sessions):
                growth = _growth(command, machine)
                if size + growth > quota:
                    self._raised = _Raised(term, machine.compact_revision, size)
                    return index
                size += growth
        return None


def _expected_size(machine: Machine, unapplied: Iterable[Command]) -> int:
    """The store's size once the proposed commands are applied."""
    growing = (command for command in unapplied if grows(command, machine.sessions))
    return machine.size + sum(_growth(command, machine) for command in growing)


def _growth(command: Command | Operation, machine: Machine) -> int:
    """The bytes that a command's puts add at most. Of a transaction, the larger branch counts."""
    write = command[ONCE_WRITE] if command[0] == "once" else command
    if write[0] == "txn":
        _, _, *branches = write
        return max(sum(_growth(operation, machine) for operation in branch) for branch in branches)
    if write[0] != "put":
        return 0
    _, key, value, _, _ = write
    if value is None:  # The new version repeats the current value.
        current = machine.store.index.live.get(key)
        value = current[VALUE] if current else b""
    return len(key) + len(value)
