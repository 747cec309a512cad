"""Journal records about Services and the lives of their pods. Pure."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, Final, Literal, NamedTuple

REFUSED: Final = "Connection refused"
LOST: Final = "connection lost"
REROUTED: Final = "sent to a pod that was gone"
STATUS: Final = "status "
"""The error messages of the `http` load. Checks read `Op.reply` instead."""
NEW_CONNECTION: Final = "new connection"
REUSED_CONNECTION: Final = "reused connection"
UNROUTED: Final = "no endpoint"
"""The values of an `Op` of the `http` load."""
NOT_ATTACHED: Final = "FailedAttachVolume"
"""The reason of the Event of a pod that waits for a volume."""
TRACKS_PODS: Final = "tracksPods"
"""The option in `LoadStarted` of a load that records `Op.pod` wherever the proxy can tell."""


class ServiceEndpoints(NamedTuple):
    """A Service was first seen, or its ready endpoints changed. Names are NAMESPACE/NAME."""

    t: float
    service: str
    ready: int
    pods: Sequence[str] = ()
    """The ready pods. A very large Service lists none."""
    unprobed: Sequence[str] = ()
    """The ready pods whose server has no readiness or startup probe that connects to a port."""


class UnreadyEndpoint(NamedTuple):
    """A Service began to route to a pod that is not Ready, due to `publishNotReadyAddresses`."""

    t: float
    service: str
    pod: str


class PodTerminating(NamedTuple):
    """A pod was deleted or evicted, and its grace period has begun."""

    t: float
    pod: str
    pre_stop: bool = False
    """Whether a container that serves has a preStop hook."""
    evicted: bool = False
    budgets: Sequence[str] = ()
    """The PodDisruptionBudgets that cover it."""
    forced: bool = False
    """Whether the deletion allowed it less than its own grace period."""
    idle_budgets: Sequence[str] = ()
    """The PodDisruptionBudgets of its namespace that select no pod."""


class PodSettings(NamedTuple):
    """The parts of a pod's manifest that decide which fixes and caveats apply to it."""

    t: float
    pod: str
    owner: str = ""
    """The kind of its controller."""
    servers: Sequence[str] = ()
    """The containers that may listen on the Service's port."""
    shells: Sequence[str] = ()
    """The containers whose command is a shell script without `exec` or `trap`."""
    claims: Sequence[str] = ()
    """The claims that only one node can use at a time, and that its replicas would share."""
    stateless: bool = False
    """Whether it is no part of a StatefulSet, and has no volume for data."""
    owner_name: str = ""
    probes: Sequence[tuple[str, str, str]] = ()
    """The container, purpose and mechanism of each probe, such as `web`, `liveness`, `exec`."""
    spread: Sequence[tuple[str, str, bool]] = ()
    """Its `affinity` or `constraint` rules that separate pods: type, topology key, is required."""
    programs: Sequence[tuple[str, str]] = ()
    """Each container with the name of its command, or else of its image."""


class ObjectSettings(NamedTuple):
    """A workload, Service, budget or autoscaler at the end of the run. `name` is NAMESPACE/NAME."""

    t: float
    api_version: str
    kind: str
    name: str
    spec: Mapping[str, Any]
    """Only the fields that a fix may change or must know."""
    owner: str = ""
    """The kind and name of its controller."""


class ContainerStopping(NamedTuple):
    """The kubelet has reached a stage in stopping a container of a terminating pod."""

    t: float
    pod: str
    container: str
    stage: Literal["sleep", "hook", "hookFailed", "hookTimedOut", "signal", "exit"]
    """`sleep` and `hook` start the preStop hook. `signal` sends SIGTERM or the image's signal."""
    text: str = ""
    """Why the hook failed."""
    grace: float = 0.0
    """The seconds from the signal until SIGKILL."""
    code: int = 0
    """The exit code of the container, or of the hook that failed."""


class ContainerKilled(NamedTuple):
    """The kubelet has begun to stop a container of a pod that stays, as after a failed probe."""

    t: float
    pod: str
    container: str


class ServerStopped(NamedTuple):
    """A container of a terminating pod has exited. Until then, a process in it listened."""

    t: float
    pod: str
    container: str
    server: str
    """The name of the process that listened."""
    launchers: str = ""
    """Its ancestors from process 1 on, as in `npm start > sh`, or "" if it is process 1."""
    traced: bool = False
    """Whether its signals were traced with ptrace. Process 1 is never traced."""
    signalled: bool = False
    """Whether it was seen to get SIGTERM, or another signal that asks servers to stop."""
    killed: bool = False
    """Whether SIGKILL was seen to end the server, as it does when process 1 exits."""
    ended: bool = False
    """Whether its exit status was seen. Journals of 1.8 say that with `traced`."""
    missed: bool = False
    """Whether it certainly got no stop signal. Journals of 1.8 say that with `traced` too."""

    @property
    def missed_signal(self) -> bool:
        return self.missed or (self.traced and not self.signalled)

    @property
    def is_explained(self) -> bool:
        """Whether it is known if a launcher got the server killed, and how."""
        if not self.launchers or self.traced:
            return True
        return self.ended and (self.signalled or self.missed or not self.killed)


class SignalsTraced(NamedTuple):
    """What became of all such servers in a traced repetition of the run. It follows the `End`."""

    t: float
    container: str
    server: str
    launchers: str
    signalled: bool
    killed: bool


class PodStopped(NamedTuple):
    """The serving containers of a terminating pod have ended, with at most this exit code."""

    t: float
    pod: str
    code: int = 0


class ContainerRestarted(NamedTuple):
    """A container has started again, after an exit with this code and reason."""

    t: float
    pod: str
    container: str
    code: int = 0
    reason: str = ""


class Unschedulable(NamedTuple):
    """The scheduler has found no node for a pod."""

    t: float
    pod: str
    text: str
    siblings: Sequence[str] = ()
    """The latest pods of the same workload, including those that it replaces."""


class DrainBlocked(NamedTuple):
    """A drain has failed while a budget allowed no eviction of this pod on the cordoned node."""

    t: float
    pod: str
    budget: str
    healthy: int = 0
    required: int = 0
    text: str = ""
    """The message of its SyncFailed condition. The counts are then out of date."""
    jobs: Sequence[str] = ()
    """The Jobs whose pods it selects."""
    unready: Sequence[str] = ()
    """The running or pending pods that it selects and that are not Ready."""
    has_allowance: bool = False
    """Whether its `maxUnavailable` is above zero."""
    overlaps: Sequence[str] = ()
    """The other budgets that select the pod. The API refuses to evict such a pod."""


class RolloutSharedNode(NamedTuple):
    """Old and new pods could share a ReadWriteOnce claim only because they had the same node."""

    t: float
    claim: str
    node: str


class ReplacementsHeld(NamedTuple):
    """A drain kept all nodes cordoned from `t` to `end`, so that replacements started late."""

    t: float
    end: float


ServiceRecord = (
    ServiceEndpoints
    | PodTerminating
    | PodSettings
    | ObjectSettings
    | ContainerStopping
    | ContainerKilled
    | ServerStopped
    | SignalsTraced
    | PodStopped
    | ContainerRestarted
    | Unschedulable
    | DrainBlocked
    | RolloutSharedNode
    | ReplacementsHeld
    | UnreadyEndpoint
)
