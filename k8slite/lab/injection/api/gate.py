"""The writer of a watch, which can hold back events.

To the watch, a closed gate is a full socket: its events wait in its own bounded queue, in order.
So no fault can make a watch skip or reorder events.
"""

from __future__ import annotations

from collections.abc import Sized
from typing import Protocol

import trio

from k8slite.apiserver.http.message import Request, Writer
from k8slite.apiserver.user import User


class GatePolicy(Protocol):
    """Decides when a watch must hold back its events. It is only asked while there are faults."""

    def may_hold(self, gate: Gate) -> bool: ...

    async def hold(self, gate: Gate) -> None:
        """Wait until the watch may send events again."""
        ...


class Gate:
    """Passes the events of one watch on to its client. The watch began at revision `opened`."""

    __slots__ = (
        "_faults", "_policy", "_writer", "ending", "holding", "in_frame", "opened", "request",
        "scope", "user",
    )  # fmt: skip

    def __init__(
        self, writer: Writer, request: Request, opened: int, faults: Sized, policy: GatePolicy
    ) -> None:
        self.request = request
        self.opened = opened
        self.user: User | None = None
        """The user who watches. It is only looked up when there are faults."""
        self.scope = trio.CancelScope()
        self.ending = ""
        """How a fault has ended the watch: `close`, `expire` or `reset`."""
        self.holding = False
        self.in_frame = False
        """Whether the client has got a part of an event, so that nothing else may follow."""
        self._writer = writer
        self._faults = faults
        self._policy = policy

    def send_now(self, framed: bytes) -> bytes | None:
        if self._faults and self._policy.may_hold(self):
            return framed
        rest = self._writer.send_now(framed)
        self.in_frame = rest is not None
        return rest

    async def send(self, framed: bytes) -> None:
        if self._faults and not self.in_frame:
            self.holding = True
            await self._policy.hold(self)
            await trio.lowlevel.checkpoint_if_cancelled()
            self.holding = False
        await self.send_anyway(framed)

    async def send_anyway(self, framed: bytes) -> None:
        self.in_frame = True
        await self._writer.send(framed)
        self.in_frame = False

    def end(self, how: str) -> None:
        self.ending = self.ending or how
        self.scope.cancel()
