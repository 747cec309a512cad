"""The load balancer in front of a realistic cluster's API servers, on a simulated network."""

from contextlib import asynccontextmanager, suppress

import pytest
import trio
import trio.testing

from k8slite.cluster.supervision.load_balancer import Health, LoadBalancer
from raftkv.base.host import Address
from raftkv.base.nursery import open_background
from raftkv.base.postponing import excusing


class Servers:
    """Answer each message with their name, and a health check according to `ready`."""

    def __init__(self, nursery, **options):
        self.nursery, self.ready, self.latency = nursery, {"a", "b"}, 0.0
        self.dead = set()
        self.opened = []
        servers = {name: Address(name, 1) for name in "ab"}
        self.balancer = LoadBalancer(lambda: servers, self, **options)

    async def open_stream(self, address):
        if address.host in self.dead:
            raise ConnectionRefusedError
        near, far = trio.testing.memory_stream_pair()
        self.opened.append(address.host)
        self.nursery.start_soon(self._serve, address.host, far)
        return near

    async def _serve(self, name, stream):
        with suppress(trio.BrokenResourceError):
            async for data in stream:
                await trio.sleep(self.latency)
                status = b"HTTP/1.1 %d \r\n" % (200 if name in self.ready else 500)
                status += b"Content-Length: 0\r\n\r\n"
                await stream.send_all(status if b"/readyz" in data else name.encode())

    def connect(self):
        near, far = trio.testing.memory_stream_pair()
        self.nursery.start_soon(self.balancer.relay, far)
        return near

    async def connect_twice(self):
        return {await ask(each): each for each in (self.connect(), self.connect())}


async def ask(stream):
    await stream.send_all(b"?")
    return (await stream.receive_some()).decode()


@asynccontextmanager
async def open_servers(**options):
    with trio.fail_after(300):
        async with open_background() as nursery:
            servers = Servers(nursery, **options)
            nursery.start_soon(servers.balancer.check_health, lambda: None)
            yield servers


def test_only_consecutive_checks_change_a_servers_health():
    health, states = Health(), ""
    for result in "--+---+-++":
        health.record(result == "+")
        states += "U" if health.is_up else "d"
    assert states == "UUUUUddddU"


async def test_a_failed_server_keeps_its_connections_but_gets_no_new_ones(autojump_clock):
    async with open_servers() as servers:
        servers.ready = {"b"}
        before = await servers.connect_twice()
        await trio.sleep(7)
        assert [*await servers.connect_twice()] == ["b"]
        assert await ask(before["a"]) == "a"
        servers.ready = {"a", "b"}
        await trio.sleep(5)
        assert len(await servers.connect_twice()) == 2


async def test_a_health_check_reconnects_only_after_a_failure(autojump_clock):
    async with open_servers() as servers:
        servers.ready = {"a"}
        await trio.sleep(5)
        assert sorted(servers.opened) == ["a", "b", "b", "b"]


async def test_slow_servers_stay_up(autojump_clock):
    async with open_servers() as servers:
        servers.latency = 1.5
        await trio.sleep(30)
        assert len(await servers.connect_twice()) == 2


@pytest.mark.parametrize("excused_until", [60, 1000])
async def test_a_starved_server_is_up_until_the_excuse_ends(excused_until, autojump_clock):
    with excusing(lambda _: trio.current_time() < excused_until):
        async with open_servers() as servers:
            servers.latency = 3
            await trio.sleep(59)
            assert servers.balancer.is_up("a")
            await trio.sleep(6)
            assert servers.balancer.is_up("a") == (excused_until > 65)
            await trio.sleep(60)
            assert not servers.balancer.is_up("a")  # It may hang for another reason.


async def test_without_a_server_connections_are_closed(autojump_clock):
    async with open_servers() as servers:
        await trio.sleep(1)
        servers.ready = set()
        await trio.sleep(7)
        assert await servers.connect().receive_some() == b""


async def test_after_a_slow_start_the_first_connection_is_served(autojump_clock):
    async with open_servers() as servers:
        servers.ready = set()
        await trio.sleep(7)
        servers.ready = {"a", "b"}
        assert await ask(servers.connect())


async def test_a_partition_holds_data_back_until_it_heals(autojump_clock):
    async with open_servers() as servers:
        held = (await servers.connect_twice())["a"]
        servers.balancer.cut_off(["a"])
        with trio.move_on_after(30) as waiting:
            await ask(held)
        assert waiting.cancelled_caught
        assert not servers.balancer.is_up("a")
        servers.balancer.cut_off([])
        assert await held.receive_some() == b"a"


async def test_a_refused_connection_goes_to_another_server(autojump_clock):
    async with open_servers() as servers:
        servers.dead = {"a"}
        streams = [servers.connect() for _ in range(6)]
        assert [await ask(stream) for stream in streams] == ["b"] * 6
        assert servers.balancer.is_up("a")


async def test_a_tcp_check_notices_a_dead_server_but_not_an_unready_one(autojump_clock):
    async with open_servers(only_connects=True) as servers:
        servers.ready = {"b"}
        await trio.sleep(30)
        assert (await servers.connect_twice()).keys() == {"a", "b"}
        servers.dead = {"a"}
        await trio.sleep(30)
        assert not servers.balancer.is_up("a")


async def test_only_an_idle_connection_is_closed(autojump_clock):
    async with open_servers() as servers:
        stream = servers.connect()
        for _ in range(3):
            await trio.sleep(30)  # the interval of client-go's pings
            assert await ask(stream)
        assert await stream.receive_some() == b""
