"""A relay between two connections."""

import trio
import trio.testing

from k8slite.streaming.bytes import ByteStream, relay


async def test_the_client_learns_at_once_that_the_server_has_closed(autojump_clock):
    """An HTTP response without a length has no other end."""
    client, near = trio.testing.memory_stream_pair()
    far, server = trio.testing.memory_stream_pair()

    async def serve():
        async with near:
            await relay(ByteStream.over(near), ByteStream.over(far))

    async with trio.open_nursery() as nursery:
        nursery.start_soon(serve)
        await server.send_all(b"the body")
        await server.send_eof()
        assert [bytes(part) async for part in client] == [b"the body"]
        assert trio.current_time() == 0
        await client.aclose()
