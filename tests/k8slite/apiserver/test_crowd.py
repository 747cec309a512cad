"""Many idle and slow clients against a real server: new clients are still served."""

from __future__ import annotations

import pytest
import trio

from tests.k8slite.apiserver.support import open_session, open_test_apiserver


@pytest.mark.long
async def test_a_thousand_idle_connections_keep_nobody_out() -> None:
    async with open_test_apiserver(connections_max=50) as server:
        idle = []
        for i in range(1000):
            stream = await trio.open_tcp_stream(*server.address)
            if i % 2:
                await stream.send_all(b"GET /api/v1/pods HTTP/1.1\r\nX-Slow: ")
            idle.append(stream)
            if len(idle) > 200:  # connections closed by the server need not be kept here
                await idle.pop(0).aclose()
        async with open_session(server) as session:
            for _ in range(3):
                assert (await session.call("GET", "/api/v1/namespaces/default"))[0] == 200
        assert server.core.connections.open <= 60
        assert await idle[0].receive_some(10) == b""
        for stream in idle:
            await trio.aclose_forcefully(stream)
