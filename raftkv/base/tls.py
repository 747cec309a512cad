"""TLS over any stream, with one system call per read and write.

Used instead of trio.SSLStream: OpenSSL works on buffers in memory, whose contents go directly to
the socket. That saves a third of the cost of a small request.

Assumes: at most one task sends and one receives at a time. Responses that OpenSSL generates while
receiving (key updates) are sent with the next data. Connections are closed without close_notify, as
all protocols used here mark the ends of their messages.
"""

from __future__ import annotations

import contextlib
import os
import select
import ssl
from typing import Any

import trio

READ_BYTES = 64 * 1024
RECORD_BYTES = 16 * 1024
WRITE_BYTES = 256 * 1024
"""Size of the pieces that are encrypted and sent, which limits memory for large responses."""


def verifying_context(
    purpose: ssl.Purpose = ssl.Purpose.SERVER_AUTH,
    *,
    cafile: str | None = None,
    cadata: str | None = None,
) -> ssl.SSLContext:
    """Like `ssl.create_default_context`, but accept the same certificates as Go on any Python.

    Certificates may lack extensions that Python requires since 3.13 (most self-made ones do). Any
    trusted certificate may end a chain, not only a root.
    Raises OSError, ssl.SSLError.
    """
    context = ssl.create_default_context(purpose, cafile=cafile, cadata=cadata)
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
    return context


def unverified_context() -> ssl.SSLContext:
    """A context for clients that accept any server. Cheap, as the system's CAs are not loaded."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    return context


def explain(error: ssl.SSLError) -> str:
    """The reason of an SSL error, without OpenSSL's codes and line numbers."""
    if isinstance(error, ssl.SSLCertVerificationError):
        return f"certificate verify failed: {error.verify_message}"
    if error.reason in ("WRONG_VERSION_NUMBER", "RECORD_LAYER_FAILURE"):
        return "the other side does not speak TLS"
    reason = (error.reason or str(error)).lower().replace("_", " ")
    _, alert, refusal = reason.partition(" alert ")
    return f"the other side refused TLS: {refusal}" if alert else reason


def certified_name(stream: object) -> str:
    """The common name in the other side's verified certificate; empty if there is none."""
    return stream.common_name() if isinstance(stream, TlsStream) else ""


def has_hung_up(fd: int) -> bool:
    """Whether a socket's peer has closed or reset it, even if there is still data to read."""
    poll = select.poll()
    poll.register(fd, select.POLLRDHUP)
    return bool(poll.poll(0))


