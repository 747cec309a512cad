"""Runs controllers against the fake API server, with caches that a test can hold back."""

import trio

from k8slite.api.kinds import EVENTS
from k8slite.api.status import service_unavailable
from k8slite.client.informer import SharedInformers
from k8slite.controllers.context import Context
from tests.k8slite.client.fake_api import FakeApi
from tests.k8slite.client.world import MemoryHost
from tests.k8slite.controllers.memory_volumes import MemoryVolumes

DELETING = {"deletionTimestamp": "2023-11-14T22:13:20Z"}


def with_metadata(obj, **metadata):
    return obj | {"metadata": obj["metadata"] | metadata}


class Cluster(FakeApi):
    def __init__(self, nursery):
        super().__init__()
        self.disks = MemoryVolumes()
        host = MemoryHost(0)
        informers = SharedInformers(self, host, nursery)
        self.context = Context(self, host, informers, nursery, workers=1, volumes=self.disks)

    async def start(self, *controllers):
        for controller in controllers:
            self.context.nursery.start_soon(controller, self.context)
        await self.settle()

    async def settle(self):
        await trio.sleep(5)

    def freeze(self, frozen):
        """Hide the changes of a kind from its cache, until `relist`."""
        self.drop_events = lambda _, kind, __: kind == frozen

    async def relist(self):
        self.drop_events = None
        self.break_watches(compact=True)
        await self.settle()

    def refuse(self, verb, kind):
        self.fault = lambda *asked: service_unavailable("no") if asked[:2] == (verb, kind) else None

    def names(self, kind):
        return sorted(obj["metadata"]["name"] for obj in self.all(kind))

    def reasons(self):
        return {event["reason"] for event in self.all(EVENTS)}
