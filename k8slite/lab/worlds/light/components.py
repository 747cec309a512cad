"""Opens the components of a light cluster, with the same configuration as `k8slite up`."""

from __future__ import annotations

import math
from collections.abc import AsyncIterator, Callable
from contextlib import AbstractAsyncContextManager, aclosing, asynccontextmanager
from functools import partial
from typing import Final

import attrs
import trio

from k8slite.apiserver.config import ApiserverConfig, StaticToken
from k8slite.apiserver.http.connection import serve_connection
from k8slite.apiserver.http.message import Request, Response, StreamResponse, UpgradeResponse
from k8slite.apiserver.pipeline import Pipeline
from k8slite.apiserver.server import Apiserver
from k8slite.apiserver.store.memory import MemoryStore
from k8slite.client.client import ClientConfig
from k8slite.cluster import control_plane
from k8slite.cluster.components import tuning
from k8slite.cluster.components.context import Context, Running
from k8slite.cluster.nodes import kubelet as parts
from k8slite.cluster.nodes import machines
from k8slite.cluster.nodes.settings import configured
from k8slite.cluster.settings.place import Place
from k8slite.cluster.settings.protections import Protections
from k8slite.cluster.settings.spec import ClusterSpec
from k8slite.cluster.settings.timings import PROTECTED, Timings
from k8slite.cluster.state import creation_log
from k8slite.kubelet.config import KubeletConfig, KubeletTimings
from k8slite.kubelet.fleet import CAPACITY
from k8slite.kubelet.kubelet import open_kubelet
from k8slite.kubelet.network import LoopbackNetwork
from k8slite.kubelet.runtime.fake import open_fake_runtime
from k8slite.lab.injection.api.hook import open_apiserver
from k8slite.lab.injection.api.server_access import CONTROL_PATH
from raftkv.base.host import Address, Listener
from raftkv.base.nursery import open_background

INNER_API: Final = Address("apiserver", 80)
"""Where the components reach the API server, in memory."""

LONG_SECONDS: Final = 10**9
"""A duration that is longer than any jump of the clock."""

TIMINGS: Final = attrs.evolve(
    PROTECTED,
    election=(2 * LONG_SECONDS, LONG_SECONDS, 300.0),
    watch_silence=math.inf,
    standbys=False,
    endpoint=900.0,
    ping=0.0,
    store_check=0.0,
    node_status=60.0,
    node_lease_renew=20.0,
    node_stats=15.0,
    protections=Protections(portable_volumes=False),
)
"""Kubernetes' timings, except for checks that only matter with several control planes. Each
periodic task makes `advance` slower."""
FAST: Final = attrs.evolve(
    TIMINGS,
    node_lease_renew=1.0,
    node_lease=6,
    node_monitor=0.5,
    node_grace=6.0,
    toleration=5,
    protections=Protections(),
)


@attrs.frozen
class LightContext(Context):
    """Components identify themselves by tokens, which begin with `secret`."""

    secret: str = attrs.field(kw_only=True)

    @property
    def timings(self) -> Timings:
        return FAST if self.spec.fast else TIMINGS

    @property
    def has_plane_addresses(self) -> bool:
        return False

    def client(self, file: str) -> ClientConfig:
        config = ClientConfig(
            endpoints=(INNER_API,),
            token=f"{self.secret}-{file}",
            user_agent=f"{self.component.program}/{self.component.name}",
        )
        return tuning.client(config, self.timings)

    def tokens(self) -> tuple[StaticToken, ...]:
        """The tokens of all components."""
        users = {
            "admin": ("system:fake-nodes", ("system:masters",)),
            "scheduler": ("system:kube-scheduler", ()),
            "controller-manager": ("system:kube-controller-manager", ()),
            **{n: (f"system:node:{n}", ("system:nodes",)) for n in machines.node_names(self.spec)},
        }
        return tuple(
            StaticToken(f"{self.secret}-{file}", user, groups=groups)
            for file, (user, groups) in users.items()
        )


def inner_addresses(spec: ClusterSpec, place: Place) -> set[Address]:
    """The addresses at which components listen in memory."""
    return {INNER_API, *(place.kubelet(number) for number in spec.node_numbers)}


@asynccontextmanager
async def open_server(context: LightContext, store: MemoryStore) -> AsyncIterator[Apiserver]:
    """Open the API server, for clients on TCP and for the components."""
    config = control_plane.apiserver_config(context)
    config = attrs.evolve(config, listen=(context.place.api,), shared=(), kubelet_tls=None)
    async with serve_components(context, config, store) as server:
        yield server


@asynccontextmanager
async def serve_components(
    context: LightContext, config: ApiserverConfig, store: MemoryStore | None = None
) -> AsyncIterator[Apiserver]:
    """Open an API server with this configuration, which also serves the components."""
    config = attrs.evolve(config, tokens=(*config.tokens, *context.tokens()), drain_seconds=0.0)
    async with (
        open_apiserver(config, context.host, store) as server,
        aclosing(await context.host.net.listen(INNER_API)) as listener,
        open_background() as nursery,
    ):
        server.core.connections.has_timeouts = False
        creation_log.attach(server.core, context.layout)
        nursery.start_soon(_accept, server, listener, nursery)
        yield server


async def _accept(server: Apiserver, listener: Listener, connections: trio.Nursery) -> None:
    core = server.core
    pipeline = Pipeline(core)

    async def handle(request: Request) -> Response | StreamResponse | UpgradeResponse:
        if server.interceptor and request.path.startswith(CONTROL_PATH):  # the injector's requests
            return await server.interceptor.handle(request)
        if request.param("watch"):  # renewing all watches would be most of the cost of `advance`
            request.query.update(timeoutSeconds=[str(LONG_SECONDS)], allowWatchBookmarks=["false"])
        return await pipeline.handle(request)

    serve = partial(
        serve_connection,
        handler=handle,
        tls=None,
        body_bytes_max=core.config.body_bytes_max,
        crowd=core.connections,
    )
    while True:
        connections.start_soon(serve, await listener.accept())


@asynccontextmanager
async def _open_node(context: Context) -> AsyncIterator[Running]:
    spec, place, number = context.spec, context.place, context.component.number
    name = context.component.node
    pod_cidr = place.pod_cidr(number)
    config = KubeletConfig(
        client=context.client(name),
        node_name=name,
        node_ip=place.node_address(number),
        root_dir=str(context.layout.node(name)),
        listen=place.kubelet(number),
        pod_cidr=pod_cidr,
        labels=machines.labels_of(spec, number),
        capacity=CAPACITY,
        provider_id=machines.provider_prefix(spec) + name,
        timings=tuning.kubelet(KubeletTimings(relist=300.0), context.timings),
    )
    async with (
        open_fake_runtime(context.host) as runtime,
        open_kubelet(
            configured(spec, number, config), context.host, runtime, LoopbackNetwork(pod_cidr)
        ) as kubelet,
    ):
        yield Running(lambda: {"pods": len(kubelet.pods()), "runtime": spec.runtime})


OPENERS: Final[dict[str, Callable[[Context], AbstractAsyncContextManager[Running]]]] = {
    "scheduler": control_plane.open_scheduler,
    "controller-manager": control_plane.open_controller_manager,
    "kubelet": _open_node,
    "fleet": parts.open_fake_nodes,
}
"""The function that opens a component, by role. The API server has `open_server` instead."""
