"""Throttles a member that is catching up, to protect other members on the same machine.

It takes messages in pieces (`Inbox.take_messages`), lets other processes preempt it (`timeslice`)
and pauses after each piece. So CPUs and disk are free for the leader and its clients two
thirds of the time.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Protocol

RESTS = 2
"""Length of a pause, as a multiple of the work before it."""
FAR_ENTRIES = 100
"""A member that lacks fewer entries does not pause."""
REST_SECONDS = 10.0
"""Limit for all pauses together. Without it, a follower could never catch up with a leader that
writes at more than a third of the follower's own speed."""
REST_SECONDS_MAX = 0.05
"""Limit for one pause, as heartbeats also have to wait."""


class Progress(Protocol):
    """The part of RaftNode that is needed here."""

    @property
    def last_index(self) -> int: ...

    @property
    def known_commit(self) -> int: ...


class CatchUp:
    """Tells whether a member is `behind`, and how long it should pause."""

    def __init__(self, node: Progress, step_back: Callable[[bool], None]) -> None:
        self._node = node
        self._step_back = step_back
        self.behind = False
        self._rest_left = 0.0

    def check(self) -> None:
        """Update `behind`, after messages from the leader."""
        missing = self._node.known_commit - self._node.last_index
        if (missing > 0) != self.behind:
            self.behind = missing > 0
            self._rest_left = REST_SECONDS if missing >= FAR_ENTRIES else 0.0
            self._step_back(self.behind)

    def rest(self, worked: float) -> float:
        """How long to pause after `worked` seconds of work."""
        seconds = min(RESTS * worked, REST_SECONDS_MAX, self._rest_left)
        self._rest_left -= seconds
        return seconds
