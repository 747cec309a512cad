"""Which processes are told about a network fault; and the socket filter, tested in the kernel."""

from __future__ import annotations

import ctypes
import itertools
import socket
import struct

import pytest

from k8slite.cluster.chaos.faults import (
    Fault,
    Link,
    Pattern,
    hosts_of,
    links_of,
    patterns_of,
    source_of,
    switch_rules,
)
from k8slite.cluster.chaos.faulty_net import SO_ATTACH_FILTER, program
from k8slite.cluster.spec import ClusterSpec, Place

PLACE = Place(port=6443, slot=3, first_port=20_000)
PROCESSES = ClusterSpec()
CONTAINERS = ClusterSpec(runtime="oci", proxy="iptables")
ON_A_SWITCH = Place(
    port=6443, slot=3, first_port=20_000, relayed=False, bridge="10.89.7.1", subnet="10.89.7.0/24"
)


def test_hosts_are_components_and_whole_nodes() -> None:
    assert hosts_of(ClusterSpec(control_planes=1, nodes=2)) == [
        "raftkv-1", "apiserver-1", "controller-manager-1", "node-1", "node-2", "scheduler-1",
    ]  # fmt: skip


def test_a_fault_lies_between_one_and_the_others() -> None:
    wall = Fault("raftkv-2", ("raftkv-1",), loss=1.0)
    assert links_of("raftkv-1", [wall], PROCESSES) == {"raftkv-2": Link(1.0)}
    assert links_of("raftkv-2", [wall], PROCESSES) == {"raftkv-1": Link(1.0)}
    assert links_of("raftkv-3", [wall], PROCESSES) == {}
    alone = Fault("raftkv-2", loss=1.0)
    assert set(links_of("raftkv-2", [alone], PROCESSES)) == set(hosts_of(PROCESSES)) - {"raftkv-2"}
    assert links_of("node-1", [alone], PROCESSES) == {"raftkv-2": Link(1.0)}


def test_faults_add_up() -> None:
    faults = [Fault("raftkv-1", delay=0.1), Fault("raftkv-2", ("raftkv-1",), delay=0.2)]
    faults += [Fault("raftkv-1", loss=0.5), Fault("raftkv-2", loss=0.5)]
    assert links_of("raftkv-1", faults, PROCESSES)["raftkv-2"] == Link(0.75, 0.1 + 0.2)


@pytest.mark.parametrize("spec", [PROCESSES, CONTAINERS])
def test_everybody_has_addresses_of_his_own(spec: ClusterSpec) -> None:
    place = ON_A_SWITCH if spec.bridged else PLACE
    of = {host: set(patterns_of(host, spec, place)) for host in hosts_of(spec)}
    for one, other in itertools.combinations(of, 2):
        assert of[one].isdisjoint(of[other])
    sources = [source_of(host, spec, place) for host in of]
    assert len({*sources} - {""}) == len(of) - (2 if spec.bridged else 0)


def test_a_node_that_is_cut_off_loses_its_wires_and_nobody_else_does() -> None:
    rules = switch_rules([Fault("node-1", loss=1.0)], CONTAINERS).splitlines()
    drops = [line.split() for line in rules if line.startswith("-A")]
    assert {(d[5], d[7]) for d in drops} == {
        ("node-1", "node-2"), ("node-2", "node-1"), ("node-1", "host"), ("host", "node-1"),
    }  # fmt: skip
    # ... so its processes need no filter, and the others need none against it.
    for host in hosts_of(CONTAINERS):
        assert links_of(host, [Fault("node-1", loss=1.0)], CONTAINERS) == {}


def test_a_part_of_the_control_plane_is_walled_off_by_the_processes() -> None:
    wall = Fault("node-1", ("apiserver-2", "node-2"), loss=1.0)
    assert "host" not in switch_rules([wall], CONTAINERS)
    assert links_of("node-1", [wall], CONTAINERS) == {"apiserver-2": Link(1.0)}
    assert links_of("apiserver-2", [wall], CONTAINERS) == {"node-1": Link(1.0)}
    assert switch_rules([Fault("raftkv-1", loss=1.0)], CONTAINERS) == ""


def connects(listener: socket.socket, source: str) -> bool:
    with socket.socket() as client:
        client.settimeout(0.3)
        client.bind((source, 0))
        try:
            client.connect(listener.getsockname())
        except TimeoutError:
            return False
        return True


def test_a_filter_drops_what_comes_from_there_and_nothing_else() -> None:
    with socket.create_server(("127.0.0.1", 0)) as listener, socket.socket() as taken:
        taken.bind(("127.0.0.9", 0))
        port = taken.getsockname()[1]
        code = program({Pattern("127.0.0.7"): 1.0, Pattern("127.0.0.8", port): 1.0})
        buffer = ctypes.create_string_buffer(code, len(code))
        value = struct.pack("HP", len(code) // 8, ctypes.addressof(buffer))
        listener.setsockopt(socket.SOL_SOCKET, SO_ATTACH_FILTER, value)
        assert not connects(listener, "127.0.0.7")
        assert connects(listener, "127.0.0.8")  # from another port
        assert connects(listener, "127.0.0.10")
        with socket.socket() as client:
            client.settimeout(0.3)
            client.bind(("127.0.0.8", port))
            with pytest.raises(TimeoutError):
                client.connect(listener.getsockname())


def test_a_filter_by_chance_loses_some() -> None:
    """UDP datagrams are not sent again: with a loss of 30 %, about 600 of 2,000 are missing."""
    with (
        socket.socket(type=socket.SOCK_DGRAM) as receiver,
        socket.socket(type=socket.SOCK_DGRAM) as sender,
    ):
        receiver.bind(("127.0.0.1", 0))
        sender.bind(("127.0.0.7", 0))
        code = program({Pattern("127.0.0.7"): 0.3})
        buffer = ctypes.create_string_buffer(code, len(code))
        value = struct.pack("HP", len(code) // 8, ctypes.addressof(buffer))
        receiver.setsockopt(socket.SOL_SOCKET, SO_ATTACH_FILTER, value)
        receiver.setblocking(False)
        got = 0
        for _ in range(2000):
            sender.sendto(b"x", receiver.getsockname())
            try:
                got += len(receiver.recv(10))
            except BlockingIOError:
                continue
        assert 1250 < got < 1550  # seven standard deviations
