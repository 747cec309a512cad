"""A component's packet filter ends with its fault, even on sockets that have no descriptor."""

import contextlib
import select
import socket
import subprocess
import sys
from types import SimpleNamespace

import pytest

from k8slite.cluster.settings.place import Place
from k8slite.cluster.settings.spec import ClusterSpec
from k8slite.lab.injection.processes.addresses import Pattern, source_of
from k8slite.lab.injection.processes.faulty_net import FaultyNet, can_filter, program
from k8slite.lab.injection.processes.socket_filter import SharedFilter
from raftkv.base.host import Address

pytestmark = pytest.mark.skipif(not can_filter(), reason="needs the right to load eBPF filters")

SPEC, PLACE = ClusterSpec(), Place(port=6443, slot=3, first_port=20_000)
PEER = source_of("raftkv-2", SPEC, PLACE)
CUT = {"raftkv-2": {"loss": 1.0}}
FILTER_AND_DIE = """
import os, socket, sys
from k8slite.lab.injection.processes.socket_filter import SharedFilter
shared, sock = SharedFilter(), socket.socket(fileno=0)
shared.replace(bytes.fromhex(sys.argv[1]))
shared.attach(sock)
os.kill(os.getpid(), 9)
"""


@pytest.fixture
async def net(nursery):
    component = SimpleNamespace(name="raftkv-1", node="")
    context = SimpleNamespace(spec=SPEC, place=PLACE, component=component, abroad=None)
    made = FaultyNet(context, [], nursery)
    yield made
    made.set_links({})


@pytest.fixture
def listener():
    with socket.create_server(("127.0.0.1", 0)) as made:
        yield made


def connect(address, seconds=30):
    return socket.create_connection(address, seconds, source_address=(PEER, 0))


def fill(sock):
    """Queue more data than TCP sends without an acknowledgement, and return its size."""
    return sock.send(bytes(1 << 24), socket.MSG_DONTWAIT)


def count_until_eof(sock):
    return sum(map(len, iter(lambda: sock.recv(1 << 20), b"")))


async def test_a_socket_closed_during_a_partition_finishes_afterwards(net, listener):
    with connect(listener.getsockname()) as client:
        with listener.accept()[0] as server:
            net.set_links(CUT)
            size = fill(server)
        net.set_links({})
        assert count_until_eof(client) == size


@pytest.mark.slow
def test_the_socket_of_a_killed_process_finishes(listener):
    command = [sys.executable, "-c", FILTER_AND_DIE, program({Pattern(PEER): 1.0}).hex()]
    with connect(listener.getsockname()) as client:
        with listener.accept()[0] as server:
            assert subprocess.run(command, stdin=server, timeout=60).returncode == -9
            size = fill(server)
        assert count_until_eof(client) == size


def test_a_connection_in_the_accept_queue_follows_the_filter(listener):
    with contextlib.closing(SharedFilter()) as shared:
        shared.attach(listener)
        with connect(listener.getsockname()) as client:
            select.select([listener], [], [], 30)
            shared.replace(program({Pattern(PEER): 1.0}))
            client.send(b"x")
            with listener.accept()[0] as server:
                assert not select.select([server], [], [], 0.1)[0]
                shared.replace(program({}))
                assert select.select([server], [], [], 30)[0]


async def test_a_listener_opened_during_a_partition_is_cut_off(net):
    net.set_links(CUT)
    async with contextlib.aclosing(await net.listen(Address("127.0.0.1", 0))) as late:
        with pytest.raises(TimeoutError):
            connect(late.address, 0.2).close()
        net.set_links({})
        connect(late.address).close()


@pytest.mark.parametrize(
    ("address", "port_offset", "loss", "expected"),
    [
        (PEER, 0, 1.0, range(1)),
        (PEER, 0, 0.3, range(1250, 1550)),  # seven standard deviations
        (PEER, 0, 0.7, range(450, 750)),
        (PEER, -1, 1.0, [2000]),
        ("127.0.0.7", 0, 1.0, [2000]),
    ],
)
def test_only_matching_packets_are_dropped(address, port_offset, loss, expected):
    with (
        contextlib.closing(SharedFilter()) as shared,
        socket.socket(type=socket.SOCK_DGRAM) as receiver,
        socket.socket(type=socket.SOCK_DGRAM) as sender,
    ):
        receiver.bind(("127.0.0.1", 0))
        sender.bind((PEER, 0))
        pattern = Pattern(address, sender.getsockname()[1] + port_offset)
        shared.replace(program({Pattern("192.0.2.1"): 1.0, pattern: loss}))
        shared.attach(receiver)
        received = 0
        for wait in [0] * 1999 + [0.1]:
            sender.sendto(b"x", receiver.getsockname())
            while select.select([receiver], [], [], wait)[0]:
                received += len(receiver.recv(1))
        assert received in expected
