"""Creates the nodes' network namespaces, and assigns components to them.

For root, the switch is linked to the machine's network. A user namespace has no access to that, so
a separate namespace takes its place: the API servers' socket in it is passed on as a descriptor,
and processes that need both networks have a thread in the other one (`NetnsThread`).
"""

from __future__ import annotations

import logging
import socket
from collections.abc import Iterable, Mapping, Sequence
from typing import Final, Protocol, TypeVar

import trio

from k8slite.cluster.control_socket.messages import Request
from k8slite.cluster.processes.protocol import MakeNetwork, RefuseEgress
from k8slite.cluster.processes.supervised import StartFailed, SupervisedProcess
from k8slite.cluster.settings.place import Place
from k8slite.cluster.settings.spec import ClusterSpec
from raftkv.base.linux.netns import HERE

log = logging.getLogger(__name__)

T = TypeVar("T")

RETRY_SECONDS: Final = 0.5
INSIDE_TOO: Final = ("apiserver", "controller-manager")
"""Control plane components that also connect to kubelets or manage routes of nodes."""


class _Supervisor(Protocol):
    """The supervisor, as far as making the network needs it."""

    spec: ClusterSpec
    place: Place
    children: dict[str, SupervisedProcess]
    switch: dict[str, str]
    machine: str
    nursery: trio.Nursery
    stopping: trio.Event

    def listen(self, host: str, port: int) -> None: ...
    def share(self, sock: socket.socket, machine: str) -> None: ...
    async def job(self, request: Request[T], descriptors: Sequence[int] = ()) -> T: ...


async def make_network(supervisor: _Supervisor) -> None:
    """Create the network. Repeated after the zygote has died, as a user namespace ends with it."""
    spec, place = supervisor.spec, supervisor.place
    if not spec.user_namespace:
        made = await supervisor.job(MakeNetwork())
        supervisor.listen(place.host, place.port)
    else:
        ours, theirs = socket.socketpair()
        with ours:
            with theirs:
                made = await supervisor.job(MakeNetwork(), [theirs.fileno()])
            listening = _last_socket(ours)
        supervisor.share(listening, made.machine)
    if made.is_filtered and not supervisor.switch:
        supervisor.nursery.start_soon(_keep_refusing, supervisor)
    supervisor.switch = made.switch
    place_in_network(supervisor, supervisor.children.values(), made.netns)


async def _keep_refusing(supervisor: _Supervisor) -> None:
    while not supervisor.stopping.is_set():
        try:
            await supervisor.job(RefuseEgress())
        except StartFailed as error:
            log.warning("%s", error)
        await trio.sleep(RETRY_SECONDS)


def place_in_network(
    supervisor: _Supervisor, components: Iterable[SupervisedProcess], netns: Mapping[str, str]
) -> None:
    """Assign components their namespaces. `netns` maps each node to its network namespace."""
    for child in components:
        child.netns = netns.get(child.component.node, "")
        if supervisor.spec.user_namespace and child.component.node:
            child.abroad = HERE
        elif child.component.role in INSIDE_TOO:
            child.abroad = supervisor.machine


def _last_socket(channel: socket.socket) -> socket.socket:
    """The last socket received. A repeated job may have sent more than one."""
    found: socket.socket | None = None
    while True:
        data, fds, _, _ = socket.recv_fds(channel, 1, 1)
        if not data:
            assert found is not None, "a job that has succeeded has sent one"
            return found
        if found is not None:
            found.close()
        found = socket.socket(fileno=fds[0])
