"""Chooses a member of an etcd cluster for each request, and interprets its errors.

Requests go to the leader. Any member would accept them, but a follower that forwards a request to a
dead leader reports this only after seven seconds.

Requests that certainly had no effect are retried until the caller cancels. Writes that may have
been applied are never retried; they raise UnknownOutcome.
"""

from __future__ import annotations

import logging
import random
import re
import ssl
from collections.abc import AsyncIterator, Sequence
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from typing import Any, Final

import trio

from k8slite.apiserver.store.etcd.messages import STATUS
from raftkv import errors
from raftkv.base.grpc.channel import Channel, open_channel, tcp
from raftkv.base.grpc.etcd_messages import MESSAGES
from raftkv.base.grpc.protocol import Method, NotSent
from raftkv.base.grpc.status import GrpcError, Status
from raftkv.base.host import Address, Net
from raftkv.base.nursery import open_background
from raftkv.errors import KvError, NotApplied, Unavailable, UnknownOutcome

log = logging.getLogger(__name__)

LEADER: Final = (("hasleader", "true"),)
"""Metadata that makes a member without a leader answer with an error instead of blocking."""
READ_SECONDS: Final = 3.0
"""Timeout of the first attempt of a read; doubled for each further one."""
WRITE_SECONDS: Final = 10.0
"""Longer than etcd's own timeout of seven seconds."""
KEEPALIVE_SECONDS: Final = 6.0
"""etcd closes connections with keepalives more often than every five seconds."""
LOOK_SECONDS: Final = 10.0
STATUS_SECONDS: Final = 1.0
LEADER_SECONDS: Final = 5.0
PAUSE_SECONDS: Final = 0.05
PAUSE_SECONDS_MAX: Final = 1.0
ANSWER_BYTES_MAX: Final = 2**31 - 1
"""No limit, like kube-apiserver: the size of a range is not limited in etcd."""

KNOWN: Final = {
    kind.text: kind
    for kind in (
        errors.Compacted,
        errors.Corrupt,
        errors.DuplicateKey,
        errors.EmptyKey,
        errors.FutureRevision,
        errors.NoLeader,
        errors.NoSpace,
        errors.ProposalDropped,
        errors.RequestTooLarge,
        errors.TooManyOps,
        errors.TooManyRequests,
    )
}
PASSING: Final = frozenset(
    {
        Status.ABORTED,
        Status.CANCELLED,
        Status.DEADLINE_EXCEEDED,
        Status.INTERNAL,
        Status.UNAVAILABLE,
        Status.UNKNOWN,
    }
)
"""Errors that concern only the member. Another one may answer the request."""


def kv_error(error: GrpcError) -> KvError:
    """Translate a gRPC error from etcd into a raftkv error.

    NotApplied means that the request certainly had no effect, and Timeout that its outcome is
    unknown. Any other error is the request's result.
    """
    if isinstance(error, NotSent):
        return Unavailable(error.message)
    kind = KNOWN.get(error.message)
    if kind is not None:
        return kind()
    if error.status in PASSING:
        return errors.Timeout(error.message)
    return KvError(error.message)


class Backoff:
    """Delays between attempts: a pause after each round of all members."""

    def __init__(self, members: int) -> None:
        self._members = members
        self._failed = 0
        self._seconds = PAUSE_SECONDS

    async def wait(self) -> None:
        self._failed += 1
        if self._failed % self._members:
            await trio.lowlevel.checkpoint()
            return
        await trio.sleep(self._seconds)
        self._seconds = min(2 * self._seconds, PAUSE_SECONDS_MAX)


