"""Injects API faults into a simulated cluster."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

import trio

from k8slite.client.client import open_client
from k8slite.cluster.control_socket.control import Refused
from k8slite.lab.faults.api_evidence import NOT_FIRED
from k8slite.lab.faults.injection import Evidence, Injection
from k8slite.lab.faults.values import Fault, Resolved
from k8slite.lab.injection.injector import Active
from k8slite.lab.injection.processes.api import ApiFaults
from k8slite.lab.worlds.simulation.components import Components
from k8slite.lab.worlds.simulation.config import ADMIN, CLIENTS_HOST
from k8slite.lab.worlds.simulation.evidence import Observe
from raftkv.base.nursery import open_background

LOOK_AGAIN_SECONDS: Final = 0.1


@contextmanager
def disturb_api(components: Components, fault: Fault) -> Iterator[Observe]:
    """Keep an API fault on during the block. Switching takes a few milliseconds of requests."""
    active = Active[None](Injection(id=0, fault=fault, evidence=NOT_FIRED), Resolved(fault))
    host = components.world.host(CLIENTS_HOST)
    ended = trio.Event()

    async def run() -> None:
        config = components.config.client(ADMIN)
        async with open_client(config, host) as client, open_background() as nursery:
            faults = ApiFaults(lambda: client, nursery)
            try:
                await faults.begin(active)
            except Refused as error:
                active.update(evidence=Evidence(False, str(error)))
                return
            while not ended.is_set():
                with trio.move_on_after(LOOK_AGAIN_SECONDS):
                    await ended.wait()
                    break
                await faults.evidence(active)
            await faults.end(active)

    host.start(run)
    yield lambda: active.injection.evidence
    ended.set()
