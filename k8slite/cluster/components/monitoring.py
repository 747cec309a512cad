"""Opens the ports at which Prometheus scrapes the control plane of `up --metrics`.

Each process serves its own port, so its target is down whenever the process is dead or paused.

Each control plane has its own IP address for this, in a separate network namespace, so no port
opens on the machine. These addresses become the endpoints of the `kubernetes` Service.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable
from contextlib import aclosing, asynccontextmanager, suppress
from typing import TYPE_CHECKING, Final

from k8slite.cluster.components.context import Context, InheritingNet
from k8slite.cluster.settings.endpoint import API_PORT
from k8slite.cluster.state.layout import NoSuchCluster
from k8slite.network.addresses import CONTROL_PLANES, namespace_name
from k8slite.network.namespaces import path_of
from raftkv.base.host import Address, Listener
from raftkv.base.nursery import open_background

if TYPE_CHECKING:
    from raftkv.base.prometheus import Metrics
    from raftkv.server import Server

PORTS: Final = {"raftkv": 2381, "scheduler": 10259, "controller-manager": 10257}
ON_NODE: Final = Address("0.0.0.0", API_PORT)
"""Where an API server also listens in the network of its control plane's node, if it has one."""
PUBLIC_PATHS: Final = ("/healthz", "/livez", "/readyz")


def scrape_address(context: Context) -> Address:
    """Return the address at which this control plane component serves its metrics."""
    place, component = context.place, context.component
    port = place.port if component.role == "apiserver" else PORTS[component.role]
    return Address(place.control_plane_address(component.number), port)


def prepare_listening(context: Context) -> None:
    """Tell the component's network which namespaces have its own addresses."""
    if context.spec.has_plane_addresses and context.spec.bridged:
        net = context.host.net
        cluster = context.layout.network(context.spec.name)
        assert isinstance(net, InheritingNet), "every component has one"
        net.listen_inside[scrape_address(context)] = path_of(
            namespace_name(cluster, CONTROL_PLANES)
        )
        if node := context.spec.plane_nodes.get(context.component.number):
            name = context.spec.node_name(node)
            net.listen_inside[ON_NODE] = path_of(namespace_name(cluster, name))


async def _listen(context: Context) -> Listener:
    """Listen at the component's scrape address. Raises OSError."""
    prepare_listening(context)
    return await context.host.net.listen(scrape_address(context))


def expected_apiservers(context: Context) -> Callable[[], list[str]]:
    """Return a function that lists the IP addresses of all API servers, also after `scale`."""
    numbers, version = context.spec.plane_numbers, (0, 0)

    def addresses() -> list[str]:
        nonlocal numbers, version
        with suppress(OSError, NoSuchCluster):
            file = context.layout.config.stat()
            if (current := (file.st_ino, file.st_mtime_ns)) != version:
                numbers, version = context.layout.read()[0].plane_numbers, current
        return [context.place.control_plane_address(number) for number in numbers]

    return addresses


@asynccontextmanager
async def open_store_port(context: Context, server: Server) -> AsyncIterator[None]:
    """Serve a store member's metrics and health checks over plain HTTP, as kubeadm's etcd does."""
    if not context.spec.metrics:
        yield
        return
    from raftkv.etcd.monitoring_port import serve_monitoring

    server.metrics.measure_requests()
    name, seconds = server.config.cluster, server.config.election_seconds
    async with aclosing(await _listen(context)) as listener, open_background() as nursery:
        nursery.start_soon(serve_monitoring, server, listener, context.host, name, seconds)
        yield


@asynccontextmanager
async def open_secure_port(context: Context, metrics: Metrics) -> AsyncIterator[None]:
    """Serve metrics over HTTPS, with authentication and authorization by the API server."""
    if not context.spec.metrics:
        yield
        return
    from k8slite.client.client import open_client
    from k8slite.client.metrics import answer_metrics
    from k8slite.kubelet.serving.authorization import Gate, Refusal
    from raftkv.base.http.server import Answer, Request, serve

    role = context.component.role
    tls = context.tls("ca", role, require_client=False).server
    async with (
        open_client(context.client(role), context.host) as client,
        aclosing(await _listen(context)) as listener,
        open_background() as nursery,
    ):
        gate = Gate(client, node_name="", always=frozenset({"system:masters"}))

        async def answer(request: Request) -> Answer:
            try:
                if request.path not in PUBLIC_PATHS:
                    await gate.require_path(request)
            except Refusal as refusal:
                return Answer(refusal.status, f"{refusal.message}\n".encode())
            return await answer_metrics(metrics, request)

        nursery.start_soon(serve, listener, answer, tls)
        yield
