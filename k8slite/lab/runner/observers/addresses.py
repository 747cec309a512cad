"""Records who holds a virtual address, and whether it serves."""

from __future__ import annotations

from collections import deque
from collections.abc import Sequence
from typing import Final

import trio

from k8slite.lab.checkers.checker import Checker
from k8slite.lab.checkers.limits.address import (
    ROUND_SECONDS,
    SETTLED_PROBES,
    VirtualAddress,
    is_settled,
)
from k8slite.lab.journal import JournalWriter
from k8slite.lab.journal.address_records import AddressHolders, AddressProbe
from k8slite.lab.workloads import NotReady
from k8slite.lab.world import AddressSensor, HasAddresses, World
from raftkv.base.starvation import stretched

ANSWER_SECONDS: Final = 2.0
POLL_SECONDS: Final = 0.1
SETTLE_SECONDS: Final = 10.0
"""The least time that an address gets to settle, also after its recovery timeout."""


class AddressObserver:
    """Probes one address four times a second, without waiting for earlier probes."""

    def __init__(
        self, check: VirtualAddress, journal: JournalWriter, *, writes_holders: bool
    ) -> None:
        self.check = check
        self._journal = journal
        self._writes_holders = writes_holders
        self.scope = trio.CancelScope()
        """Cancelling it ends the observation."""
        self._state: AddressHolders | None = None
        self._probes = deque[AddressProbe](maxlen=4 * SETTLED_PROBES)

    async def run(self, world: HasAddresses) -> None:
        with self.scope, world.open_address(self.check.at, self.check.path) as sensor:
            async with trio.open_nursery() as nursery:
                while True:
                    now = self._journal.now()
                    if sensor.has_port:
                        nursery.start_soon(self._probe, sensor, now, None)
                    state = (await sensor.holders(ROUND_SECONDS))._replace(t=now)
                    if not sensor.has_port:
                        nursery.start_soon(self._probe, sensor, now, state)
                    is_new = self._state is None or state[1:] != self._state[1:]
                    self._state = state
                    if is_new and self._writes_holders:
                        self._journal.write(state)

    async def _probe(self, sensor: AddressSensor, t: float, state: AddressHolders | None) -> None:
        """Send a request, or for an address without a port, judge its `state`."""
        error = "no answer in time"
        alternatives: list[str] = []
        async with trio.open_nursery() as nursery:
            # Whether a failure was avoidable is decided by what worked at about the same time.
            has_failed = trio.Event()
            nursery.start_soon(_find_alternatives, sensor, has_failed, alternatives)
            # A request that may take longer than the limit would hide a gap.
            with trio.move_on_after(stretched(min(ANSWER_SECONDS, self.check.max_gap))):
                if state is None:
                    error = await sensor.request()
                else:
                    error = "" if state.reachable else "no answer to ARP"
            took = self._journal.now() - t if state is None else 0.0
            has_failed.set()
            if not error:
                nursery.cancel_scope.cancel()
        probe = AddressProbe(t, self.check.probed, sensor.ip, error, (), round(took, 3))
        probe = probe._replace(alternatives=alternatives) if error else probe
        self._probes.append(probe)
        self._journal.write(probe)

    @property
    def problem(self) -> str:
        """Why the address does not serve now, or ""."""
        latest = max(self._probes, default=None)
        if latest is None or self._state is None:
            return "it has not answered yet"
        if latest.error and not self._state.holders:
            return "no node answers ARP for it"
        return latest.error

    def is_settled(self, since: float) -> bool:
        """Whether it has had one holder that serves, judged by the probes sent after `since`."""
        return is_settled([probe for probe in self._probes if probe.t >= since], self._state)


async def _find_alternatives(
    sensor: AddressSensor, has_failed: trio.Event, found: list[str]
) -> None:
    with trio.move_on_after(ROUND_SECONDS):
        await has_failed.wait()
    with trio.move_on_after(stretched(ANSWER_SECONDS) - ROUND_SECONDS):
        await sensor.find_alternatives(found.append)
    found.sort()


def start_observers(
    world: World, expect: Sequence[Checker], journal: JournalWriter, nursery: trio.Nursery
) -> list[AddressObserver]:
    """Observe each address that a check names."""
    observers: list[AddressObserver] = []
    if not isinstance(world, HasAddresses):
        return observers
    entries = [check for check in expect if isinstance(check, VirtualAddress)]
    entries.sort(key=lambda check: check.max_gap, reverse=True)
    checks = {check.probed: check for check in entries}  # the strictest of each address
    ips: set[str] = set()
    for check in checks.values():
        ip = world.ip_of(check.at)
        observers.append(AddressObserver(check, journal, writes_holders=ip not in ips))
        ips.add(ip)
        nursery.start_soon(observers[-1].run, world)
    return observers


async def wait_serving(observers: Sequence[AddressObserver], seconds: float) -> None:
    """Wait until each address serves, or raise NotReady. Two holders are left to the check."""
    with trio.move_on_after(seconds):
        while any(observer.problem for observer in observers):
            await trio.sleep(POLL_SECONDS)
    for observer in observers:
        if problem := observer.problem:
            at = observer.check.at
            raise NotReady(f"the address {at} does not serve before the first step: {problem}")
    await wait_settled(observers, 0.0, SETTLE_SECONDS)


async def finish(observers: Sequence[AddressObserver], since: float) -> None:
    """Stop observing each address as soon as it is settled, or its time is up.

    The check judges the last probes, which must not fall into a later, harmless handover.
    """

    async def finish_one(observer: AddressObserver) -> None:
        await wait_settled([observer], since, SETTLE_SECONDS)
        observer.scope.cancel()

    async with trio.open_nursery() as nursery:
        for observer in observers:
            nursery.start_soon(finish_one, observer)


async def wait_settled(observers: Sequence[AddressObserver], since: float, seconds: float) -> None:
    """Wait up to `seconds` until each address has one holder that serves."""
    with trio.move_on_after(seconds):
        while not all(observer.is_settled(since) for observer in observers):
            await trio.sleep(POLL_SECONDS)
