"""The interface between the runner and a cluster, which is real or simulated.

The runner, the loads and the observers reach the cluster only through a `World`, and take the time
only from trio. So the same code runs on real processes and on virtual time.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import AbstractAsyncContextManager, AbstractContextManager
from contextvars import ContextVar
from pathlib import Path
from typing import Any, Final, NamedTuple, Protocol, TypeAlias, runtime_checkable

import trio

from k8slite.api.meta import Obj
from k8slite.client.client import Client
from k8slite.lab.base.command_field import Command
from k8slite.lab.base.commands import CommandResult
from k8slite.lab.base.sighting import Sighting
from k8slite.lab.journal.address_records import AddressHolders
from k8slite.lab.journal.egress_records import EgressBlocked
from k8slite.lab.journal.work_records import Audited
from k8slite.lab.targets.apps import LeaderRule
from k8slite.lab.targets.notation import Target
from k8slite.lab.targets.pods import PodInfo
from raftkv.base.host import Host
from raftkv.base.starvation import Times
from raftkv.client import KvClient

Connect: TypeAlias = Callable[[], Awaitable[trio.abc.Stream]]
"""Opens a new connection. Raises OSError."""


NO_SERVICES: Final = "no Service can answer: that needs nodes that run pods, and a proxy"
NO_ADDRESSES: Final = "a virtual address needs nodes that run containers in a cluster of processes"


class WorldError(Exception):
    """The cluster cannot be made or controlled. The message is for the user."""


class NoStoreAccess(WorldError):
    """The cluster's store can be reached only through its API servers."""


class CannotInject(Exception):
    """A fault cannot start, for example because nothing matches its target."""


class Report(NamedTuple):
    """An event reported by a component, timed by trio's clock. A `log` event is a log line."""

    time: float
    source: str
    event: str
    fields: Mapping[str, Any]


class World(Protocol):
    """A running cluster, as an experiment sees it."""

    @property
    def kind(self) -> str:
        """The kind of the cluster: `processes`, `light` or `simulation`."""
        ...

    @property
    def host(self) -> Host:
        """The machine of the clients, with its wall clock. No fault is aimed at it."""
        ...

    def open_api(self, connections: int = 32) -> AbstractAsyncContextManager[Client]:
        """An administrator's client, which reaches the API as a kubeconfig does."""
        ...

    def open_store(self) -> AbstractAsyncContextManager[KvClient]:
        """A client of the store's members. Raises NoStoreAccess."""
        ...

    async def status(self) -> Mapping[str, Any]:
        """Return the cluster's status, in the format of `k8slite status -o json`.

        It has at least `health`, `reasons` and `components`. Raises WorldError.
        """
        ...

    def reports(self) -> AbstractContextManager[Callable[[], list[Report]]]:
        """A function that returns what the components have reported since it was last called."""
        ...

    async def reach_service(self, namespace: str, name: str, port: str) -> Connect:
        """Find a route to a Service.

        `port` is a name, a number, or "" for the first port. Raises WorldError if the Service or
        port does not exist.
        """
        ...

    async def run_command(
        self, command: Command, directory: str, stop: trio.Event | None = None
    ) -> CommandResult:
        """Run a command with KUBECONFIG set. Cancelling kills it together with its children.

        Setting `stop` sends them SIGTERM instead, and waits for the result.
        """
        ...


IS_OWN_CLIENT: Final = ContextVar("is_own_client", default=False)


def open_own_api(world: World, connections: int) -> AbstractAsyncContextManager[Client]:
    """Open a client for k8slite's own actions, such as a drain, without the run's credentials.

    The cleanup then does not count them as changes that the user's commands have made.
    """
    token = IS_OWN_CLIENT.set(True)
    try:
        return world.open_api(connections)
    finally:
        IS_OWN_CLIENT.reset(token)


class PodNetwork(NamedTuple):
    """The network of a pod. It changes when the pod or its sandbox is replaced."""

    pod: str
    """The pod, as NAMESPACE/NAME."""
    uid: str
    node: str
    ip: str
    holder: int = 0
    """The id of a process in it, or 0 if pods use the network of the machine."""


