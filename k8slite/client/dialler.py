"""Opens streams to servers, over TCP and TLS.

A component that watches sixty kinds of objects opens sixty connections to one server. Most of the
cost of a connection is its TLS handshake, and half of that is authentication. So TLS sessions are
resumed if the server still knows them.
"""

from __future__ import annotations

import ssl

import trio

from raftkv.base.host import Address, Net
from raftkv.base.tls import TlsStream


class Dialler:
    """Opens one client's connections, using TLS unless `tls` is None."""

    def __init__(self, net: Net, tls: ssl.SSLContext | None) -> None:
        self._net = net
        self._tls = tls
        self._strangers: dict[Address, TlsStream] = {}
        self._sessions: dict[Address, ssl.SSLSession] = {}

    async def open(self, address: Address) -> trio.abc.Stream:
        """Connect to an API server, using TLS if it is configured.

        Raises `raftkv.base.http.client.STREAM_ERRORS`.
        """
        stream = await self._net.open_stream(address)
        if self._tls is None:
            return stream
        secure = TlsStream(stream, self._tls, address.host, self._session(address))
        try:
            await secure.do_handshake()
        except BaseException:
            await trio.aclose_forcefully(stream)
            raise
        if not secure.session_reused:
            self._strangers[address] = secure
        return secure

    def _session(self, address: Address) -> ssl.SSLSession | None:
        """Return the TLS session to resume.

        Call it once per connection, as it takes about 1 ms to copy the certificates.
        """
        stranger = self._strangers.get(address)
        session = stranger.session if stranger is not None else None
        if session is not None and session.has_ticket:  # received with the first response
            self._sessions[address] = session
            del self._strangers[address]
        return self._sessions.get(address)
