"""A gRPC client that sends the calls of one moment in one write, so that a member batches them.

It is based on the library h2, and leaves deadlines to the server.
"""

import contextlib

import attrs
import trio
from h2.config import H2Configuration
from h2.connection import H2Connection
from h2.events import DataReceived, ResponseReceived, StreamEnded, TrailersReceived
from h2.settings import SettingCodes

from raftkv.base.grpc.etcd_messages import MESSAGES
from raftkv.base.grpc.protocol import PREFIX, frame_bytes
from raftkv.base.grpc.status import Status
from raftkv.base.streams import GONE

WINDOW = 1 << 30


@attrs.define
class Call:
    """A call, and after `ended` its outcome. Without a `status`, the connection was lost."""

    method: str
    request: object
    headers: dict
    stream: int = 0
    ended: trio.Event = attrs.Factory(trio.Event)
    received: dict = attrs.Factory(dict)
    data: bytes = b""

    @property
    def status(self):
        code = self.received.get("grpc-status")
        return code and Status(int(code)).name

    @property
    def response(self):
        assert self.status == "OK", self.received
        return MESSAGES[f"{self.method}Response"].FromString(self.data[PREFIX.size :])

    @property
    def value(self):
        return next((kv.value for kv in self.response.kvs), None)


def put(key, value=b"v", headers=None, **fields):
    return Call("Put", MESSAGES["PutRequest"](key=key, value=value, **fields), headers or {})


def get(key, headers=None, **fields):
    return Call("Range", MESSAGES["RangeRequest"](key=key, **fields), headers or {})


def renew(lease, headers=None):
    return Call("LeaseKeepAlive", MESSAGES["LeaseKeepAliveRequest"](ID=lease), headers or {})


class Bursts:
    def __init__(self, stream):
        self.is_lost = False
        self._stream = stream
        self._calls = {}
        self._news = trio.Event()
        self._h2 = H2Connection(H2Configuration(client_side=True, header_encoding="utf-8"))
        self._h2.initiate_connection()
        self._h2.update_settings({SettingCodes.INITIAL_WINDOW_SIZE: WINDOW})
        self._h2.increment_flow_control_window(WINDOW)

    def start(self, *calls):
        for call in calls:
            call.stream = self._h2.get_next_available_stream_id()
            self._calls[call.stream] = call
            service = "Lease" if call.method.startswith("Lease") else "KV"
            head = {":method": "POST", ":scheme": "http", ":authority": "store"}
            head[":path"] = f"/etcdserverpb.{service}/{call.method}"
            head["content-type"] = "application/grpc"
            self._h2.send_headers(call.stream, list((head | call.headers).items()))
            body = frame_bytes(call.request.SerializeToString())
            self._h2.send_data(call.stream, body, end_stream=True)
        self._news.set()
        return calls

    def cancel(self, call):
        self._h2.reset_stream(call.stream)
        del self._calls[call.stream]
        self._news.set()

    async def ask(self, *calls):
        for call in self.start(*calls):
            await call.ended.wait()
        return calls

    async def run(self):
        """Run until the connection is lost, and then end all calls."""
        async with self._stream, trio.open_nursery() as nursery:
            nursery.start_soon(self._write)
            with contextlib.suppress(*GONE):
                async for data in self._stream:
                    for event in self._h2.receive_data(data):
                        self._take(event)
                    self._news.set()
            self.is_lost = True
            nursery.cancel_scope.cancel()
        for call in self._calls.values():
            call.ended.set()

    async def _write(self):
        with contextlib.suppress(*GONE):
            while True:
                self._news = trio.Event()
                if data := self._h2.data_to_send():
                    await self._stream.send_all(data)
                await self._news.wait()

    def _take(self, event):
        call = self._calls.get(getattr(event, "stream_id", 0))
        if call is None:
            return
        if isinstance(event, ResponseReceived | TrailersReceived):
            call.received |= dict(event.headers)
        elif isinstance(event, DataReceived):
            call.data += event.data
        elif isinstance(event, StreamEnded):
            self._calls.pop(call.stream).ended.set()
