"""The context from which components are opened, and the handle of an open component."""

from __future__ import annotations

import ipaddress
import socket
import ssl
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import AbstractAsyncContextManager, nullcontext
from typing import TYPE_CHECKING, Any, Final

import attrs
import trio

from k8slite.cluster.components import tuning
from k8slite.cluster.control_socket.messages import Request
from k8slite.cluster.identity.key_exchange import use_p256
from k8slite.cluster.settings.endpoint import API_PORT
from k8slite.cluster.settings.place import Place
from k8slite.cluster.settings.spec import ClusterSpec, Component
from k8slite.cluster.settings.timings import Timings
from k8slite.cluster.settings.up_options import CONTROL_PLANES_MAX
from k8slite.cluster.state.layout import Layout
from raftkv.base.host import Address, Listener, Net, Tls
from raftkv.base.linux.host import OsHost, TcpListener, TcpNet, load_client_tls, load_tls
from raftkv.base.linux.netns import NetnsThread

if TYPE_CHECKING:
    from k8slite.api.meta import Obj
    from k8slite.apiserver.server import Intercept
    from k8slite.client.client import ClientConfig
    from k8slite.kubelet.fleet_machine import FakeMachine
    from k8slite.kubelet.kubelet import Kubelet
    from k8slite.kubelet.stats.summary import MachineState
    from raftkv.server import Server

CONNECTIONS: Final = 16
BACKLOG: Final = 1024


async def _find_nothing() -> dict[str, Any]:
    await trio.lowlevel.checkpoint()
    return {}


@attrs.frozen
class Running:
    """A handle to a running component.

    `status` returns a flat mapping. `leave` shuts the component down on SIGTERM, and may take up to
    `leave_seconds`.
    """

    status: Callable[[], dict[str, Any]]
    leave: Callable[[], Awaitable[None]] = trio.lowlevel.checkpoint
    leave_seconds: float = 0.0
    probe: Callable[[], Awaitable[dict[str, Any]]] = _find_nothing
    """Tests whether the component can do its work. Unlike `status`, it may wait for others."""
    set_rotation: Callable[[bool], None] | None = None
    """For API servers: follows the decision of the load balancer."""


class Hooks:
    """Extension points for changing how components behave. The defaults do nothing."""

    routes: Mapping[type[Request[Any]], Callable[[Any], object]] = {}
    """Further requests of the supervisor. They are answered at once, and in their order."""

    def member_opened(self, server: Server) -> None:
        """Called with a store member before it reports that it is ready."""

    def api_interceptor(self) -> Intercept | None:
        """Return the interceptor, if any, between an API server's connections and its pipeline."""
        return None

    def after_measuring(self, state: MachineState) -> MachineState:
        """The state of its machine as a kubelet gets it."""
        return state

    async def before_container(self, pod: Obj, ips: Sequence[str]) -> None:
        """A kubelet waits for this before it starts a container."""

    def beside_kubelet(self, kubelet: Kubelet) -> AbstractAsyncContextManager[None]:
        """Return a context manager that stays open in a kubelet's process while it runs."""
        return nullcontext()

    def fake_machine(self, node: str) -> FakeMachine:
        """Return the machine on which a fleet runs this node."""
        from k8slite.kubelet.fleet_machine import FakeMachine

        return FakeMachine()

    def open_pod_net(self, net: Net) -> AbstractAsyncContextManager[Net]:
        """The network through which a proxy in user space connects to pods."""
        return nullcontext(net)


