"""pods/log over WebSocket: the log in chunks, one message for each."""

from __future__ import annotations

import base64
from collections.abc import Awaitable, Callable, Mapping

from k8slite.api.status import ApiError
from k8slite.apiserver.http.message import UpgradeResponse
from k8slite.apiserver.outbound.connection import Backend
from k8slite.streaming.bytes import BROKEN, LINGER_SECONDS, ByteStream, HangUp
from k8slite.streaming.upgrade import UpgradeRefused, choose_websocket
from k8slite.streaming.websocket import WebSocket

PROTOCOLS = ("binary.k8s.io", "base64.binary.k8s.io", "")


def choose(headers: Mapping[bytes, bytes]) -> tuple[str, tuple[tuple[bytes, bytes], ...]]:
    """Return the protocol and the response headers. Raises ApiError 400 or 403."""
    try:
        return choose_websocket(headers, PROTOCOLS)
    except UpgradeRefused as refused:
        reason = "BadRequest" if refused.status == 400 else "Forbidden"
        raise ApiError(refused.status, reason, refused.message) from None


def log_socket(
    backend: Backend, protocol: str, headers: tuple[tuple[bytes, bytes], ...]
) -> UpgradeResponse:
    """Sends the body of a kubelet's response, and closes the connection."""

    async def show(websocket: WebSocket) -> None:
        while True:
            data = backend.take()
            if data and protocol.startswith("base64"):
                await websocket.send(base64.b64encode(data), text=True)
            elif data:
                await websocket.send(data)
            if backend.is_complete or not await backend.read():
                return

    async def run(
        receive: Callable[[], Awaitable[bytes]], send: Callable[[bytes], Awaitable[None]]
    ) -> None:
        websocket = WebSocket(ByteStream(receive, send))
        try:
            await websocket.serve_one_way(lambda: show(websocket), linger_seconds=LINGER_SECONDS)
        except* (HangUp, *BROKEN):
            pass  # without a close frame, the client can tell that the log broke off
        finally:
            await backend.aclose()

    return UpgradeResponse(run, headers, backend.aclose)
