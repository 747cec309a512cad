"""The observer of addresses waits for each to serve, before the steps and after them."""

import contextlib
from types import SimpleNamespace

import pytest
import trio

from k8slite.lab.journal import Phase
from k8slite.lab.journal.address_records import AddressHolders, AddressProbe, AddressPrograms
from k8slite.lab.kits.address.observer import AddressObserver
from k8slite.lab.scenario.values import Scenario
from k8slite.lab.workloads import NotReady

IP = "10.89.0.100"


class World:
    """A cluster whose endpoint refuses requests until `serves_at`. It is its own sensor."""

    node_subnet = "10.89.0.0/24"
    reach_address = open_user_api = NotImplemented
    ip = IP
    has_port = True

    def __init__(self, serves_at):
        self.serves_at = serves_at
        self.records = []

    def observer(self, nursery):
        scenario = AddressObserver.with_checks(Scenario(), self)
        assert AddressObserver.wanted(scenario, self)
        journal = SimpleNamespace(write=self.records.append, now=trio.current_time)
        context = SimpleNamespace(scenario=scenario, world=self, journal=journal, nursery=nursery)
        context.api = self
        return AddressObserver(context)

    async def list(self, kind):
        spec = {"hostNetwork": True, "containers": [{"securityContext": {"privileged": True}}]}
        pod = {"metadata": {"namespace": "net", "name": "vip"}, "spec": {**spec, "nodeName": "a"}}
        return SimpleNamespace(items=[pod])

    def ip_of(self, address):
        return IP

    def open_address(self, address, path):
        return contextlib.nullcontext(self)

    async def holders(self, seconds):
        await trio.sleep(seconds)
        return AddressHolders(0, IP, ["node-1"], ["node-1"])

    async def request(self):
        return "refused" if trio.current_time() < self.serves_at else ""

    async def find_alternatives(self, report):
        report("node-2")


async def test_no_step_begins_unless_the_address_serves(nursery, autojump_clock):
    with pytest.raises(NotReady, match="does not serve before the first step: refused"):
        await World(serves_at=99).observer(nursery).wait_ready(5)


async def test_only_probes_after_the_healing_show_that_it_has_recovered(nursery, autojump_clock):
    world = World(serves_at=3)
    observer = world.observer(nursery)
    await observer.wait_ready(5)
    programs = [each.nodes for each in world.records if isinstance(each, AddressPrograms)]
    assert programs == [{"net/vip": "a"}]
    world.serves_at = trio.current_time() + 20
    observer.saw_record(Phase(trio.current_time(), "recovery"))
    await observer.recover(60)
    assert world.serves_at < trio.current_time() < world.serves_at + 5
    await observer.finish()
    count = len(world.records)
    await trio.sleep(5)
    assert len(world.records) == count
    assert [each.error for each in world.records if isinstance(each, AddressProbe)][-1] == ""