class Endpoints:
    """Routes requests to the members of an etcd cluster. Created by `open_endpoints`."""

    def __init__(self, channels: Sequence[tuple[Address, Channel]], first: int) -> None:
        self._channels = tuple(channels)
        self._index = first
        self.problems: dict[Address, str] = {}
        """The last problem with each member."""
        self._left = trio.Event()
        self._led = trio.Event()
        if len(channels) == 1:
            self._led.set()  # there is only one

    @property
    def channel(self) -> Channel:
        """The channel to the current member."""
        return self._channels[self._index][1]

    @property
    def address(self) -> Address:
        """The address of the current member."""
        return self._channels[self._index][0]

    def leave(self, channel: Channel, problem: str, *, silent: bool = False) -> None:
        """Switch to the next member, unless another task has already done so."""
        address, current = self._channels[self._index]
        if channel is current:
            self.problems[address] = problem
            log.info("switching from the etcd member at %s to the next: %s", address, problem)
            self._index = (self._index + 1) % len(self._channels)
            channel.renew(silent=silent)
            self._left.set()
            if len(self._channels) > 1:
                self._led = trio.Event()

    async def _wait_leader(self) -> None:
        """Wait until the leader is known, for a limited time."""
        if not self._led.is_set():
            with trio.move_on_after(LEADER_SECONDS):
                await self._led.wait()

    async def follow_leader(self) -> None:
        """Find the leader periodically, and after each switch. Runs until cancelled."""
        while True:
            self._left = trio.Event()
            first = self._index
            for step in range(len(self._channels)):
                index = (first + step) % len(self._channels)
                if await self._leads(self._channels[index][1]):
                    self._index = index
                    self._led.set()
                    break
            if not self._led.is_set():
                await trio.sleep(PAUSE_SECONDS)
                continue
            with trio.move_on_after(LOOK_SECONDS):
                await self._left.wait()

    async def _leads(self, channel: Channel) -> bool:
        with trio.move_on_after(STATUS_SECONDS), suppress(GrpcError):
            status = await channel.unary(STATUS, MESSAGES["StatusRequest"]())
            return bool(status.leader == status.header.member_id)
        return False

    async def alarms(self) -> list[str]:
        """List the active alarms, such as NOSPACE. A member that does not answer reports none."""
        with trio.move_on_after(STATUS_SECONDS), suppress(GrpcError):
            status = await self.channel.unary(STATUS, MESSAGES["StatusRequest"]())
            return sorted(set(re.findall(r"alarm:(\w+)", " ".join(status.errors))))
        return []

    async def read(self, method: Method, request: Any) -> Any:
        """Send a read until a member answers. Raises KvError."""
        patience = self.patience()
        seconds = READ_SECONDS
        while True:
            await self._wait_leader()
            channel = self.channel
            try:
                with trio.fail_after(seconds):
                    return await channel.unary(method, request, LEADER)
            except trio.TooSlowError:
                self.leave(channel, f"no answer within {seconds:g} s", silent=True)
                seconds *= 2
            except GrpcError as error:
                found = kv_error(error)
                if not isinstance(found, (NotApplied, errors.Timeout)):
                    raise found from None
                self.leave(channel, str(found))
            await patience.wait()

    async def write(self, method: Method, request: Any) -> Any:
        """Send a write. Raises KvError; UnknownOutcome if it may have been applied."""
        patience = self.patience()
        while True:
            await self._wait_leader()
            channel = self.channel
            try:
                with trio.fail_after(WRITE_SECONDS):
                    return await channel.unary(method, request, LEADER)
            except trio.TooSlowError:
                self.leave(channel, f"no answer within {WRITE_SECONDS:g} s", silent=True)
                raise UnknownOutcome from None
            except GrpcError as error:
                found = kv_error(error)
                if isinstance(found, errors.Timeout):
                    self.leave(channel, str(found))
                    raise UnknownOutcome from None
                if not isinstance(found, NotApplied):
                    raise found from None
                self.leave(channel, str(found))
            await patience.wait()

    def patience(self) -> Backoff:
        """Return the delays for one request, or for opening a watch."""
        return Backoff(len(self._channels))


@asynccontextmanager
async def open_endpoints(
    addresses: Sequence[Address], net: Net, tls: ssl.SSLContext | None, rng: random.Random
) -> AsyncIterator[Endpoints]:
    """Open channels to the etcd members without waiting for them to connect."""
    async with AsyncExitStack() as stack:
        channels = []
        for address in addresses:
            opened = open_channel(
                tcp(net, address, tls),
                authority=str(address),
                answer_bytes_max=ANSWER_BYTES_MAX,
                keepalive_seconds=KEEPALIVE_SECONDS,
            )
            channels.append((address, await stack.enter_async_context(opened)))
        endpoints = Endpoints(channels, rng.randrange(len(channels)))
        if len(channels) > 1:
            nursery = await stack.enter_async_context(open_background())
            nursery.start_soon(endpoints.follow_leader)
        yield endpoints
