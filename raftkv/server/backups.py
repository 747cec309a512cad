"""Backups for clients: a consistent copy of the state machine, sent in pieces.

Owns: at most one backup per connection. The client requests each piece, so a slow client costs no
memory except for old versions that the store must keep. An abandoned backup expires.
Synchronous: runs in the replica's task.
"""

from __future__ import annotations

from collections.abc import Generator
from typing import Any

import attrs

from raftkv.errors import InvalidRequest, TooManyRequests
from raftkv.mvcc.machine import Machine

OPEN_SECONDS = 600.0
"""A backup ends if no piece is read for this long, since its client has probably gone."""
OPEN_MAX = 4
PIECE_BYTES = 256 * 1024


@attrs.define(eq=False)
class Backup:
    pieces: Generator[bytes, None, None]
    first: bytes
    until: float
    was_read: bool = False  # since the last `expire`


class Backups:
    def __init__(self) -> None:
        self._open: dict[int, Backup] = {}

    def open(self, session: int, machine: Machine, now: float) -> list[Any]:
        """Start a backup of the current state; returns `[revision]`. Raises TooManyRequests."""
        self.close(session)
        if len(self._open) >= OPEN_MAX:
            raise TooManyRequests(f"{OPEN_MAX} backups of this member are being made already")
        pieces = machine.snapshot_parts(sessions=False)
        self._open[session] = Backup(pieces, next(pieces), now + OPEN_SECONDS)
        return [machine.revision]

    def read(self, session: int) -> list[Any]:
        """The next piece as `[bytes]`, empty at the end. Raises InvalidRequest if none is open."""
        backup = self._open.get(session)
        if backup is None:
            raise InvalidRequest("no backup is open on this connection; it may have expired")
        gathered = [backup.first]
        size = len(backup.first)
        backup.first, backup.was_read = b"", True
        while size < PIECE_BYTES:
            piece = next(backup.pieces, None)
            if piece is None:
                break
            gathered.append(piece)
            size += len(piece)
        if not size:
            self.close(session)
        return [b"".join(gathered)]

    def close(self, session: int) -> None:
        backup = self._open.pop(session, None)
        if backup is not None:
            backup.pieces.close()

    def expire(self, now: float) -> None:
        for session, backup in list(self._open.items()):
            if backup.was_read:  # Each piece takes a round trip, so the total time has no limit.
                backup.was_read, backup.until = False, now + OPEN_SECONDS
            elif backup.until < now:
                self.close(session)
