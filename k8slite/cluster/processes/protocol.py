"""The messages between the supervisor and the processes that are forked for it. Pure.

`Spawn` goes to the zygote. A component then sends an empty line of JSON when it is ready, and a
`Reply` to each request that has the key `sequence`. A job sends one `JobResult` and ends.
A process that fails writes its error to a separate pipe, which works even if the disk is full.
"""

from __future__ import annotations

from typing import Any

import attrs

from k8slite.cluster.control_socket.messages import Json, Request
from k8slite.cluster.settings.place import Place
from k8slite.cluster.settings.spec import ClusterSpec


@attrs.frozen
class Spawn:
    """Asks for a process that runs `job`, or else the component with this role and number."""

    role: str
    name: str
    root: str
    spec: ClusterSpec
    place: Place
    number: int = 1
    netns: str = ""
    abroad: str = ""
    job: Any = None
    settings: Any = None
    """A request that the component handles before it opens."""
    has_error_pipe: bool = attrs.field(default=False, kw_only=True)
    """Whether the last descriptor is the pipe for the error with which the process ends."""
    is_restart: bool = attrs.field(default=False, kw_only=True)


# --- components ---------------------------------------------------------------------------------


class GetStatus(Request[Json]):
    """Asks a component for its counters and states, as a flat map."""

    op = "status"


class Probe(Request[Json]):
    """Makes a component test whether it can do its work."""

    op = "probe"


@attrs.frozen
class QueryDns(Request[Json]):
    """Makes a component query a DNS server from its own network. The answer has the `problem`."""

    op = "query-dns"
    address: str
    port: int


@attrs.frozen
class SetRotation(Request[None]):
    """Tells an API server whether it may accept connections at the shared addresses."""

    op = "rotation"
    in_rotation: bool


@attrs.frozen
class Reply:
    sequence: int
    answer: Any = None


# --- jobs ---------------------------------------------------------------------------------------


@attrs.frozen
class JobResult:
    """The answer to a job's request, or the message for the user if it has failed."""

    result: Any = None
    failed: str | None = None


class Publish(Request[None]):
    """A job that relays published ports until it is killed.

    It sends one byte on its descriptor at startup, and then receives each `ports.Port` as a JSON
    list, together with its socket.
    """

    op = "publish"


class RefuseEgress(Request[None]):
    """A job that refuses and records what the switch's egress filter drops, until it is killed."""

    op = "egress"


class ClaimEtcd(Request[None]):
    """Checks that the objects in etcd belong to this cluster, or that there are none."""

    op = "etcd"


class ClaimPluginStore(Request[None]):
    """Checks that a plugin's store belongs to this cluster, or that it is empty."""

    op = "plugin"


@attrs.frozen
class Network:
    """The network namespaces of the nodes and of the stand-in host, and a `topology.Switch`."""

    netns: dict[str, str]
    machine: str
    switch: Json
    is_filtered: bool = False
    """Whether the switch blocks egress."""


class MakeNetwork(Request[Network]):
    """Creates the switch and the nodes again.

    In a user namespace, the job also sends the API servers' listening socket through the descriptor
    that it was given.
    """

    op = "network"


@attrs.frozen
class AddNodes(Request[dict[str, str]]):
    """Connects new nodes to the switch, and returns the namespaces of all nodes.

    New are those from number `first` on that are not `connected` already.
    """

    op = "add-nodes"
    switch: Json
    first: int
    connected: tuple[int, ...] = ()


@attrs.frozen
class WaitReady(Request[None]):
    """Waits until this many nodes are ready, and pods can be created in the namespace `default`."""

    op = "ready"
    nodes: int


@attrs.frozen
class ExtendNetwork(Request[None]):
    """Connects new control planes to the switch, and gives control planes routes to new nodes."""

    op = "extend-network"
    switch: Json


class MakeCertificates(Request[None]):
    """Creates the certificates of new members and nodes."""

    op = "certificates"


class RemoveSurplus(Request[None]):
    """A job that deletes the pods, networks and files left over from a scale-down."""

    op = "remove-surplus"


@attrs.frozen
class Survey:
    outage: str


class SurveyStore(Request[Survey]):
    """A job that inspects all members' logs. Its `outage` explains any loss of quorum."""

    op = "survey-store"


@attrs.frozen
class PowerOff(Request[None]):
    """Ends a node's pods, and resets its host and its network."""

    op = "power-off"
    node: str


class Clean(Request[None]):
    """Removes the pods, mounts, cgroups and network of a cluster whose components have ended."""

    op = "clean"
