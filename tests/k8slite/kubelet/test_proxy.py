"""Image pulls through an HTTP proxy."""

from __future__ import annotations

import pytest
import trio
import trio.testing

from k8slite.client.proxy import Proxy, ProxyRefused, proxy_for, tunnel
from k8slite.kubelet.images.registry import Registry
from k8slite.kubelet.images.transport import RegistryError
from raftkv.base.host import Address
from raftkv.base.linux.host import TcpNet

WALL = "http://ann:s%40fe@wall.example:3128"


@pytest.mark.parametrize(
    ("host", "exempt", "through"),
    [
        ("quay.io", "", True),
        ("localhost", "", False),
        ("127.0.0.9", "", False),
        ("quay.io", "*", False),
        ("quay.io", "example.com, quay.io", False),
        ("cdn.quay.io", "quay.io", False),
        ("notquay.io", "quay.io", True),
        ("quay.io", ".quay.io", True),
        ("cdn.quay.io", ".quay.io", False),
        ("quay.io", "quay.io:5000", True),
        ("quay.io", "quay.io:443", False),
        ("10.1.2.3", "10.0.0.0/8", False),
        ("11.1.2.3", "10.0.0.0/8,11.1.2.4", True),
        ("fd00::1", "fd00::/8", False),
    ],
)
def test_who_is_reached_through_it(host: str, exempt: str, through: bool) -> None:
    found = proxy_for(Address(host, 443), {"HTTPS_PROXY": WALL, "no_proxy": exempt})
    assert (found is not None) == through


def test_how_it_is_told() -> None:
    target = Address("quay.io", 443)
    assert proxy_for(target, {}) is None
    assert proxy_for(target, {"https_proxy": "wall:80"}) == Proxy(Address("wall", 80))
    found = proxy_for(target, {"HTTPS_PROXY": WALL})
    assert found == Proxy(Address("wall.example", 3128), "Basic YW5uOnNAZmU=")
    with pytest.raises(ValueError, match="is not an http:// URL"):
        proxy_for(target, {"HTTPS_PROXY": "socks5://wall:1080"})


async def test_a_tunnel() -> None:
    ours, its = trio.testing.memory_stream_pair()
    target = Address("fd00::1", 443)

    async def answer(text: bytes) -> None:
        asked = bytes(await its.receive_some())
        assert asked.startswith(b"CONNECT [fd00::1]:443 HTTP/1.1\r\nHost: [fd00::1]:443\r\n")
        assert asked.endswith(b"\r\nProxy-Authorization: Basic x\r\n\r\n")
        await its.send_all(text)

    proxy = Proxy(Address("wall", 80), "Basic x")
    async with trio.open_nursery() as nursery:
        nursery.start_soon(answer, b"HTTP/1.1 200 Connection established\r\nVia: x\r\n\r\nhello")
        await tunnel(ours, target, proxy)
    assert await ours.receive_some() == b"hello", "what follows is the target's"
    refusals = []
    async with trio.open_nursery() as nursery:
        nursery.start_soon(answer, b"HTTP/1.1 407 Proxy Authentication Required\r\n\r\n")
        try:
            await tunnel(ours, target, proxy)
        except ProxyRefused as refusal:
            refusals.append(str(refusal))
    assert refusals == ["the proxy answers 407 Proxy Authentication Required"]


async def test_a_registry_is_asked_for_through_it(monkeypatch: pytest.MonkeyPatch) -> None:
    asked: list[bytes] = []

    async def refuse(stream: trio.SocketStream) -> None:
        async with stream:
            asked.append(bytes(await stream.receive_some()))
            await stream.send_all(b"HTTP/1.1 403 Forbidden\r\n\r\n")

    async with trio.open_nursery() as nursery:
        [listener] = await trio.open_tcp_listeners(0, host="127.0.0.1")
        nursery.start_soon(trio.serve_listeners, refuse, [listener])
        port = listener.socket.getsockname()[1]
        monkeypatch.setenv("HTTPS_PROXY", f"http://127.0.0.1:{port}")
        monkeypatch.delenv("NO_PROXY", raising=False)
        monkeypatch.delenv("no_proxy", raising=False)
        with pytest.raises(RegistryError, match="the proxy answers 403 Forbidden"):
            await Registry(TcpNet(), "quay.example/x").manifest("latest")
        nursery.cancel_scope.cancel()
    assert asked[0].startswith(b"CONNECT quay.example:443 ")
