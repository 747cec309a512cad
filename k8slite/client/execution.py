"""Runs a command in a container, as `kubectl exec` does."""

from __future__ import annotations

import contextlib
import json
from collections.abc import Iterator, Sequence
from typing import Final
from urllib.parse import urlencode

from wsproto import ConnectionType, WSConnection, events
from wsproto.utilities import ProtocolError

from k8slite.api.kinds import PODS
from k8slite.client.client import Client
from k8slite.client.errors import Unreachable
from raftkv.base.http.client import STREAM_ERRORS, Connection

PROTOCOL: Final = "v4.channel.k8s.io"
STDIN, STATUS = b"\0", 3


class Execution:
    """A command that has started. Its methods raise Unreachable, and the caller closes it."""

    def __init__(self, connection: Connection) -> None:
        self._connection = connection
        self._websocket = WSConnection(ConnectionType.CLIENT)
        self._channel: int | None = None
        """The channel of the message that is arriving."""
        self._status = b""
        """The Status object with the command's result, or with the server's refusal."""
        self._output = b""
        self._has_ended = False

    @classmethod
    async def start(
        cls, client: Client, namespace: str, pod: str, container: str, command: Sequence[str]
    ) -> Execution:
        query = {"container": container, "command": command}
        query |= dict.fromkeys(("stdin", "stdout", "stderr"), "true")
        target = f"{PODS.path(namespace, pod)}/exec?{urlencode(query, doseq=True)}"
        connection, headers = await client.dial()
        started = cls(connection)
        extra = [(k.encode(), v.encode()) for k, v in headers]
        try:
            host = str(connection.address)
            await started._send(events.Request(host, target, [], extra, [PROTOCOL]))
            while not (started._has_ended or started._websocket.connection):
                await started._receive()
        except BaseException:
            await connection.aclose()
            raise
        return started

    async def write(self, data: bytes) -> None:
        """Write to the command's standard input, unless the command has exited."""
        if not self._has_ended:
            await self._send(events.BytesMessage(STDIN + data))

    async def read(self) -> bytes:
        """Read the next chunk of stdout and stderr. Returns b"" once the command has exited."""
        while not (self._output or self._has_ended):
            await self._receive()
        output, self._output = self._output, b""
        return output

    def exit_code(self) -> int:
        """Return the exit code of the finished command.

        Raises Unreachable if the command could not start or its result was lost.
        """
        problem = self._status.decode(errors="replace").strip() or "its result did not arrive"
        with contextlib.suppress(ValueError, LookupError, TypeError):
            status = json.loads(self._status)
            if status["status"] == "Success":
                return 0
            problem = status["message"]
            if status["reason"] == "NonZeroExitCode":
                return int(status["details"]["causes"][0]["message"])
        raise Unreachable(problem)

    async def aclose(self) -> None:
        """Close the connection, which ends the command."""
        await self._connection.aclose()

    async def _send(self, event: events.Event) -> None:
        with _as_unreachable():
            await self._connection.stream.send_all(self._websocket.send(event))

    async def _receive(self) -> None:
        with _as_unreachable():
            data = bytes(await self._connection.stream.receive_some())
            self._has_ended = not data
            if data:
                self._websocket.receive_data(data)
            for event in self._websocket.events():
                match event:
                    case events.BytesMessage():
                        self._take(bytes(event.data), is_last=event.message_finished)
                    case events.RejectData(body_finished=False):
                        self._status += event.data
                    case events.RejectData() | events.CloseConnection():
                        self._has_ended = True

    def _take(self, part: bytes, *, is_last: bool) -> None:
        if self._channel is None and part:
            self._channel, part = part[0], part[1:]
        if self._channel == STATUS:
            self._status += part
        else:
            self._output += part
        if is_last:
            self._channel = None


@contextlib.contextmanager
def _as_unreachable() -> Iterator[None]:
    try:
        yield
    except (*STREAM_ERRORS, ProtocolError) as error:
        raise Unreachable(f"the connection to the command was lost: {error}") from error
