"""The clock of a member, which sleeps through the ticks at which the core would do nothing.

The core says how many those are, and gets them when the member next wakes. So an idle follower
wakes only for its leader's messages. Time in which the process was stopped is not made up for: it
says nothing about the others, and must not start an election.
"""

from __future__ import annotations

import trio

from raftkv.base.alarm import Alarm
from raftkv.base.postponing import postpones
from raftkv.raft.effects import Role
from raftkv.raft.node import RaftNode
from raftkv.server.config import ServerConfig


class Clock:
    def __init__(self, config: ServerConfig, node: RaftNode, phase: float) -> None:
        """Start the clock.

        `phase`: the share of the first tick that has passed. Members that ticked at the same
        moments, as in a simulation, would often campaign together and split the vote."""
        self._config = config
        self._node = node
        self._alarm = Alarm()
        self._slept = 0
        self._timely_at = trio.current_time()
        """When the core last got a tick for which no election was postponed."""
        self._restart(trio.current_time() - phase * config.tick_seconds)

    def _restart(self, now: float) -> None:
        self._spare = 0
        self._measure()
        self._next = now + self._seconds
        self._alarm.set(self._next)

    def _measure(self) -> None:
        """Update the length of a tick and the leader's idle ticks, which depend on starvation."""
        self._seconds = self._config.next_tick_seconds(leads=self._node.role is Role.LEADER)
        self._node.set_idle_ticks(self._config.idle_ticks())

    async def wait(self) -> None:
        """Wait for the next tick that is not slept through."""
        await self._alarm.wait()
        now = trio.current_time()
        self._advance(now)
        # Every wake-up is a little late, which must not add up to a longer election timeout.
        due = self._alarm.at
        self._restart(due if 0 <= now - due < self._seconds / 2 else now)

    def _advance(self, now: float) -> None:
        if self._spare and now >= self._next:
            count = min(self._spare, 1 + int((now - self._next) / self._seconds))
            self._next += count * self._seconds
            self._spare -= count
            assert self._spare >= 0  # The core gets only the ticks at which it would do nothing.
            self._slept += count
            self._measure()

    def tick(self) -> None:
        """Give the core a tick that was not slept through."""
        if not self._node.postpone_election(self._may_postpone):
            self._timely_at = trio.current_time()
        self._node.tick()

    def _may_postpone(self) -> bool:
        longest_timeout = 2 * self._config.election_seconds
        return postpones("an election", longest_timeout + trio.current_time() - self._timely_at)

    def catch_up(self) -> bool:
        """Deliver the ticks missed while sleeping, and return whether there were any.

        Call this before the core gets anything else, since they came first.
        """
        self._advance(trio.current_time())
        slept, self._slept = self._slept, 0
        for _ in range(slept):
            self._node.tick()
        return slept > 0

    def plan(self, *, busy: bool) -> None:
        """Set the alarm, as the replica is about to wait. `busy`: it needs every tick itself."""
        spare = 0 if busy else self._node.spare_ticks()
        if spare != self._spare and trio.current_time() < self._alarm.at:
            self._spare = spare
            self._alarm.set(self._next + spare * self._seconds)
