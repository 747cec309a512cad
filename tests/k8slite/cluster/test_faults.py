"""Which processes are told about a network fault; and the socket filter, tested in the kernel."""

from __future__ import annotations

import ctypes
import itertools
import random
import socket
import struct
from types import SimpleNamespace

import pytest
import trio
import trio.testing

from k8slite.cluster.settings.place import Place
from k8slite.cluster.settings.spec import ClusterSpec, components
from k8slite.lab.faults.effects import LinkState
from k8slite.lab.faults.values import resolve
from k8slite.lab.faults.vocabulary import make_fault
from k8slite.lab.injection.processes.addresses import Pattern, hosts_of, patterns_of, source_of
from k8slite.lab.injection.processes.faulty_net import FaultyNet, can_filter, program
from k8slite.lab.injection.processes.links import (
    dropped_by_switch,
    links_of,
    switch_cuts,
    switch_rules,
    unlearned_ports,
)
from k8slite.lab.targets.resolution import Process, Snapshot
from raftkv.base.host import Address

SO_ATTACH_FILTER = 26
PLACE = Place(port=6443, slot=3, first_port=20_000)
PROCESSES = ClusterSpec()
CONTAINERS = ClusterSpec(runtime="oci", proxy="iptables", fast=True)
ON_A_SWITCH = Place(
    port=6443, slot=3, first_port=20_000, relayed=False, bridge="10.89.7.1", subnet="10.89.7.0/24"
)


def test_hosts_are_components_and_whole_nodes() -> None:
    assert hosts_of(ClusterSpec(control_planes=1, nodes=2)) == [
        "raftkv-1",
        "apiserver-1",
        "controller-manager-1",
        "node-1",
        "node-2",
        "scheduler-1",
    ]


def fault(kind, target, *peers, **options):
    processes = tuple(Process(c.name, c.role, c.node) for c in components(PROCESSES))
    made = make_fault(kind, target=target, peers=peers or None, **options)
    return resolve(made, Snapshot(processes), random.Random(0))


CUT, WHOLE = LinkState(1.0), LinkState()


def test_a_fault_lies_between_one_and_the_others() -> None:
    wall = fault("partition", "raftkv-2", "raftkv-1")
    assert links_of("raftkv-1", [wall], PROCESSES) == {"raftkv-2": (CUT, CUT)}
    assert links_of("raftkv-2", [wall], PROCESSES) == {"raftkv-1": (CUT, CUT)}
    assert links_of("raftkv-3", [wall], PROCESSES) == {}
    alone = fault("partition", "raftkv-2", direction="to")
    assert set(links_of("raftkv-2", [alone], PROCESSES)) == set(hosts_of(PROCESSES)) - {"raftkv-2"}
    assert links_of("node-1", [alone], PROCESSES) == {"raftkv-2": (WHOLE, CUT)}


@pytest.mark.parametrize("spec", [PROCESSES, CONTAINERS])
def test_everybody_has_addresses_of_his_own(spec: ClusterSpec) -> None:
    place = ON_A_SWITCH if spec.bridged else PLACE
    of = {host: set(patterns_of(host, spec, place)) for host in hosts_of(spec)}
    for one, other in itertools.combinations(of, 2):
        assert of[one].isdisjoint(of[other])
    sources = [source_of(host, spec, place) for host in of]
    assert len({*sources} - {""}) == len(of) - (2 if spec.bridged else 0)


def wires(rules):
    jumps = [line.split() for line in rules.splitlines() if line.startswith("-A FORWARD")]
    return {(words[5], words[7]) for words in jumps}


def test_a_node_that_is_cut_off_loses_its_wires_and_nobody_else_does() -> None:
    alone = fault("partition", "node-1")
    assert wires(switch_rules({1: alone}, CONTAINERS)) == {
        ("node-1", "node-2"),
        ("node-2", "node-1"),
        ("node-1", "host"),
        ("host", "node-1"),
    }
    # ... so its processes need no filter, and the others need none against it.
    for host in hosts_of(CONTAINERS):
        assert links_of(host, [alone], CONTAINERS) == {}
    deaf = fault("partition", "node-1", direction="from")
    assert wires(switch_rules({1: deaf}, CONTAINERS)) == {("node-2", "node-1"), ("host", "node-1")}


