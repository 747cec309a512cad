"""The requests that a supervisor answers on its control socket, except for those about faults."""

from __future__ import annotations

import attrs

from k8slite.cluster.control_socket.messages import Json, Request
from k8slite.cluster.settings.spec import ClusterSpec


@attrs.frozen
class Status(Request[Json]):
    """Asks for the document of `k8slite status -o json`. Without `memory`, all sizes are 0."""

    op = "status"
    memory: bool = True


class Stop(Request[None]):
    """Makes the cluster begin to stop. The answer does not wait for the end."""

    op = "stop"


@attrs.frozen
class FindOwnListeners(Request[tuple[str, ...]]):
    """Asks for the addresses at which processes of the cluster's test listen at a TCP port."""

    op = "own-listeners"
    port: int


@attrs.frozen
class Observation:
    """The cluster state needed to plan a change. `spec` and `components` are as in `Status`."""

    spec: Json
    components: dict[str, Json]
    member_ids: tuple[int, ...]
    forcing: bool
    new_ids: tuple[int, ...] = ()
    """The IDs of the members that have never started."""
    isolated: tuple[str, ...] = ()
    """The control plane components that a fault cuts off from all other control planes."""
    faults: tuple[Json, ...] = ()
    """The active faults, as in `Status`."""
    outdated: tuple[str, ...] = ()
    """The components that must restart to apply new settings."""
    withheld: tuple[str, ...] = ()
    """The API servers that the load balancer has marked as down."""


class Observe(Request[Observation]):
    """Asks for the state of the cluster between two steps of a change."""

    op = "observe"


@attrs.frozen
class Resize(Request[None]):
    """Saves a new size, and starts or stops components to match it."""

    op = "resize"
    control_planes: int
    nodes: int


@attrs.frozen
class SetControlPlanes(Request[None]):
    """Saves the numbers of the control planes, and starts or stops components to match."""

    op = "set-control-planes"
    numbers: tuple[int, ...]


@attrs.frozen
class SetNodes(Request[None]):
    """Saves that the nodes with these numbers exist, and starts or stops components to match."""

    op = "set-nodes"
    numbers: tuple[int, ...]


@attrs.frozen
class Configure(Request[None]):
    """Saves and applies the published ports, the mirrors and the nodes' settings of this spec."""

    op = "configure"
    spec: ClusterSpec


@attrs.frozen
class Restart(Request[None]):
    """Shuts a component down gracefully, and starts it again."""

    op = "restart"
    component: str


@attrs.frozen
class ReplaceMember(Request[None]):
    """Starts a member of the store again, without data and with a new id."""

    op = "replace-member"
    component: str


@attrs.frozen
class ReplaceControlPlane(Request[None]):
    """Starts a control plane as a new machine: without faults, and with a new, empty member."""

    op = "replace-control-plane"
    number: int


@attrs.frozen
class ForceQuorumWithout(Request[Json]):
    """The job that carries out `ForceQuorum`. It does not read the members with these numbers."""

    op = "force-quorum"
    down: tuple[int, ...] = ()


@attrs.frozen
class ForceQuorumFrom(Request[Json]):
    """Like `ForceQuorum`, but continues from the member with this number.

    It is a request of its own, because an older supervisor would ignore a new field.
    """

    op = "force-quorum-from"
    survivor: int


class ForceQuorum(Request[Json]):
    """Makes the most advanced survivor the only voter. The answer is the report for the user."""

    op = "force-quorum"


@attrs.frozen
class RestoreSnapshot(Request[Json]):
    """Puts the store back to a snapshot of etcd. The answer is as for `ForceQuorum`."""

    op = "restore-snapshot"
    path: str


@attrs.frozen
class RestoreSnapshotWithout(Request[Json]):
    """The job that carries out `RestoreSnapshot`. The members in `down` join later."""

    op = "restore-snapshot-without"
    path: str
    down: tuple[int, ...] = ()
    cut_off: tuple[int, ...] = ()
    """The numbers of the members behind a partition, which stay in the old store."""


@attrs.frozen
class MoveEtcdLeader(Request[None]):
    """Transfers the leadership of an upstream cluster's etcd. The supervisor runs it as a job."""

    op = "move-etcd-leader"
    member_id: int


@attrs.frozen
class RemoveEtcdMember(Request[None]):
    """Removes a member from an upstream cluster's etcd. The supervisor runs it as a job."""

    op = "remove-etcd-member"
    member_id: int


@attrs.frozen
class SaveEtcdSnapshot(Request[None]):
    """Saves a snapshot of an upstream cluster's etcd. The supervisor runs it as a job."""

    op = "save-etcd-snapshot"
    path: str
