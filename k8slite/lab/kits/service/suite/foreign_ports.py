"""Recognizes a port that speaks neither HTTP nor TLS, such as that of a database or a broker."""

from __future__ import annotations

import contextlib
import re
from typing import Final

import trio

from k8slite.lab.journal.secrets.foreign import redacted
from k8slite.lab.workloads.http import HttpLoad
from k8slite.lab.world import World, WorldError

REQUEST: Final = b"GET / HTTP/1.1\r\nHost: localhost\r\n\r\n"
REPLY_SECONDS: Final = 2.0
START_BYTES: Final = 5
QUOTE_BYTES: Final = 24
OF_THE_WEB: Final = re.compile(rb"(?s)HTTP/|[\x15\x16]\x03|\x00..[\x04\x07]\x00")
"""The start of an HTTP/1 response, of a TLS record, or of HTTP/2's SETTINGS or GOAWAY."""


async def raw_reply(load: HttpLoad, world: World) -> bytes | None:
    """The first bytes that a plain request gets. None if the port is closed or stays silent."""
    with trio.move_on_after(REPLY_SECONDS), contextlib.suppress(OSError, WorldError):
        connect = await world.reach_service(*load.entry)
        reply = b""
        async with await connect() as stream:
            with contextlib.suppress(trio.BrokenResourceError):
                await stream.send_all(REQUEST)
                while len(reply) < START_BYTES and (part := await stream.receive_some()):
                    reply += part
        return reply
    return None


def foreign_text(reply: bytes) -> str:
    """Quote the start of a reply that belongs to another protocol, or return ""."""
    if not reply or OF_THE_WEB.match(reply):
        return ""
    return redacted(repr(reply.splitlines()[0][:QUOTE_BYTES]).removeprefix("b"))
