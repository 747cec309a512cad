"""Makes the unary gRPC calls of an `http` load.

Each kept connection stands for one client's channel, and behaves as grpcio's does. Calls share it
until the server sends GOAWAY, and the open calls then finish on it. A call that the server declares
unprocessed is sent once more, on a new connection. See also `_has_crossed_goaway`.

Unlike grpcio by default, the load abandons a connection on which a call has timed out, as
keepalives would. Otherwise every service would fail after a node loss, for a client's mistake.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final, NamedTuple

import attrs
import trio

from k8slite.kubelet.probes.grpc_health import CHECK, SERVING, STATUSES
from k8slite.lab.base.delivery import Delivery
from k8slite.lab.journal import Readiness, Record
from k8slite.lab.journal.replies import Failure, Reply
from k8slite.lab.journal.secrets.foreign import redacted
from k8slite.lab.journal.service_records import LOST
from k8slite.lab.workloads.connection_pool import POOL_SIZE
from k8slite.lab.workloads.dialing import Dialer
from k8slite.lab.workloads.grpc_requests import Encoded, encode_body
from k8slite.lab.workloads.workload import Failed
from raftkv.base.grpc.channel import ANSWER_BYTES_MAX
from raftkv.base.grpc.connection import Connection
from raftkv.base.grpc.protocol import Lost, Method, NotSent, decode
from raftkv.base.grpc.status import GrpcError, Status

MESSAGE_LENGTH_MAX: Final = 100
CROSSING_SECONDS: Final = 0.3


class _Channel(NamedTuple):
    connection: Connection
    pod: str | None


@attrs.define(kw_only=True)
class GrpcCaller:
    """Sends one call again and again. It listens to the journal for terminating pods."""

    dialer: Dialer
    nursery: trio.Nursery
    path: str
    body: str
    headers: dict[str, str]
    """The metadata, `host` and `user-agent`, by their names in lower case."""
    mode: str
    reuses: Iterator[bool]
    _request: bytes | None = None
    _channels: list[_Channel] = attrs.Factory(list)
    """The kept connections, the least recently used first."""
    _terminating: set[str] = attrs.Factory(set)

    def saw_record(self, record: Record) -> None:
        if type(record) is Readiness and record.reason == "Terminating":
            self._terminating.add(record.name)
        elif type(record) is Readiness:
            self._terminating.discard(record.name)

    async def send(self, delivery: Delivery) -> Reply:
        """Make the call. Raises Failed, NotSent, and Invalid if the body does not fit it."""
        try:
            if self._request is None:
                self._request = await encode_body(
                    self.path, self.body, lambda path, data: self._call(path, data, delivery)
                )
            response = await self._call(self.path, self._request, delivery)
            if self.path == CHECK.path:
                self._check_health(decode(CHECK.answer, response).status, delivery.pod)
        except (Lost, NotSent) as error:
            is_safe = isinstance(error, NotSent) or self.path == CHECK.path
            raise Failed(LOST, certain=is_safe, reply=Reply(Failure.LOST)) from None
        except GrpcError as error:
            raise _failed(error.status, redacted(error.message)) from None
        return Reply(grpc_status=Status.OK.value)

    def _check_health(self, status: int, pod: str | None) -> None:
        # A graceful server reports NOT_SERVING while it still completes its other calls.
        is_leaving = pod in self._terminating if pod else bool(self._terminating)
        if status != SERVING and not is_leaving:
            raise _failed(Status.UNAVAILABLE, f"its health is {STATUSES.get(status, status)}")

    async def _call(self, path: str, request: bytes, delivery: Delivery) -> bytes:
        channel = self._reuse(delivery) or await self._open(delivery)
        sent = trio.current_time()
        try:
            return await self._call_on(channel, path, request)
        except NotSent:
            pass
        except GrpcError as error:
            if not (delivery.reused and await _has_crossed_goaway(channel.connection, error, sent)):
                raise
        return await self._call_on(await self._open(delivery), path, request)

    def _reuse(self, delivery: Delivery) -> _Channel | None:
        """Choose a kept connection. Terminating pods come first, to have a call open at SIGTERM."""
        self._channels = [kept for kept in self._channels if not kept.connection.retired]
        least = POOL_SIZE if self.mode == "reused" else 1
        if not next(self.reuses) or len(self._channels) < least:
            return None
        channel = min(self._channels, key=lambda kept: kept.pod not in self._terminating)
        self._channels.remove(channel)
        self._channels.append(channel)
        delivery.pod = channel.pod
        delivery.reused = True
        return channel

    async def _open(self, delivery: Delivery) -> _Channel:
        connection = Connection(
            await self.dialer.dial(delivery),
            authority=self.headers["host"],
            user_agent=self.headers["user-agent"],
            answer_bytes_max=ANSWER_BYTES_MAX,
        )
        self.nursery.start_soon(connection.run)
        channel = _Channel(connection, delivery.pod)
        limit = 1 if channel.pod and self.mode == "mixed" else POOL_SIZE
        if self.mode != "new" and sum(kept.pod == channel.pod for kept in self._channels) < limit:
            self._channels.append(channel)
        return channel

    async def _call_on(self, channel: _Channel, path: str, request: bytes) -> bytes:
        metadata = [pair for pair in self.headers.items() if pair[0] not in ("host", "user-agent")]
        try:
            async with channel.connection.call(Method(path, Encoded), metadata) as call:
                await call.send(Encoded(request), last=True)
                responses: list[bytes] = [response async for response in call]
        except trio.Cancelled:
            channel.connection.retire()
            raise
        finally:
            if channel not in self._channels:
                channel.connection.retire()
        if len(responses) != 1:
            raise GrpcError(Status.UNIMPLEMENTED, f"a unary call got {len(responses)} responses")
        return responses[0]


async def _has_crossed_goaway(connection: Connection, error: GrpcError, sent: float) -> bool:
    """Whether a call was cancelled at once by a server that was sending GOAWAY.

    Even in a graceful stop, grpcio's server cancels the calls that are still on their way to a
    handler. No shutdown code can prevent that, so counting them would fail servers at random.
    """
    deadline = sent + CROSSING_SECONDS
    if error.status is not Status.CANCELLED or trio.current_time() > deadline:
        return False
    if not connection.retired:
        await trio.sleep_until(deadline)
    return connection.retired


def _failed(status: Status, message: str) -> Failed:
    text = f"gRPC status {status.name}"
    if detail := " ".join(message.split())[:MESSAGE_LENGTH_MAX]:
        text += f" ({detail})"
    return Failed(text, certain=True, reply=Reply(Failure.STATUS, grpc_status=status.value))
