"""A load returns to a rebooted node only when that node reaches the load's target."""

import contextlib
import itertools
import socket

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
