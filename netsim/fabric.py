"""The state shared by all simulated hosts: timeline, trace, links, names and addresses.

Owns the links, which are created on first use. Does not depend on streams or disks.
"""

from __future__ import annotations

import random
import socket
import zlib
from collections.abc import Callable

import trio

from netsim.errors import AddressTaken
from netsim.life import Machine
from netsim.link import Link, LinkSettings
from netsim.seeds import stream
from netsim.timeline import Timeline
from netsim.trace import Trace

LOOPBACK = LinkSettings(latency=0.00002, jitter=0.00001)


class Fabric:
    """The links between machines, and the timeline of their deliveries."""

    def __init__(
        self, seed: int, settings: LinkSettings, now: Callable[[], float], trace: Trace
    ) -> None:
        self.seed = seed
        self.settings = settings
        self.now = now
        self.trace = trace
        self.timeline = Timeline()
        self.machines: dict[str, Machine] = {}
        self._links: dict[tuple[str, str], Link] = {}
        self._owners: dict[str, str] = {}
        self._connections = 0
        self.on_link: list[Callable[[Link], None]] = []
        """Called with each new link, so that a fault can reach hosts that are created later."""
        self.detailed = True
        """Whether the trace gets every packet and sync, and other tasks may run before each send.
        Without that, a run is faster, and just as deterministic."""

    def random(self, purpose: str) -> random.Random:
        return stream(self.seed, purpose)

    def note(self, line: str) -> None:
        """Write an event to the trace, such as a fault. The last ones explain a failure."""
        self.trace.add_event(self.now(), line)

    def note_detail(self, line: str) -> None:
        """Trace a high-frequency event, if detailed tracing is enabled."""
        if self.detailed:
            self.trace.add(self.now(), line)

    def note_data(self, what: str, data: bytes) -> None:
        """Write the length and checksum of data to the trace."""
        if self.detailed:
            self.trace.add(self.now(), f"{what} {len(data)} {zlib.crc32(data):08x}")

    async def sleep(self, seconds: float) -> None:
        """Like `trio.sleep`, but on the timeline, which needs no cancel scope and no exception."""
        task = trio.lowlevel.current_task()
        is_waiting = True

        def wake() -> None:
            if is_waiting:
                trio.lowlevel.reschedule(task)

        def abort(_: object) -> trio.lowlevel.Abort:
            nonlocal is_waiting
            is_waiting = False
            return trio.lowlevel.Abort.SUCCEEDED

        self.timeline.at(self.now() + seconds, wake)
        await trio.lowlevel.wait_task_rescheduled(abort)

    def next_connection(self) -> int:
        self._connections += 1
        return self._connections

    def link(self, source: str, target: str) -> Link:
        """The link from one host to another, by name."""
        link = self._links.get((source, target))
        if link is None:
            settings = LOOPBACK if source == target else self.settings
            rng = self.random(f"link {source} {target}")
            link = self._links[source, target] = Link(source, target, settings, rng)
            for listener in self.on_link:
                listener(link)
        return link

    def links(self) -> list[Link]:
        """The links used so far, oldest first."""
        return list(self._links.values())

    def own(self, address: str, host: str) -> None:
        """Assign an address or another name to a host. Raises AddressTaken."""
        if self._owners.setdefault(address, host) != host:
            raise AddressTaken(f"{address} belongs to {self._owners[address]} already")

    def resolve(self, address: str, asker: str) -> tuple[str, str]:
        """Resolve an address as seen from the host `asker`. Returns (host name, address).

        A loopback address without an owner belongs to the asker. Raises socket.gaierror.
        """
        owner = self._owners.get(address)
        if owner is not None:
            return owner, address
        if address in ("localhost", "::1") or address.startswith("127."):
            return asker, "127.0.0.1" if address == "localhost" else address
        raise socket.gaierror(socket.EAI_NONAME, f"Name or service not known: {address!r}")
