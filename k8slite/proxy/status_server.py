"""The proxy's health and status ports, served by the shared HTTP server."""

from __future__ import annotations

from collections.abc import Callable

import trio

from raftkv.base.host import Listener
from raftkv.base.http.server import ONE_REQUEST, Answer, Request, serve


def respond(status: int, body: bytes, kind: str = "application/json", *headers: str) -> Answer:
    """Build a response with the same headers as kube-proxy's."""
    return Answer(status, body, kind, ("X-Content-Type-Options: nosniff", *headers))


class AnsweringServer:
    """A small HTTP server for health and status endpoints.

    `run` serves until `aclose`, which releases the port. `answer` maps a path to a response.
    """

    def __init__(self, listener: Listener, answer: Callable[[str], Answer]) -> None:
        self._listener = listener
        self._answer = answer

    async def aclose(self) -> None:
        await self._listener.aclose()

    async def run(self) -> None:
        try:
            await serve(self._listener, self._handle, limits=ONE_REQUEST)
        finally:
            with trio.CancelScope(shield=True):
                await self._listener.aclose()

    async def _handle(self, request: Request) -> Answer:
        return self._answer(request.path)
