"""Simulated hosts, networks, disks and clocks for trio programs. One seed decides a whole run.

    async def scenario(world: netsim.World) -> None:
        server = world.host("server")
        server.start(serve, server)
        with world.partition("client", "server"):
            ...

    netsim.run(7, scenario)

`open_relay` injects the same network faults between real processes.

Each link, disk and host has its own random number generator, so an extra message on one link does
not change the random choices elsewhere.

A crash cancels the host's tasks. Their `finally` blocks still run, but cannot save or send
anything, because the host's files and connections stop working at the moment of the crash.

    world.py hosts.py life.py       a simulated world, its hosts, and their restarts; start here
    net.py streams.py link.py       a host's network, TCP connections, and one-way links
    disk.py                         a disk that crashes like a real one
    faults.py swarm.py              faults as context managers, and random plans of them
    fabric.py timeline.py trace.py  the shared state, the future events, and the log of a run
    determinism.py seeds.py         make trio deterministic, and derive random streams
    relay.py forwarding.py          network faults on real connections
    errors.py                       the errors for wrong use
"""

from netsim.disk import DiskSettings, SimDisk
from netsim.errors import AddressTaken, HostDown, NetsimError, UnknownHost, UnsupportedTrio
from netsim.hosts import SimHost
from netsim.link import LinkSettings
from netsim.relay import Relay, open_relay
from netsim.swarm import Fault, carry_out, core_only, draw_plan
from netsim.world import Outcome, World, open_world, run

__all__ = [
    "AddressTaken",
    "DiskSettings",
    "Fault",
    "HostDown",
    "LinkSettings",
    "NetsimError",
    "Outcome",
    "Relay",
    "SimDisk",
    "SimHost",
    "UnknownHost",
    "UnsupportedTrio",
    "World",
    "carry_out",
    "core_only",
    "draw_plan",
    "open_relay",
    "open_world",
    "run",
]
