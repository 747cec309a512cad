"""Records stories on k8slite in simulated time, and on Kubernetes' programs in real time."""

from __future__ import annotations

import json
from functools import partial

import netsim
from k8slite.bench.servers import open_kubernetes
from k8slite.client.client import ClientConfig, open_client
from k8slite.controllers.manager import ControllerManagerConfig, open_controller_manager
from raftkv.base.host import Address
from raftkv.base.linux.host import OsHost
from tests.differential.statuses.recorder import Run, record
from tests.k8slite.apiserver.replicas import start_replicas


def record_k8slite(titles, seed: int) -> dict[str, Run]:
    return on_k8slite(partial(record, titles=titles), seed)


def on_k8slite(play, seed: int):
    """Return the result of `play(api, host, address)` on a new cluster without nodes."""

    async def scenario(world):
        first, second, _ = await start_replicas(world)
        manager, user = world.host("manager"), world.host("user", "10.0.0.9")
        config = ControllerManagerConfig(client=second, identity="manager")
        await manager.enter(lambda: open_controller_manager(config, manager))
        async with open_client(first, user) as api:
            return await play(api, user, "10.0.0.9")

    return netsim.run(seed, scenario).result


async def record_kubernetes(titles) -> tuple[str, dict[str, Run]]:
    """Return the version of Kubernetes, and its runs."""
    return await on_kubernetes(partial(record, titles=titles))


async def on_kubernetes(play):
    """Return the version of Kubernetes, and the result of `play`, as in `on_k8slite`."""
    async with open_kubernetes(1, ["controller-manager"]) as cluster:
        target, host = cluster.api.target, OsHost("user")
        endpoints = (Address(target.host, target.port),)
        config = ClientConfig(endpoints=endpoints, tls=target.context(), token=target.token)
        async with open_client(config, host) as api:
            version = json.loads((await api.raw("GET", "/version")).body)["gitVersion"]
            return version, await play(api, host, target.host)
