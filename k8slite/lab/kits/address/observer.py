"""Records who holds a virtual address, and whether it serves."""

from __future__ import annotations

import contextlib
import math
from collections import deque
from collections.abc import Sequence
from typing import Final

import attrs
import trio

from k8slite.api import meta
from k8slite.api.kinds import PODS
from k8slite.api.meta import Obj
from k8slite.client.errors import REQUEST_ERRORS
from k8slite.lab.journal import FaultStarted, JournalWriter, Phase, Record
from k8slite.lab.journal.address_records import AddressHolders, AddressProbe, AddressPrograms
from k8slite.lab.kits.address.checks import (
    ROUND_SECONDS,
    SETTLED_PROBES,
    VirtualAddress,
    is_settled,
)
from k8slite.lab.scenario.addresses import addresses_in
from k8slite.lab.scenario.observer import Observer, ObserverContext
from k8slite.lab.scenario.values import Scenario
from k8slite.lab.targets.addresses import ENDPOINT, split_address
from k8slite.lab.workloads import NotReady
from k8slite.lab.world import AddressSensor, HasAddresses, World
from raftkv.base.starvation import stretched

ANSWER_SECONDS: Final = 2.0
POLL_SECONDS: Final = 0.1
SETTLE_SECONDS: Final = 10.0
"""The least time that an address gets to settle, also after its recovery timeout."""


class _Prober:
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


class AddressObserver(Observer):
    """Observes each address that a check names."""

    kind = "address"

    def __init__(self, context: ObserverContext) -> None:
        super().__init__(context)
        self._probers: list[_Prober] = []
        self._healed = math.inf

    @classmethod
    def with_checks(cls, scenario: Scenario, world: World) -> Scenario:
        if not isinstance(world, HasAddresses):
            return scenario
        return with_address_checks(scenario, world.ip_of(ENDPOINT))

    @classmethod
    def wanted(cls, scenario: Scenario, world: World) -> bool:
        has_check = any(isinstance(check, VirtualAddress) for check in scenario.checkers)
        return has_check and isinstance(world, HasAddresses)

    def _start(self) -> None:
        context, world = self.context, self.context.world
        assert isinstance(world, HasAddresses)
        entries = [each for each in context.scenario.checkers if isinstance(each, VirtualAddress)]
        entries.sort(key=lambda check: check.max_gap, reverse=True)
        checks = {check.probed: check for check in entries}  # the strictest of each address
        ips: set[str] = set()
        for check in checks.values():
            ip = world.ip_of(check.at)
            self._probers.append(_Prober(check, context.journal, writes_holders=ip not in ips))
            ips.add(ip)
            context.nursery.start_soon(self._probers[-1].run, world)

    async def wait_ready(self, seconds: float) -> None:
        """Wait until each address serves, or raise NotReady. Two holders are left to the check."""
        self._start()
        with trio.move_on_after(seconds):
            while any(prober.problem for prober in self._probers):
                await trio.sleep(POLL_SECONDS)
        for prober in self._probers:
            if problem := prober.problem:
                at = prober.check.at
                raise NotReady(f"the address {at} does not serve before the first step: {problem}")
        await self._record_programs()
        await _wait_settled(self._probers, 0.0, SETTLE_SECONDS)

    async def _record_programs(self) -> None:
        journal = self.context.journal
        with contextlib.suppress(*REQUEST_ERRORS), trio.move_on_after(stretched(ANSWER_SECONDS)):
            pods = filter(may_add_addresses, (await self.context.api.list(PODS)).items)
            nodes = {meta.key(pod): pod["spec"].get("nodeName", "") for pod in pods}
            journal.write(AddressPrograms(journal.now(), nodes))

    def saw_record(self, record: Record) -> None:
        if isinstance(record, Phase) and record.name == "recovery":
            self._healed = record.t
        elif isinstance(record, FaultStarted) and any(t.startswith("pod/") for t in record.targets):
            self.context.nursery.start_soon(self._record_programs)

    async def recover(self, seconds: float) -> None:
        await _wait_settled(self._probers, self._healed, max(seconds, SETTLE_SECONDS))

    async def finish(self) -> None:
        """Stop observing each address as soon as it is settled, or its time is up.

        The check judges the last probes, which must not fall into a later, harmless handover.
        """

        async def finish_one(prober: _Prober) -> None:
            await _wait_settled([prober], self._healed, SETTLE_SECONDS)
            prober.scope.cancel()

        async with trio.open_nursery() as nursery:
            for prober in self._probers:
                nursery.start_soon(finish_one, prober)


def may_add_addresses(pod: Obj) -> bool:
    """Whether a pod can change the interfaces of its node."""
    spec = pod["spec"]
    containers = (*spec.get("initContainers", ()), *spec["containers"])
    contexts = [container.get("securityContext", {}) for container in containers]
    added = {name for each in contexts for name in each.get("capabilities", {}).get("add", ())}
    is_privileged = any(each.get("privileged") for each in contexts)
    is_allowed = is_privileged or bool(added & {"NET_ADMIN", "CAP_NET_ADMIN", "ALL"})
    return is_allowed and bool(spec.get("hostNetwork"))


async def _wait_settled(probers: Sequence[_Prober], since: float, seconds: float) -> None:
    """Wait up to `seconds` until each address has one holder that serves."""
    with trio.move_on_after(seconds):
        while not all(prober.is_settled(since) for prober in probers):
            await trio.sleep(POLL_SECONDS)


def with_address_checks(scenario: Scenario, endpoint_ip: str) -> Scenario:
    """Add a check with the default limits for the endpoint, and for each address without one."""

    def host_of(address: str) -> str:
        host = split_address(address)[0]
        return ENDPOINT if host == endpoint_ip else host

    entries = (entry.at for entry in scenario.expect if isinstance(entry, VirtualAddress))
    # An IP address alone is checked only by ARP, which does not show that the API is served.
    checked = {host_of(address) for address in entries if address != endpoint_ip}
    added = []
    named = [address for _, address in addresses_in(scenario)]
    for address in [ENDPOINT, *named] if endpoint_ip else named:
        if host_of(address) not in checked:
            checked.add(host_of(address))
            added.append(VirtualAddress(at=address))
    return attrs.evolve(scenario, expect=(*scenario.expect, *added))
