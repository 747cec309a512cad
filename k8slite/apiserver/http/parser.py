"""Parses a connection's bytes into API server requests. Pure."""

from __future__ import annotations

import re
from urllib.parse import unquote

import httptools

from k8slite.apiserver.http.message import Peer, Request
from raftkv.base.http.parser import Parser

TARGET_BYTES_MAX = 2048  # of a plain GET
PLAIN_GET = re.compile(rb"GET (/[\w/.:-]*)(?:\?([\w%&+,.=-]*))?(?= )")


class RequestParser(Parser[Request]):
    """The parser of one connection, with a shortcut for repeated GET requests."""

    def __init__(self, peer: Peer, body_bytes_max: int) -> None:
        super().__init__(body_bytes_max)
        self._peer = peer
        self._known: tuple[bytes, dict[bytes, bytes], dict[bytes, list[bytes]]] | None = None
        """Of the last GET that arrived in one piece: the bytes after its target, its headers."""

    def feed(self, data: bytes | bytearray) -> None:
        data = bytes(data)
        between = self.keep_alive and not (self.begun or self.ready)
        plain = PLAIN_GET.match(data, 0, TARGET_BYTES_MAX) if between else None
        if plain is None:
            super().feed(data)
            return
        # Clients send the same headers again and again, and parsing takes a call for each.
        rest = data[plain.end() :]
        if self._known is not None and self._known[0] == rest:
            path, query = map(bytes.decode, plain.groups(b""))
            _, headers, repeated = self._known
            self.ready.append(Request("GET", path, query, headers, b"", self._peer, repeated))
            return
        super().feed(data)
        if len(self.ready) == 1 and not (self.begun or self._body_bytes) and self.upgraded is None:
            self._known = rest, self._headers, self._repeated

    def _request(self, method: str, body: bytes) -> Request:
        target = httptools.parse_url(self._url)
        path = (target.path or b"/").decode("latin-1")
        return Request(
            method,
            unquote(path) if "%" in path else path,
            (target.query or b"").decode("latin-1"),
            self._headers,
            body,
            self._peer,
            self._repeated,
        )