def test_arp_stops_only_where_both_directions_lose_everything() -> None:
    def cuts(*faults):
        found = switch_cuts(dict(enumerate(faults)), CONTAINERS, ON_A_SWITCH)
        return {(cut.source, cut.destination) for cut in found}

    alone = fault("partition", "node-1")
    assert cuts(alone) == wires(switch_rules({1: alone}, CONTAINERS))
    deaf, mute = (fault("partition", "node-1", direction=way) for way in ("from", "to"))
    assert cuts(deaf) == cuts(fault("drop", "node-1")) == set()
    assert cuts(deaf, mute) == cuts(alone)
    assert cuts(fault("partition", "node-1", "apiserver-2")) == set()


def test_the_switch_learns_no_address_from_a_node_that_is_cut_off():
    def unlearned(*faults):
        cuts = switch_cuts(dict(enumerate(faults)), CONTAINERS, ON_A_SWITCH)
        return unlearned_ports(cuts, CONTAINERS)

    assert unlearned(fault("partition", "node-1")) == ("node-1",)
    assert unlearned() == unlearned(fault("partition", "node-1", direction="to")) == ()
    assert unlearned(fault("partition", "node-1", "node-2")) == ()  # clients reach both


def test_a_part_of_the_control_plane_is_walled_off_by_the_processes() -> None:
    wall = fault("partition", "node-1", "apiserver-2", "node-2")
    assert "host" not in switch_rules({1: wall}, CONTAINERS)
    assert links_of("node-1", [wall], CONTAINERS) == {"apiserver-2": (CUT, CUT)}
    assert links_of("apiserver-2", [wall], CONTAINERS) == {"node-1": (CUT, CUT)}
    assert switch_rules({1: fault("partition", "raftkv-1")}, CONTAINERS) == ""
    assert switch_rules({1: fault("delay", "node-1")}, CONTAINERS) == ""


def test_the_switch_counts_for_each_fault_in_both_families() -> None:
    saved = (
        "[9:540] -A FORWARD -m physdev --physdev-in node-1 --physdev-out host -j fault-7\n"
        "[9:540] -A fault-7 -j DROP\n[0:0] -A fault-12 -j DROP\n[2:160] -A fault-7 -j DROP\n"
    )
    assert dropped_by_switch(saved) == {7: 11, 12: 0}


def connects(listener: socket.socket, source: str) -> bool:
    with socket.socket() as client:
        client.settimeout(0.3)
        client.bind((source, 0))
        try:
            client.connect(listener.getsockname())
        except TimeoutError:
            return False
        return True


@pytest.mark.skipif(not can_filter(), reason="needs CAP_NET_ADMIN to filter TCP sockets")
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


async def test_a_delay_takes_over_a_connection_that_is_in_use(nursery) -> None:
    component = SimpleNamespace(name="raftkv-1", node="")
    context = SimpleNamespace(spec=PROCESSES, place=PLACE, component=component, abroad=None)
    net, heard = FaultyNet(context, [], nursery), []
    listener = await net.listen(Address("127.0.0.1", 0))
    net._peers[listener.address] = "raftkv-2"

    async def hear():
        heard.append(await ours.receive_some())

    with trio.fail_after(30):
        async with await net.open_stream(listener.address) as ours, trio.open_nursery() as waiting:
            theirs = await listener.accept()
            waiting.start_soon(hear)
            await trio.testing.wait_all_tasks_blocked()
            for _ in range(2):  # a second fault adds no second relay
                net.set_links({"raftkv-2": {"to": [0.01], "from": [0.01]}})
            theirs.socket._sock.send(b"hello")  # before the relay has begun to run
            await ours.send_all(b"hi")
            assert await theirs.receive_some() == b"hi"
            while not heard:
                await trio.sleep(0.01)
        assert await theirs.receive_some() == b""
    await theirs.aclose()
    await listener.aclose()
    assert heard == [b"hello"]
    assert net.counters() == {"to raftkv-2": 2, "from raftkv-2": 5}
