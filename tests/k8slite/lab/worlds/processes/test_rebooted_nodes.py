"""A load returns to a rebooted node only when that node reaches the load's target."""

import contextlib
import itertools
import socket
from collections import Counter

from k8slite.lab.worlds.processes.rebooted_nodes import RebootedNodes
from raftkv.base.host import Address
from tests.waiting import eventually


def test_a_node_is_skipped_after_each_reboot_until_it_can_connect():
    reboots, boots, clock = {}, {"node-1": 100}, itertools.count()
    nodes = RebootedNodes(reboots, lambda node, address: socket.socket(), boots.get)
    with contextlib.closing(nodes), socket.socket() as server:
        server.bind(("127.0.0.1", 0))

        def is_usable():
            return nodes.is_usable("node-1", Address(*server.getsockname()), next(clock))

        assert is_usable()
        reboots["node-1"] = 1
        assert not any(is_usable() for _ in range(20))
        server.listen()
        eventually(is_usable)
        reboots["node-1"] = 2
        assert not is_usable()
        eventually(is_usable)
        boots["node-1"] = None  # an agent reboots the node
        assert not any(is_usable() for _ in range(20))
        boots["node-1"] = 101
        assert not is_usable()
        eventually(is_usable)


def test_the_usable_nodes_share_the_requests_equally():
    boots = {"node-1": 100, "node-2": 100, "node-3": 100}
    clock = itertools.count()
    nodes = RebootedNodes({}, lambda node, address: socket.socket(), boots.get)

    def shares():
        address = Address("127.0.0.1", 0)
        return Counter(nodes.next_node([*boots], address, next(clock)) for _ in range(12))

    with contextlib.closing(nodes):
        nodes.next_node([*boots], Address("127.0.0.1", 0), next(clock))
        boots["node-2"] = 101  # it has rebooted before its first turn
        assert shares() == {"node-1": 6, "node-3": 6}
        boots.update({"node-1": None, "node-3": None})
        assert shares() == {"node-1": 4, "node-2": 4, "node-3": 4}
