"""Client sessions, which apply a repeated write at most once (thesis 6.3).

A client numbers its writes. The table keeps the result of each until the client reports a `floor`
above its number: the lowest number for which it still waits. A repeated write gets the kept result.
A write below the floor, or in an unknown session, is refused, as it may have been applied before.

All replicas drop the same sessions at the same entry, because only commands change the table:

- The leader proposes a `sweep` periodically. A session ends after `IDLE_SWEEPS` without a write.
- Beyond `SESSIONS_MAX` sessions or `BYTES_MAX` of results, the least recently used ones end.

These limits are part of the log's format: replicas with different ones would diverge.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Sequence
from typing import Any, Final

import msgpack

from raftkv.base.kv.results import Result
from raftkv.errors import SessionExpired

SESSIONS_MAX: Final = 4_096
BYTES_MAX: Final = 32 * 1024 * 1024
RESULT_BYTES: Final = 128
"""Counted for each result in addition to its encoding: the memory of its Python objects."""
IDLE_SWEEPS: Final = 10

_pack = msgpack.Packer().pack


class _Session:
    __slots__ = ("floor", "idle", "results")

    def __init__(self) -> None:
        self.floor = 0
        self.idle = 0  # sweeps since the last write
        self.results: dict[int, bytes] = {}  # serial number -> encoded result


class SessionTable:
    """All client sessions and their cached results, whose total bytes are in `size`."""

    __slots__ = ("_sessions", "size")

    def __init__(self) -> None:
        self._sessions: OrderedDict[int, _Session] = OrderedDict()  # least recently used first
        self.size = 0

    def __len__(self) -> int:
        return len(self._sessions)

    def open(self, session_id: int) -> bool:
        """Add a session. False: the id is in use."""
        if session_id in self._sessions:
            return False
        self._sessions[session_id] = _Session()
        self._enforce_limits()
        return True

    def is_new(self, session_id: int, serial: int) -> bool:
        """Whether this write would be applied now."""
        session = self._sessions.get(session_id)
        return session is not None and serial >= session.floor and serial not in session.results

    def recall(self, session_id: int, serial: int, floor: int) -> Result | None:
        """Return the cached result of this write if it has already been applied.

        Otherwise the caller must apply it and call `record`. Results below `floor` are discarded.
        Raises SessionExpired.
        """
        session = self._sessions.get(session_id)
        if session is None or serial < session.floor:
            raise SessionExpired
        self._sessions.move_to_end(session_id)
        session.idle = 0
        results = session.results
        if floor > session.floor:
            # The cheaper of two ways, so that a leap of the floor takes no longer than a step.
            near = floor - session.floor <= len(results)
            for each in range(session.floor, floor) if near else list(results):
                if each < floor and each in results:
                    self.size -= len(results.pop(each)) + RESULT_BYTES
            session.floor = floor
        if serial not in results:
            return None
        result: Result = msgpack.unpackb(results[serial])
        return result

    def record(self, session_id: int, serial: int, result: Result) -> None:
        packed = self._sessions[session_id].results[serial] = _pack(result)
        self.size += len(packed) + RESULT_BYTES
        if self.size > BYTES_MAX:
            self._enforce_limits()

    def record_puts(self, session_id: int, serials: range, floor: int, revision: int) -> bool:
        """Record new puts that make the revisions from `revision` on, as `recall` and `record` do.

        Returns False, and does nothing, if any of them is not new or could end a session.
        """
        session = self._sessions.get(session_id)
        if session is None or serials.start < session.floor:
            return False
        packed = [_pack((each, None)) for each in range(revision, revision + len(serials))]
        size = sum(map(len, packed)) + RESULT_BYTES * len(packed)
        if self.size + size > BYTES_MAX or not session.results.keys().isdisjoint(serials):
            return False
        self.recall(session_id, serials.start, floor)
        session.results.update(zip(serials, packed, strict=True))
        self.size += size
        return True

    def sweep(self) -> None:
        """Age all sessions, and end those that have been idle for too long."""
        for session_id, session in list(self._sessions.items()):
            session.idle += 1
            if session.idle > IDLE_SWEEPS:
                self._end(session_id)

    def _enforce_limits(self) -> None:
        while self.size > BYTES_MAX or len(self._sessions) > SESSIONS_MAX:
            self._end(next(iter(self._sessions)))

    def _end(self, session_id: int) -> None:
        self.size -= _size_of(self._sessions.pop(session_id))

    # --- as part of a snapshot ------------------------------------------------------------------

    def dump(self) -> list[Any]:
        return [
            [session_id, session.floor, session.idle, list(session.results.items())]
            for session_id, session in self._sessions.items()
        ]

    @classmethod
    def load(cls, dumped: Sequence[Any]) -> SessionTable:
        table = cls()
        for session_id, floor, idle, results in dumped:
            session = table._sessions[session_id] = _Session()
            session.floor, session.idle, session.results = floor, idle, dict(results)
            table.size += _size_of(session)
        return table


def _size_of(session: _Session) -> int:
    return sum(len(packed) + RESULT_BYTES for packed in session.results.values())
