"""Faults of the API in a simulated cluster."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

import trio

from k8slite.client.client import open_client
from k8slite.cluster.control import Refused
from k8slite.lab.clusters.simulated.components import Components
from k8slite.lab.clusters.simulated.config import ADMIN, CLIENTS_HOST
from k8slite.lab.clusters.simulated.evidence import Observe
from k8slite.lab.faults.api_evidence import NOT_FIRED
from k8slite.lab.faults.injection import Evidence
from k8slite.lab.faults.values import Fault
from k8slite.lab.injection.processes.api import ApiFaults

__all__ = ["disturb_api"]

LOOK_AGAIN_SECONDS: Final = 0.1


@contextmanager
def disturb_api(components: Components, fault: Fault) -> Iterator[Observe]:
    """As on a real cluster, the fault is switched by requests, which take a few milliseconds."""
    evidence, ended = NOT_FIRED, trio.Event()
    host = components.world.host(CLIENTS_HOST)

    async def run() -> None:
        nonlocal evidence
        config = components.config.client(ADMIN)
        async with open_client(config, host) as client, trio.open_nursery() as nursery:
            faults = ApiFaults(client, nursery)
            try:
                await faults.begin(0, fault, 0)
            except Refused as error:
                evidence = Evidence(False, str(error))
                return
            while not ended.is_set():
                with trio.move_on_after(LOOK_AGAIN_SECONDS):
                    await ended.wait()
                    break
                evidence = await faults.evidence(0)
            await faults.end(0)
            nursery.cancel_scope.cancel()

    host.start(run)
    yield lambda: evidence
    ended.set()