class Launcher(Protocol):
    """Starts one program in the networks of pods, so that each network fault treats it as a pod."""

    def network_of(self, pod: PodInfo) -> PodNetwork | None:
        """The network of a pod; None if the pod has none now."""
        ...

    async def start(self, network: PodNetwork, environment: Mapping[str, str]) -> trio.Process:
        """Start a process with pipes for stdin, stdout and stderr.

        Closing the stderr pipe kills the process and all its descendants. Raises OSError.
        """
        ...


@runtime_checkable
class RunsClients(Protocol):
    """A world in which the clients of an application can run."""

    async def launcher(self, command: Sequence[str], image: str, directory: str) -> Launcher:
        """Create a launcher that runs a program in an image, or else in a host directory.

        Raises WorldError.
        """
        ...


class PodInspector(Protocol):
    """Observes pods without the API server, the kubelets or the network between nodes."""

    @property
    def can_exec(self) -> bool:
        """Whether `inspect` runs `exec` rules, which it cannot do behind a CRI runtime."""
        ...

    async def inspect(self, pod: PodInfo, rule: LeaderRule) -> Sighting:
        """Read a pod's state, and run an `http` or `exec` rule. The caller limits the time."""
        ...

    def new_records(self) -> list[Audited]:
        """Return the writes and Lease updates since the last call, in seconds since 1970."""
        ...

    def logs_of(self, pod: PodInfo) -> Path:
        """Return the directory with a pod's log files, in the CRI format."""
        ...


@runtime_checkable
class InspectsPods(Protocol):
    """A world whose pods may be real processes."""

    async def pod_inspector(self, *, needs_writes: bool) -> PodInspector | None:
        """Start observing pods, unless they are fake. Raises WorldError.

        With `needs_writes`, API servers are restarted if they cannot begin to audit otherwise.
        """
        ...


@runtime_checkable
class SeesLogFiles(Protocol):
    """A world that can tell without a request whether a pod has logged anything new."""

    def log_sizes(self, pod: Obj) -> dict[str, int]:
        """Return the size of each log file of a pod, or {} if that is unknown."""
        ...


@runtime_checkable
class TimesThreads(Protocol):
    """A world whose pods compete for the machine's CPUs."""

    def thread_times(self, pods: Sequence[PodInfo]) -> dict[int, Times]:
        """Return how long each thread of these pods has run, and has waited for a CPU."""
        ...


class AddressSensor(Protocol):
    """Observes one virtual address from where its clients are. The caller limits the time."""

    ip: str
    has_port: bool

    async def holders(self, seconds: float) -> AddressHolders:
        """Ask by ARP who holds the address, and wait `seconds` for answers. `t` is left at 0."""
        ...

    async def request(self) -> str:
        """Send a request on a new connection, and return its error or ""."""
        ...

    async def find_alternatives(self, report: Callable[[str], object]) -> None:
        """Report each node that could serve the address now, as soon as that is known."""
        ...


@runtime_checkable
class HasAddresses(Protocol):
    """A world whose nodes can hold virtual addresses, given as `endpoint`, IP or IP:PORT."""

    @property
    def node_subnet(self) -> str: ...

    def ip_of(self, address: str) -> str:
        """Return the IP address, or "" for the endpoint of a cluster that has none."""
        ...

    def open_address(self, address: str, path: str) -> AbstractContextManager[AddressSensor]:
        """Raises WorldError."""
        ...

    def reach_address(self, address: str) -> Connect: ...

    def open_user_api(self, connections: int) -> AbstractAsyncContextManager[Client]:
        """Like `open_api`, but only through the load balancer if the user has configured one."""
        ...


@runtime_checkable
class BlocksEgress(Protocol):
    """A world whose cluster may keep its pods and API servers from other machines."""

    def blocked_egress(self, now: float) -> Sequence[EgressBlocked]:
        """What it has blocked so far, with times on a clock that shows `now`."""


@runtime_checkable
class ResumesTargets(Protocol):
    """A world that can end a fault for some of its targets."""

    async def resume(self, target: Target) -> None:
        """Let a target run again that faults keep down or paused. Raises WorldError."""
        ...


@runtime_checkable
class TracksFlows(Protocol):
    """A world whose nodes have conntrack."""

    async def forget_dead_flows(self) -> None:
        """Keep new connections from following unanswered ones to a pod that is gone."""
        ...
