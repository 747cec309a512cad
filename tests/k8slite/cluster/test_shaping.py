"""Delays and limits of connections, and the faults of disks and clocks, on virtual time."""

from contextlib import aclosing, asynccontextmanager

import pytest
import trio
from trio.testing import memory_stream_pair, wait_all_tasks_blocked

from k8slite.cluster.control_socket.messages import to_json
from k8slite.lab.faults.pod_faults import Chance, PodFault, Shaping
from k8slite.lab.injection.processes.faulty_host import FaultyHost
from k8slite.lab.injection.processes.pods.relayed_net import RelayedNet
from k8slite.lab.injection.processes.pods.relays import PodFilter, SetFilters
from k8slite.lab.injection.processes.shaping import Shaper, relay
from raftkv.base.host import Address
from raftkv.base.linux.host import TcpNet


@asynccontextmanager
async def connection(out, back):
    (client, near), (far, server) = memory_stream_pair(), memory_stream_pair()
    async with trio.open_nursery() as nursery:
        nursery.start_soon(relay, near, far, out, back)
        yield client, server
        nursery.cancel_scope.cancel()


async def receive(stream, size):
    data = b""
    while len(data) < size:
        data += await stream.receive_some()
    return data


async def test_each_direction_has_its_own_delay_and_jitter_keeps_the_order(autojump_clock):
    out, back = Shaper(), Shaper()
    out.set(0.2, 0.1)
    async with connection(out, back) as (client, server):
        times = []
        for _ in range(50):
            began = trio.current_time()
            await client.send_all(b"?")
            await server.send_all(await server.receive_some())
            await client.receive_some()
            times.append(trio.current_time() - began)
        assert 0.1 <= min(times) < 0.19
        assert 0.21 < max(times) <= 0.3
        for number in range(200):
            await client.send_all(bytes([number]))
            await trio.sleep(0.001)
        await client.send_eof()
        assert await receive(server, 200) == bytes(range(200))
        assert await server.receive_some() == b""
    assert (out.shaped_bytes, back.shaped_bytes) == (250, 0)


async def test_connections_share_a_rate_and_healing_delivers_the_backlog(autojump_clock):
    out, back = Shaper(), Shaper()
    out.set(rate=1000)
    async with connection(out, back) as (a, a_server), connection(out, back) as (b, b_server):
        await a.send_all(bytes(2000))
        await b.send_all(bytes(1_000_000))
        await receive(a_server, 2000)
        assert trio.current_time() == pytest.approx(4, abs=0.1)
        out.set()
        await receive(b_server, 1_000_000)
        assert trio.current_time() == pytest.approx(4, abs=0.1)


async def test_a_cut_holds_back_data_and_failures_until_it_is_healed(autojump_clock):
    out, back = Shaper(), Shaper()
    async with connection(out, back) as (a, a_server), connection(out, back) as (b, b_server):
        out.set(loss=1)
        await a.send_all(b"held")
        await a_server.send_all(b"passes")
        assert await a.receive_some() == b"passes"
        await b.aclose()
        await b_server.send_all(b"to a closed stream")
        for server in (a_server, b_server):
            with trio.move_on_after(100) as waited:
                await server.receive_some()
            assert waited.cancelled_caught
        out.set()
        assert [await a_server.receive_some(), await b_server.receive_some()] == [b"held", b""]
        assert trio.current_time() == 200
    assert out.lost_packets > 0 == back.lost_packets


async def test_a_lossy_link_stalls_but_keeps_up_with_a_busy_sender(autojump_clock):
    out, back = Shaper(), Shaper()
    out.set(loss=0.2)
    async with connection(out, back) as (client, server):
        for number in range(2000):
            await client.send_all(bytes([number % 256]))
            await trio.sleep(0.01)
        assert await receive(server, 2000) == bytes(number % 256 for number in range(2000))
    assert out.lost_packets > 0
    assert trio.current_time() < 60  # a timeout of its own for each loss would take 130 s


async def test_a_sync_that_hangs_returns_when_it_is_healed(autojump_clock):
    host, synced = FaultyHost(), []

    async def sync():
        synced.append(trio.current_time())

    host.set_syncs(0.5, False)
    await host.slowly(sync)
    host.set_syncs(0.5, True)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(host.slowly, sync)
        await trio.sleep(100)
        host.set_syncs(0.5, False)
    assert synced == [0.5, 100.5]
    assert host.counters["syncs"] == 2


def test_a_skewed_clock_is_also_seen_by_those_who_had_it_before():
    host = FaultyHost(clock=lambda: 1000.0)
    now = host.now
    host.clock_offset = -30
    assert now() == 970


async def test_a_fault_of_a_pod_takes_over_a_connection_that_is_in_use(nursery):
    net, heard = RelayedNet(TcpNet(), nursery), trio.Event()
    cut = PodFault(pods=(), incoming=True, effect=Shaping(loss=Chance(1.0)))

    async def tell(*filters):
        return await net.handle(to_json(SetFilters(filters)))

    async def hear():
        assert await proxy.receive_some() == b"answer"
        heard.set()

    with trio.fail_after(30):
        async with aclosing(await net.listen(Address("127.0.0.1", 0))) as listener:
            proxy, pod = await net.open_stream(listener.address), await listener.accept()
        async with proxy, pod:
            nursery.start_soon(hear)
            await wait_all_tasks_blocked()
            await tell(on_pod := PodFilter(7, cut, ("7f000001",)))
            await pod.send_all(b"answer")
            while not (await tell(on_pod)).get("7", {}).get("packets dropped"):
                await trio.sleep(0.01)
            assert not heard.is_set()
            await tell()
            await heard.wait()
            await proxy.send_all(b"request")
            await proxy.send_eof()
            assert [await pod.receive_some(), await pod.receive_some()] == [b"request", b""]
