"""The client side of an HTTP/2 connection with concurrent gRPC calls.

Owns a reading task and a writing task. If the caller of a call is cancelled, the stream is reset,
so that the server stops too. The deadline of the caller's cancel scopes is sent to the server.

Bounds: for each call at most `CALL_WINDOW` bytes of unread responses, or one message if it is
larger. Sending waits for the server's flow control window, and for the socket.
"""

from __future__ import annotations

import logging
import ssl
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from math import inf
from typing import Any, Final

import trio
from h2.config import H2Configuration
from h2.connection import ConnectionInputs, H2Connection, H2ConnectionStateMachine
from h2.errors import ErrorCodes
from h2.events import (
    ConnectionTerminated,
    DataReceived,
    Event,
    RemoteSettingsChanged,
    ResponseReceived,
    StreamEnded,
    StreamReset,
    TrailersReceived,
    WindowUpdated,
)
from h2.exceptions import H2Error, NoAvailableStreamIDError, ProtocolError
from h2.settings import SettingCodes, Settings
from hpack import NeverIndexedHeaderTuple

from raftkv.base.grpc.call import Call
from raftkv.base.grpc.protocol import (
    Lost,
    Metadata,
    Method,
    NotSent,
    metadata_headers,
    timeout_header,
)
from raftkv.base.grpc.status import GrpcError, Status
from raftkv.base.tls import TlsStream

log = logging.getLogger(__name__)
logging.getLogger("hpack").setLevel(logging.INFO)  # otherwise it logs each header

GONE: Final = (trio.BrokenResourceError, trio.ClosedResourceError, ssl.SSLError, OSError)
CHUNK_BYTES: Final = 256 * 1024
CALL_WINDOW: Final = 4 * 1024 * 1024
CONNECTION_WINDOW: Final = 256 * 1024 * 1024
UNSENT_BYTES_MAX: Final = 1024 * 1024
PING_SECONDS: Final = 4.0
SETTINGS: Final = {
    SettingCodes.ENABLE_PUSH: 0,
    SettingCodes.INITIAL_WINDOW_SIZE: CALL_WINDOW,
    SettingCodes.MAX_HEADER_LIST_SIZE: 64 * 1024,
}
FIELDS: Final = [(b"content-type", b"application/grpc"), (b"te", b"trailers")]
RESETS: Final = {
    ErrorCodes.CANCEL: Status.CANCELLED,
    ErrorCodes.ENHANCE_YOUR_CALM: Status.RESOURCE_EXHAUSTED,
    ErrorCodes.INADEQUATE_SECURITY: Status.PERMISSION_DENIED,
}


class _Machine(H2ConnectionStateMachine):
    """h2's state machine, but ignoring GOAWAY: h2 would end calls that servers still complete."""

    def process_input(self, input_: ConnectionInputs) -> list[Event]:
        if input_ is ConnectionInputs.RECV_GOAWAY:
            return []
        return super().process_input(input_)


