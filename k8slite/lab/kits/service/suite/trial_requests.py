"""Tries a load's request before the tests, to find out whether it suits the Service."""

from __future__ import annotations

import contextlib
import json
from collections.abc import Sequence
from typing import Final

import attrs
import trio

from k8slite.client.client import Client
from k8slite.lab.journal import JournalWriter
from k8slite.lab.journal.replies import Failure
from k8slite.lab.targets.pods import PodInfo
from k8slite.lab.workloads.http import GOOD_REQUESTS, HttpLoad
from k8slite.lab.workloads.loads import open_clients
from k8slite.lab.workloads.workload import Failed, NotSent
from k8slite.lab.world import World

ROUNDS: Final = (2, 4, 14)
"""How many rounds of trial requests precede each reading of the pods' network counters."""
REQUEST_BYTES_MIN: Final = 50
"""Less than any forwarded request needs, even with the compressed headers of HTTP/2."""
TRIAL_SECONDS: Final = 10.0


async def try_requests(load: HttpLoad, world: World, rounds: int = 1) -> Failed | None:
    """Send some requests, and return the first failure. Raises trio.TooSlowError and Invalid."""
    async with open_clients([load], world, JournalWriter(None, trio.current_time)) as clients:
        try:
            for _ in range(rounds):
                await clients[0].prepare()
        except Failed as error:
            return error
        except NotSent as error:
            return Failed(str(error))
    return None


def may_be_wrong_protocol(error: Failed) -> bool:
    """Whether a server fails like this if it cannot parse a request. TLS ports often answer 400."""
    return error.reply.failure in (Failure.LOST, Failure.TLS) or error.reply.status == 400


async def other_protocol(load: HttpLoad, world: World) -> str:
    """Return another protocol in which the load's port responds, or ""."""
    host = tuple(header for header in load.headers if header[0].lower() == "host")
    plain = HttpLoad(service=load.service, via=load.via, headers=host, timeout=2.0)
    order = (
        ("grpcs", "grpc", "https", "http") if load.is_grpc else ("https", "http", "grpcs", "grpc")
    )
    for protocol in (load.protocol, *order):
        with contextlib.suppress(trio.TooSlowError, ValueError):
            error = await try_requests(attrs.evolve(plain, protocol=protocol), world)
            if not error or (error.reply.failure is Failure.STATUS and error.reply.status != 400):
                return "" if protocol == load.protocol else protocol
    return ""


async def misses_pods(
    load: HttpLoad, pods: Sequence[PodInfo], client: Client, world: World
) -> bool:
    """Whether the pods' network counters prove that a proxy does not forward the requests to them.

    Every test would pass on the responses of a default backend, a redirect or a cache.
    """
    if (before := await _received_bytes(pods, client)) is None:
        return False
    enough = sum(ROUNDS) * GOOD_REQUESTS * REQUEST_BYTES_MIN
    with contextlib.suppress(trio.TooSlowError), trio.fail_after(TRIAL_SECONDS):
        for rounds in ROUNDS:
            error = await try_requests(load, world, rounds)
            now = await _received_bytes(pods, client)
            if error or now is None or now - before >= enough:
                return False
        return True
    return False


async def _received_bytes(pods: Sequence[PodInfo], client: Client) -> int | None:
    """Add up what the pods have received, or return None if a pod has no network of its own."""
    counters: dict[str, int] = {}
    for node in {pod.node for pod in pods}:
        response = await client.raw("GET", f"/api/v1/nodes/{node}/proxy/stats/summary")
        for entry in json.loads(response.body)["pods"] if response.status == 200 else ():
            if "rxBytes" in entry.get("network", ()):
                counters[entry["podRef"]["uid"]] = entry["network"]["rxBytes"]
    return sum(counters[pod.uid] for pod in pods) if all(p.uid in counters for p in pods) else None
