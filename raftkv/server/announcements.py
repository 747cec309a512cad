"""Tells subscribed clients about each new leader, as soon as this member knows of it."""

from __future__ import annotations

from raftkv.outbox import Outbox
from raftkv.wire.protocol import HANDOVER_PUSH, LEADER_PUSH


class Announcements:
    """Tracks the connections that have sent `watch_leader`, and the leader to announce to them."""

    def __init__(self, election_seconds: float = 0.0) -> None:
        self._election_seconds = election_seconds
        self._subscribers: dict[Outbox, None] = {}
        self._current: tuple[int, int, str, float] | None = None

    def subscribe(self, outbox: Outbox) -> None:
        """Announce the current leader, if there is one, and all future leaders."""
        self._subscribers[outbox] = None
        self._send(outbox)

    def unsubscribe(self, outbox: Outbox) -> None:
        self._subscribers.pop(outbox, None)

    def leader_changed(self, term: int, leader: int, client_address: str) -> None:
        """Announce a new leader. A `leader` of 0 means that none is known, which is not sent."""
        self._current = (term, leader, client_address, self._election_seconds) if leader else None
        for outbox in self._subscribers:
            self._send(outbox)

    def handing_over(self) -> None:
        """Tell clients that the next election is planned, so that their watches can stay."""
        seconds = 2 * self._election_seconds  # one for the successor to catch up, and one to win
        for outbox in self._subscribers:
            if not outbox.crowded:
                outbox.add([0, 0, HANDOVER_PUSH, seconds])

    def _send(self, outbox: Outbox) -> None:
        if self._current is not None and not outbox.crowded:
            outbox.add([0, 0, LEADER_PUSH, self._current])
