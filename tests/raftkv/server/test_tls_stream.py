"""`TlsStream` against itself and against trio's TLS, in memory and over sockets."""

from __future__ import annotations

import ipaddress
import ssl
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
import trio
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat
from cryptography.x509.oid import NameOID
from trio.testing import memory_stream_pair

from raftkv.base.tls import WRITE_BYTES, TlsStream, verifying_context
from tests.certificates import END, START, Authority

LARGE = bytes(range(256)) * (WRITE_BYTES // 100)


async def socket_pair() -> tuple[trio.abc.Stream, trio.abc.Stream]:
    one, other = trio.socket.socketpair()
    return trio.SocketStream(one), trio.SocketStream(other)


async def memory_pair() -> tuple[trio.abc.Stream, trio.abc.Stream]:
    return memory_stream_pair()


def trios_client(stream: trio.abc.Stream, context: ssl.SSLContext, name: str) -> Any:
    return trio.SSLStream(stream, context, server_hostname=name, https_compatible=True)


def trios_server(stream: trio.abc.Stream, context: ssl.SSLContext) -> Any:
    return trio.SSLStream(stream, context, server_side=True, https_compatible=True)


@pytest.mark.parametrize("pair", [socket_pair, memory_pair])
@pytest.mark.parametrize("client", [TlsStream, trios_client])
@pytest.mark.parametrize("server", [TlsStream, trios_server])
async def test_both_send_at_once(
    tmp_path: Path, pair: Callable[[], Any], client: Callable[..., Any], server: Callable[..., Any]
) -> None:
    """Four tasks start together: on each side, the first one performs the handshake for both."""
    tls = Authority(tmp_path).tls("test")
    one, other = await pair()
    ours, theirs = client(one, tls.client, "127.0.0.1"), server(other, tls.server)
    received = {}

    async def receive(name: str, stream: trio.abc.Stream) -> None:
        data = b""
        while len(data) < len(LARGE):
            data += await stream.receive_some(100_000)
        received[name] = data

    with trio.fail_after(20):
        async with trio.open_nursery() as nursery:
            for name, stream in (("client", ours), ("server", theirs)):
                nursery.start_soon(receive, name, stream)
                nursery.start_soon(stream.send_all, LARGE)
        assert received == {"client": LARGE, "server": LARGE}
        await trio.aclose_forcefully(ours)
        assert await theirs.receive_some(10) == b""
        await trio.aclose_forcefully(theirs)


@pytest.mark.parametrize("name", ["127.0.0.1", "elsewhere.example"])
async def test_a_server_must_be_the_one_that_was_named(tmp_path: Path, name: str) -> None:
    tls = Authority(tmp_path).tls("test")
    one, other = await socket_pair()
    client, server = TlsStream(one, tls.client, name), TlsStream(other, tls.server)
    results: dict[str, str] = {}

    async def shake(who: str, stream: TlsStream) -> None:
        try:
            await stream.do_handshake()
            await stream.send_all(who.encode())
            results[who] = (await stream.receive_some(10)).decode()
        except trio.BrokenResourceError as error:
            results[who] = str(error)
        await stream.aclose()

    with trio.fail_after(60):
        async with trio.open_nursery() as nursery:
            nursery.start_soon(shake, "client", client)
            nursery.start_soon(shake, "server", server)
    if name == "127.0.0.1":
        assert results == {"client": "server", "server": "client"}
    else:
        assert "elsewhere.example" in results["client"]
        assert "client" not in results["server"]


async def test_a_closed_stream_says_so(tmp_path: Path) -> None:
    tls = Authority(tmp_path).tls("test")
    one, other = await socket_pair()
    client, server = TlsStream(one, tls.client, "127.0.0.1"), TlsStream(other, tls.server)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(server.do_handshake)
        await client.do_handshake()
    async with trio.open_nursery() as nursery:

        async def wait() -> None:
            with pytest.raises(trio.ClosedResourceError):
                await client.receive_some(10)

        nursery.start_soon(wait)
        await trio.testing.wait_all_tasks_blocked()
        await client.aclose()
    with pytest.raises((trio.ClosedResourceError, trio.BrokenResourceError)):
        await client.send_all(b"x")
    with pytest.raises((trio.ClosedResourceError, trio.BrokenResourceError)):
        await client.receive_some(10)
    await server.aclose()


def plain_chain(length: int) -> list[tuple[x509.Certificate, ec.EllipticCurvePrivateKey]]:
    """A chain from a CA to 127.0.0.1 without optional extensions, as in handmade certificates."""
    chain: list[tuple[x509.Certificate, ec.EllipticCurvePrivateKey]] = []
    for i in range(length):
        key = ec.generate_private_key(ec.SECP256R1())
        subject = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, f"number {i}")])
        issuer, signer = (chain[-1][0].subject, chain[-1][1]) if chain else (subject, key)
        builder = x509.CertificateBuilder(issuer, subject, key.public_key(), i + 1, START, END)
        if i < length - 1:
            builder = builder.add_extension(x509.BasicConstraints(True, None), critical=True)
        else:
            where = x509.IPAddress(ipaddress.ip_address("127.0.0.1"))
            builder = builder.add_extension(x509.SubjectAlternativeName([where]), critical=False)
        chain.append((builder.sign(signer, hashes.SHA256()), key))
    return chain


@pytest.mark.parametrize("trusted", [0, 1, 2], ids=["root", "between", "itself"])
async def test_plain_certificates_are_believed_from_wherever_one_is_trusted(
    tmp_path: Path, trusted: int
) -> None:
    chain = plain_chain(3)
    pem = [certificate.public_bytes(Encoding.PEM) for certificate, _ in chain]
    key = chain[-1][1].private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
    (tmp_path / "server.pem").write_bytes(pem[2] + pem[1] + key)
    server = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    server.load_cert_chain(tmp_path / "server.pem")
    one, other = memory_stream_pair()
    client = TlsStream(one, verifying_context(cadata=pem[trusted].decode()), "127.0.0.1")
    async with trio.open_nursery() as nursery:
        nursery.start_soon(TlsStream(other, server).do_handshake)
        await client.do_handshake()