@attrs.frozen
class Context:
    """The configuration and resources needed to open a component or run a job."""

    component: Component
    spec: ClusterSpec
    place: Place
    layout: Layout
    host: OsHost
    abroad: NetnsThread | None = None
    """For nodes in a user namespace: the machine's network for components on a node, the nodes'
    network for API servers.
    """
    descriptors: Sequence[int] = ()
    """From the supervisor: the listening sockets that API servers share, or those of a job."""
    hooks: Hooks = attrs.field(factory=Hooks)
    is_restart: bool = attrs.field(default=False, kw_only=True)
    """Whether the component has been ready before, since the cluster started."""

    @property
    def timings(self) -> Timings:
        return self.spec.timings

    @property
    def has_plane_addresses(self) -> bool:
        return self.spec.has_plane_addresses

    def pem(self, file: str) -> tuple[str, str]:
        return str(self.layout.pki / f"{file}.crt"), str(self.layout.pki / f"{file}.key")

    def tls(self, authority: str, file: str, *, require_client: bool = True) -> Tls:
        certificate, key = self.pem(file)
        ca = str(self.layout.pki / f"{authority}.crt")
        tls = load_tls(ca=ca, certificate=certificate, key=key, require_client=require_client)
        use_p256(tls.client)
        return tls

    def client_tls(self, file: str) -> ssl.SSLContext:
        """Like `tls("ca", file).client`, at half the cost."""
        tls = load_client_tls(str(self.layout.pki / "ca.crt"), *self.pem(file))
        use_p256(tls)
        return tls

    def client(self, file: str) -> ClientConfig:
        """The client configuration for API servers, with the identity of this file."""
        from k8slite.client.client import ClientConfig

        address = self.place.apiserver_for_nodes if self.component.node else self.place.apiserver
        numbers = self.spec.plane_numbers
        endpoints = [address(number) for number in numbers]
        turn = (self.component.number - 1) % len(endpoints)  # each starts with another one
        added_later = [n for n in range(1, CONTROL_PLANES_MAX + 1) if n not in numbers]
        if self.component.node and (only := self._endpoint_of_node()):
            endpoints, added_later = [only], []
        config = ClientConfig(
            spare_endpoints=tuple(map(address, added_later)),
            endpoints=tuple(endpoints[turn:] + endpoints[:turn]),
            tls=self.client_tls(file),
            user_agent=f"{self.component.program}/{self.component.name}",
            connections_max=CONNECTIONS,
        )
        return (tuning.observer if file == "admin" else tuning.client)(config, self.timings)

    def _endpoint_of_node(self) -> Address | None:
        """Return the user's endpoint, or as kubeadm does, a control plane kubelet's own server."""
        component = self.component
        if component.role == "kubelet" and component.number in self.spec.plane_nodes.values():
            return Address(self.place.node_address(component.number), API_PORT)
        return self.spec.endpoint

    def admin_client(self) -> ClientConfig:
        """The client configuration that reaches a working API server soonest during a fault."""
        config = self.client("admin")
        is_shared = self.timings.protections.shared_endpoint
        return attrs.evolve(config, endpoints=(self.place.api,)) if is_shared else config


Jobs = Mapping[type[Request[Any]], Callable[[Context, Any], object]]
"""The function that does each kind of job. It is synchronous, and can be repeated."""


class InheritingNet(TcpNet):
    """A network in which some listening sockets are inherited from the supervisor.

    API servers share these. Each connection is accepted by one that runs, so others take over for a
    dead or paused one. Sockets with an address in `subnet` are created `abroad`, in another
    network.
    """

    def __init__(
        self, inherited: dict[Address, int], subnet: str = "", abroad: NetnsThread | None = None
    ) -> None:
        super().__init__()
        self.listen_inside: dict[Address, str] = {}
        """The path of the network namespace for each listening address that has its own."""
        self._inherited = inherited
        self._abroad = abroad
        self._subnet = None if abroad is None else ipaddress.IPv4Network(subnet)

    def socket_for(self, address: Address) -> trio.socket.SocketType:
        """A socket in the network to which an IPv4 address belongs."""
        if self._abroad is None or not self._is_abroad(address.host):
            return trio.socket.socket()
        plain = self._abroad.socket(socket.AF_INET, socket.SOCK_STREAM)
        return trio.socket.from_stdlib_socket(plain)

    def _is_abroad(self, host: str) -> bool:
        try:
            return self._subnet is not None and ipaddress.IPv4Address(host) in self._subnet
        except ValueError:
            return False  # a host name

    async def open_stream(self, address: Address) -> trio.abc.Stream:
        if not self._is_abroad(address.host):
            return await super().open_stream(address)
        sock = self.socket_for(address)
        try:
            await sock.connect(address)
        except BaseException:
            sock.close()
            raise
        return trio.SocketStream(sock)

    async def listen(self, address: Address) -> Listener:
        if netns := self.listen_inside.get(address):
            plain = NetnsThread(netns).call(lambda: socket.create_server(address, backlog=BACKLOG))
            return TcpListener(trio.socket.from_stdlib_socket(plain))
        fd = self._inherited.get(address)
        if fd is not None:
            return TcpListener(trio.socket.from_stdlib_socket(socket.socket(fileno=fd)))
        if not self._is_abroad(address.host):
            return await super().listen(address)
        sock = self.socket_for(address)
        try:
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            await sock.bind(address)
            sock.listen(BACKLOG)
        except BaseException:
            sock.close()
            raise
        return TcpListener(sock)