class Connection:
    """One HTTP/2 connection of a client. It accepts calls during `run`, until it is `retired`."""

    def __init__(
        self, stream: trio.abc.Stream, *, authority: str, user_agent: str, answer_bytes_max: int
    ) -> None:
        self.retired = False
        """New calls must use another connection."""
        self._stream = stream
        self._answer_bytes_max = answer_bytes_max
        scheme = b"https" if isinstance(stream, trio.SSLStream | TlsStream) else b"http"
        self._head = [(b":method", b"POST"), (b":scheme", scheme)]
        self._head.append((b":authority", authority.encode()))
        self._fields = [*FIELDS, (b"user-agent", user_agent.encode())]
        self._h2 = H2Connection(
            H2Configuration(  # no validation: few headers are used
                client_side=True,
                header_encoding=None,
                validate_inbound_headers=False,
                normalize_outbound_headers=False,
                validate_outbound_headers=False,
            )
        )
        self._h2.state_machine = _Machine()
        self._h2.local_settings = Settings(client=True, initial_values=SETTINGS)
        self._h2.initiate_connection()
        self._h2.increment_flow_control_window(CONNECTION_WINDOW)
        self._calls: dict[int, Call] = {}
        self._unsent = bytearray()
        self._news = trio.Event()
        self._room = trio.lowlevel.ParkingLot()
        self._scope = trio.CancelScope()
        self._heard_at = trio.current_time()
        self._doubted = trio.Event()

    async def run(self, keepalive_seconds: float = inf) -> None:
        """Run until the connection is lost, or is retired and has no more calls.

        During calls, a server that is silent for `keepalive_seconds` is pinged.
        """
        reason = "the connection was closed"
        try:
            with self._scope:
                async with trio.open_nursery() as nursery:
                    nursery.start_soon(self._write)
                    if keepalive_seconds < inf:
                        nursery.start_soon(self._guard, keepalive_seconds)
                    reason = await self._read()
                    nursery.cancel_scope.cancel()
        finally:
            self.retired = True
            for call in self._calls.values():
                call.finish(Lost(Status.UNAVAILABLE, reason))
            self._room.unpark_all()
            await trio.aclose_forcefully(self._stream)

    def doubt(self) -> None:
        """Ping the server now, if keepalives are enabled."""
        self._doubted.set()

    def retire(self) -> None:
        """Accept no new calls; close the connection when the running ones have ended."""
        self.retired = True
        self._room.unpark_all()
        if not self._calls:
            self._scope.cancel()

    # --- calls ----------------------------------------------------------------------------------

    @asynccontextmanager
    async def call(self, method: Method, metadata: Metadata = ()) -> AsyncIterator[Call]:
        """Start a call; leaving the block early cancels it. Raises NotSent."""
        call = await self._begin(method, metadata)
        try:
            yield call
        finally:
            self._leave(call)

    async def _begin(self, method: Method, metadata: Metadata) -> Call:
        await trio.lowlevel.checkpoint_if_cancelled()  # a cancelled scope has no deadline
        h2 = self._h2
        while not self.retired and len(self._calls) >= h2.remote_settings.max_concurrent_streams:
            await self._room.park()
        if self.retired:
            raise NotSent(Status.UNAVAILABLE, "the connection is closing")
        headers = [*self._head, (b":path", method.path.encode()), *self._fields]
        deadline = trio.current_effective_deadline()
        if deadline < inf:
            seconds = deadline - trio.current_time()
            # Never indexed in the compression table, as its value is different each time.
            headers.append(NeverIndexedHeaderTuple(b"grpc-timeout", timeout_header(seconds)))
        try:
            stream_id = h2.get_next_available_stream_id()
            h2.send_headers(stream_id, headers + metadata_headers(metadata))
        except NoAvailableStreamIDError:
            self.retire()
            raise NotSent(Status.UNAVAILABLE, "the connection is used up") from None
        call = Call(self, stream_id, method, deadline, self._answer_bytes_max)
        self._calls[stream_id] = call
        self._news.set()
        return call

    def _leave(self, call: Call) -> None:
        if self._calls.pop(call.id, None) is None:
            return
        self.acknowledge(call.id, call.held)
        if not (call.ended and call.requests_ended):
            with suppress(H2Error):  # the stream has already ended
                self._h2.reset_stream(call.id, ErrorCodes.CANCEL)
            self._news.set()
        self._room.unpark_all()
        if self.retired and not self._calls:
            self._scope.cancel()

    async def send(self, call: Call, data: bytes, *, end: bool) -> None:
        """Send request data, limited by the server's flow control. Raises GrpcError."""
        h2 = self._h2
        rest = memoryview(data)
        while True:
            if call.ended:
                return  # the reason is reported with the responses
            try:
                window = h2.local_flow_control_window(call.id) if rest else 1
                if window <= 0 or len(self._unsent) > UNSENT_BYTES_MAX:
                    await self._room.park()
                    continue
                size = min(window, h2.max_outbound_frame_size, len(rest))
                is_last = size == len(rest)
                h2.send_data(call.id, bytes(rest[:size]), end_stream=end and is_last)
            except H2Error:  # the server has ended the call, which the reading task will handle
                return
            self._collect()
            rest = rest[size:]
            if is_last:
                call.requests_ended = end
                return

    def acknowledge(self, stream_id: int, size: int) -> None:
        """Extend the server's flow control window by this number of bytes."""
        if size:
            try:
                self._h2.acknowledge_received_data(size, stream_id)
            except H2Error:  # the connection is closing
                return
            self._news.set()

    # --- the connection's tasks -----------------------------------------------------------------

    def _collect(self) -> None:
        """Get the library's output, as it is discarded after a GOAWAY."""
        self._unsent += self._h2.data_to_send()
        self._news.set()

    async def _write(self) -> None:
        while True:
            self._unsent += self._h2.data_to_send()
            if not self._unsent:
                self._news = trio.Event()
                await self._news.wait()
                continue
            data, self._unsent = self._unsent, bytearray()
            try:
                await self._stream.send_all(data)
            except GONE:
                return  # received data is still read
            self._room.unpark_all()

    async def _read(self) -> str:
        """Read until the connection ends; return the reason."""
        while True:
            try:
                data = await self._stream.receive_some(CHUNK_BYTES)
            except GONE as error:
                return f"the connection was lost: {error.__cause__ or error}"
            if not data:
                return "the server closed the connection"
            self._heard_at = trio.current_time()
            self._unsent += self._h2.data_to_send()
            try:
                events = self._h2.receive_data(bytes(data))
            except ProtocolError as error:
                return f"the server does not speak HTTP/2: {error}"
            for event in events:
                self._handle(event)
            self._news.set()

    def _handle(self, event: Event) -> None:
        if isinstance(event, DataReceived):
            self._take(event)
        elif isinstance(event, (ResponseReceived, TrailersReceived)):
            if call := self._calls.get(event.stream_id or 0):
                call.take_headers({_text(n): _text(v) for n, v in event.headers or ()})
        elif isinstance(event, StreamEnded):
            if call := self._calls.get(event.stream_id or 0):
                call.finish()
                self._room.unpark_all()
        elif isinstance(event, StreamReset):
            if call := self._calls.get(event.stream_id or 0):
                call.finish(_reset(event))
                self._room.unpark_all()
        elif isinstance(event, (WindowUpdated, RemoteSettingsChanged)):
            self._room.unpark_all()
        elif isinstance(event, ConnectionTerminated):
            self._go_away(event)

    def _take(self, event: DataReceived) -> None:
        stream_id, controlled = event.stream_id or 0, event.flow_controlled_length or 0
        call = self._calls.get(stream_id)
        if call is None:
            self.acknowledge(stream_id, controlled)
            return
        try:
            if call.take(event.data or b"", controlled):
                self.acknowledge(stream_id, controlled)
        except GrpcError as error:
            call.finish(error)

    def _go_away(self, event: ConnectionTerminated) -> None:
        last = event.last_stream_id or 0
        why = (event.additional_data or b"").decode(errors="replace") or "it is going away"
        for call in self._calls.values():
            if call.id > last:
                call.finish(NotSent(Status.UNAVAILABLE, f"the server took no call: {why}"))
        self.retire()

    async def _guard(self, seconds: float) -> None:
        """Detect a dead server with pings, as TCP would take many minutes."""
        while True:
            with trio.move_on_after(seconds):
                await self._doubted.wait()
            asked_at = trio.current_time()
            is_silent = self._doubted.is_set() or asked_at - self._heard_at >= seconds
            if not (self._calls and is_silent):
                continue
            self._doubted = trio.Event()
            self._h2.ping(bytes(8))
            self._news.set()
            await trio.sleep(PING_SECONDS)
            if self._heard_at < asked_at:
                log.info("leaving a server that is silent")
                self._scope.cancel()


def _text(value: bytes | str) -> str:
    return value.decode(errors="replace") if isinstance(value, bytes) else value


def _reset(event: StreamReset) -> GrpcError:
    code: Any = event.error_code
    if code == ErrorCodes.REFUSED_STREAM:
        return NotSent(Status.UNAVAILABLE, "the server refused the call")
    name = code.name if isinstance(code, ErrorCodes) else str(code)
    return Lost(RESETS.get(code, Status.INTERNAL), f"the server ended the call: {name}")