class TlsStream(trio.abc.Stream):
    """One end of a TLS connection.

    With a `server_name` it is the client, and the server's certificate must match that name.

    The handshake happens with the first data, or by `do_handshake`. It is shorter if the server
    knows the `session` of an earlier connection.
    """

    def __init__(
        self,
        transport: trio.abc.Stream,
        context: ssl.SSLContext,
        server_name: str | None = None,
        session: ssl.SSLSession | None = None,
    ) -> None:
        self.transport_stream = transport
        self._incoming = ssl.MemoryBIO()
        self._outgoing = ssl.MemoryBIO()
        self._tls = context.wrap_bio(
            self._incoming,
            self._outgoing,
            server_side=server_name is None,
            server_hostname=server_name,
            session=session,
        )
        self._shaken = False
        self._shaking = trio.Lock()
        self._file = transport.socket.fileno() if isinstance(transport, trio.SocketStream) else -1
        self._unsent = b""
        self.ended = False
        """Whether `decrypt` or `receive_records` has seen the peer's close_notify."""

    def fileno(self) -> int:
        """The socket's descriptor after the handshake, if usable directly; else negative."""
        return self._file if self._shaken else -1

    def certificate(self) -> bytes | None:
        """The verified certificate of the peer (DER)."""
        return self._tls.getpeercert(binary_form=True)

    def selected_alpn_protocol(self) -> str | None:
        """The application protocol that the handshake has negotiated, if any."""
        return self._tls.selected_alpn_protocol()

    def getpeercert(self) -> Any:
        """Return that certificate's fields, like `ssl.SSLSocket.getpeercert`."""
        return self._tls.getpeercert()

    def common_name(self) -> str:
        """The common name in that certificate. Of several, the last one counts, as in Go."""
        fields: Any = self._tls.getpeercert() if self._shaken else None
        subject = dict(pair for part in (fields or {}).get("subject", ()) for pair in part)
        return str(subject.get("commonName", ""))

    @property
    def session(self) -> ssl.SSLSession | None:
        """The session with which the next connection to this server can be opened."""
        return self._tls.session

    @property
    def session_reused(self) -> bool:
        return bool(self._tls.session_reused)

    async def do_handshake(self) -> None:
        """Do the handshake once; other callers wait for it. Raises trio.BrokenResourceError."""
        async with self._shaking:
            awaits_hello = self._tls.server_side and self._file >= 0
            while not self._shaken:
                try:
                    self._tls.do_handshake()
                except ssl.SSLWantReadError:
                    awaits_hello = awaits_hello and not self._outgoing.pending
                    await self._flush()
                    # A starved server finds a backlog of hellos whose clients have given up.
                    # Signing responses to them would make the next clients give up too.
                    if not await self._fill() or (awaits_hello and has_hung_up(self._file)):
                        raise trio.BrokenResourceError(
                            "the connection ended during the TLS handshake"
                        ) from None
                except ssl.SSLError as error:
                    with contextlib.suppress(trio.BrokenResourceError, trio.ClosedResourceError):
                        await self._flush()  # sends the TLS alert
                    raise trio.BrokenResourceError(explain(error)) from error
                else:
                    await self._flush()
                    self._shaken = True

    async def receive_some(self, max_bytes: int | None = None) -> bytes:
        """Receive and decrypt some bytes, or return b"" at end of stream.

        Raises trio.BrokenResourceError or trio.ClosedResourceError.
        """
        if not self._shaken:
            await self.do_handshake()
        size = max_bytes or READ_BYTES
        waited = False
        while True:
            if self._incoming.pending or waited or self._tls.pending():
                try:
                    data = self._tls.read(size)
                except ssl.SSLWantReadError:
                    pass
                except (ssl.SSLZeroReturnError, ssl.SSLEOFError):
                    return b""
                except ssl.SSLError as error:
                    raise trio.BrokenResourceError(explain(error)) from error
                else:
                    if not waited:
                        await trio.lowlevel.checkpoint()
                    return data
            if not await self._fill():
                return b""
            waited = True

    async def receive_records(self, read_bytes: int, *, merge: bool = False) -> bytes:
        """Like `receive_some`, but read up to `read_bytes` and decrypt many records at once.

        Without `merge`, the result ends at the first record that is not full, so a proxy that
        forwards it keeps the record boundaries. The handshake must be complete.
        """
        if self._incoming.pending or self._tls.pending() or self.ended:
            await trio.lowlevel.checkpoint()
        elif not await self._fill(read_bytes):
            return b""
        while True:
            data = self._decrypt_buffered(merge=merge)
            if data or self.ended or not await self._fill(read_bytes):
                return data

    def decrypt(self, received: bytes | bytearray) -> bytes:
        """Decrypt the records that these bytes complete, for callers that read the socket.

        Raises trio.BrokenResourceError.
        """
        self._incoming.write(received)
        return self._decrypt_buffered(merge=True)

    def _decrypt_buffered(self, *, merge: bool) -> bytes:
        pieces: list[bytes] = []
        try:
            while piece := self._tls.read(RECORD_BYTES):
                pieces.append(piece)
                if not self._incoming.pending or (len(piece) < RECORD_BYTES and not merge):
                    return b"".join(pieces)
            self.ended = True
        except ssl.SSLWantReadError:
            pass
        except (ssl.SSLZeroReturnError, ssl.SSLEOFError):
            self.ended = True
        except ssl.SSLError as error:
            raise trio.BrokenResourceError(explain(error)) from error
        return b"".join(pieces)

    async def _fill(self, size: int = READ_BYTES) -> bool:
        """Receive encrypted data. False at the end of the connection."""
        if self._file < 0:
            data = bytes(await self.transport_stream.receive_some(size))
        else:
            data = await self._read_file(size)
        if not data:
            self._incoming.write_eof()
            return False
        self._incoming.write(data)
        return True

    async def _read_file(self, size: int) -> bytes:
        while True:
            await trio.lowlevel.wait_readable(self._file)
            try:
                return os.read(self._file, size)
            except BlockingIOError:
                continue
            except OSError as error:
                raise trio.BrokenResourceError(str(error)) from error

    def send_nowait(self, data: bytes) -> bytes | None:
        """Encrypt and send as much as possible without blocking; see `streams.send_nowait`."""
        if self._file < 0 or not self._shaken or len(data) > WRITE_BYTES:
            return data
        try:
            self._tls.write(data)
            return None if self._write_now() else b""
        except (ssl.SSLError, trio.BrokenResourceError):
            return data

    def _encrypt(self, data: bytes | bytearray | memoryview) -> None:
        try:
            self._tls.write(data)
        except ssl.SSLError as error:  # the peer has closed it
            raise trio.BrokenResourceError(explain(error)) from error

    def _write_now(self) -> bool:
        """Write all encrypted data to the socket. Returns whether it accepted everything."""
        out = self._outgoing.read()
        if self._unsent:
            out = self._unsent + out
        if not out:
            return True
        try:
            sent = os.write(self._file, out)
        except BlockingIOError:
            sent = 0
        except OSError as error:
            raise trio.BrokenResourceError(str(error)) from error
        self._unsent = out[sent:]
        return not self._unsent

    async def send_all(self, data: bytes | bytearray | memoryview) -> None:
        """Encrypt and send. Raises trio.BrokenResourceError, ClosedResourceError."""
        if not self._shaken:
            await self.do_handshake()
        await trio.lowlevel.checkpoint()
        view = memoryview(data)
        for start in range(0, len(view), WRITE_BYTES):
            self._encrypt(view[start : start + WRITE_BYTES])
            await self._flush()
        if not data:
            await self._flush()

    async def _flush(self) -> None:
        """Send all encrypted data."""
        while True:
            if self._file < 0:
                out = self._outgoing.read()
                if not out:
                    return
                await self.transport_stream.send_all(out)
            elif self._write_now():
                return
            else:
                await trio.lowlevel.wait_writable(self._file)

    async def wait_send_all_might_not_block(self) -> None:
        """Wait until the underlying stream can accept more data."""
        await self.transport_stream.wait_send_all_might_not_block()

    async def aclose(self) -> None:
        """Close the transport without close_notify."""
        self._file = -2
        await trio.aclose_forcefully(self.transport_stream)
