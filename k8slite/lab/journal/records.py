"""The records of a journal. Pure.

`t` is the first field of each: seconds since the start of the run, virtual ones in a simulation.
Records are written when they become known, so the lines of a file are only roughly in order of `t`.
To keep old journals readable, give every new field a default; raise `VERSION` only if the meaning
of a field changes. docs/scenarios/histories.md describes the format for users.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from types import MappingProxyType
from typing import Any, Final, Literal, NamedTuple

from k8slite.lab.journal.address_records import AddressRecord
from k8slite.lab.journal.application_records import (
    ApplicationRecord,
    AppState,
    ClientStarted,
    HistoryDoubted,
)
from k8slite.lab.journal.cluster_records import (
    ClusterRecord,
    ContainerExit,
    Health,
    LogLine,
    Member,
    PodEvent,
    ProcessorTime,
    Readiness,
    WorkloadState,
)
from k8slite.lab.journal.component_records import (
    Checksum,
    FirstCommit,
    LastRenewal,
    LeaseExpiry,
    LeaseHeld,
    LeaseSought,
    LeaseWrite,
    RoleChanged,
    StoreRecord,
)
from k8slite.lab.journal.fault_records import MAINTENANCE, FaultRecord
from k8slite.lab.journal.operator_records import (
    Checkpoint,
    ObjectChanged,
    OperatorProcess,
    OperatorRequest,
)
from k8slite.lab.journal.realism_records import (
    ApiClients,
    ClusterSettings,
    FailurePostponed,
    VolumeMoved,
    VolumeShared,
)
from k8slite.lab.journal.replies import Failure, Reply, reply_of
from k8slite.lab.journal.service_records import (
    NEW_CONNECTION,
    REUSED_CONNECTION,
    UNROUTED,
    ServiceRecord,
)
from k8slite.lab.journal.traits import FaultTraits
from k8slite.lab.journal.work_records import WorkRecord

VERSION: Final = 1
NOTHING: Final[Mapping[str, Any]] = MappingProxyType({})
NOT_SENT: Final = "not sent in time, as earlier requests were still waiting"
"""The error of an `Op` whose turn never came, because no request succeeded in all that time."""
UNANSWERED: Final = "no answer in time"
"""The error of an `Op` that the load gave up at its timeout."""
INJECTOR_TROUBLE: Final = "the injector for pods "
"""How the injector's own errors begin. Checks read `InjectorFailed` instead."""
STDERR_HEADING: Final = "\nIts standard error:"
"""Separates the `error` of a `Step` from the output of the client that caused it."""


# The run


class Run(NamedTuple):
    """The first record of a journal, which describes the run and its expectations."""

    t: float = 0.0
    version: int = VERSION
    name: str = ""
    world: str = "processes"
    """`processes`, `light` or `simulation`; `history` if another tool has recorded it."""
    seed: int | None = None
    command: str = ""
    """The command that repeats the run."""
    started: str = ""
    """The wall clock at `t` = 0, in RFC 3339. Empty in a simulation, whose journal never varies."""
    scenario: Mapping[str, Any] = NOTHING
    expect: Sequence[Mapping[str, Any]] = ()
    """The entries of `expect`, as a scenario file has them."""
    always: bool = True
    """Whether the checks of the cluster itself apply. Without them, `Finding`s and `expect` do."""
    about: Mapping[str, Any] = NOTHING
    """Facts for the reader, such as versions and the load of the machine."""
    checkers: Sequence[str] = ()
    """The checkers that always applied. If one is missing later, the verdict says so."""


class Phase(NamedTuple):
    """The run enters a phase.

    `setup`: the cluster starts and manifests are applied. `steps`: load and steps begin.
    `recovery`: the steps are over and all faults are healed; the cluster must become healthy.
    """

    t: float
    name: Literal["setup", "steps", "recovery"]


class Step(NamedTuple):
    """Records the end of a step other than a fault, such as a wait, manifest or command."""

    t: float
    end: float
    text: str
    error: str = ""
    """Why it failed. A failed step fails the run."""
    cause: str | None = None
    """The kind of its error: a `Cause`, or "" for any other. Read it with `cause_of`."""
    kind: str = ""
    """`sleep` for a wait with a duration, `wait` for a condition, and otherwise the step's word."""


class End(NamedTuple):
    """The last record. A journal without it was cut short."""

    t: float
    reason: Literal["completed", "interrupted", "error"] = "completed"
    detail: str = ""


# Faults


class FaultStarted(NamedTuple):
    """A fault is injected. `t` is the moment just before it can have an effect."""

    t: float
    id: int
    kind: str
    """The key of its step, such as `kill` or `partition`."""
    text: str
    """For people, such as "kill raft-leader"."""
    targets: Sequence[str] = ()
    """What its target was resolved to, such as `raft-2` or `pod/default/web-0`."""
    name: str = ""
    """The name that the scenario gave it, to which a window can refer."""
    step: Mapping[str, Any] = NOTHING
    """The step, as a scenario file has it."""
    command: str = ""
    """The command that injects the same fault."""
    links: Sequence[tuple[str, str]] = ()
    """The source and destination of each link that it affects."""

    @property
    def is_maintenance(self) -> bool:
        """Whether it stands for a maintenance task, such as a drain."""
        return self.kind == MAINTENANCE

    @property
    def task(self) -> str:
        """The name of its maintenance task, or "" for any other fault."""
        options = self.step.get(MAINTENANCE, "")
        return str(options.get("task", "") if isinstance(options, Mapping) else options)

    @property
    def aims(self) -> set[str]:
        """The components, nodes and pods (NAMESPACE/NAME) that it hits, or whose links it does."""
        named = (*self.targets, *(end for link in self.links for end in link))
        return {name.removeprefix("pod/") for name in named}


class FaultEvidence(NamedTuple):
    """An observation that a fault took effect, or with `effective` false that it did not.

    A run is inconclusive unless each fault has at least one that is effective.
    """

    t: float
    id: int
    text: str
    effective: bool = True
    pods: Sequence[str] = ()
    """All pods that it has hit, also those that started after it."""
    peers: Sequence[str] = ()
    """All pods that were at the other end of a network fault."""
    sides: Sequence[Sequence[Sequence[str]]] = ()
    """For each part of a fault between pods, the pods at one end and the pods at the other."""


class FaultEnded(NamedTuple):
    """A fault is healed. One that acts only once, such as the deletion of a pod, ends at once."""

    t: float
    id: int
    in_force: tuple[float, float] | None = None
    """From when it was wholly injected until its healing began. Both can take seconds."""


# Load


class LoadStarted(NamedTuple):
    """A load begins. Its keys do not exist yet, unless a `Listing` with `initial` follows."""

    t: float
    load: str
    """Its name, unique in the run."""
    kind: str
    """The kind of its workload, such as `api` or `http`."""
    rate: float = 0.0
    """Operations that are due per second."""
    app: str = ""
    """The application whose data it checks, if it does."""
    checker: str = ""
    """The kind of the checker that judges its `Call`s. By default it follows from `kind`."""
    options: Mapping[str, Any] = NOTHING
    """The options of that checker, as a scenario file has them."""


class LoadEnded(NamedTuple):
    """Records that a load has stopped scheduling operations."""

    t: float
    load: str


class Op(NamedTuple):
    """One request with its outcome, written when it has ended or was given up.

    `t` is when it was due. Latency counts from then, consistency from `sent`. Every write that was
    sent needs a record, also at the end of the run. Each key is a register that only this load
    writes, and no two writes have the same value.
    """

    t: float
    sent: float
    end: float
    load: str
    kind: Literal["put", "cas", "delete", "get", "request"]
    """`put` writes whatever is there. `cas` writes if the key's revision is `expected`. `get` is a
    linearizable read. `request` is anything else; only its time and outcome are judged."""
    outcome: Literal["ok", "fail", "unknown"]
    """`fail`: it certainly had no effect. `unknown`: it may take effect at any time, or never."""
    key: str = ""
    value: str | None = None
    """What was written or read. None: a deletion, or the key was absent."""
    revision: int = 0
    """Of a write, the revision that it made; of a read, that of the last change of the key. 0 if
    the key was absent or the answer has no revision."""
    expected: int = 0
    """The condition of a `cas`; 0 means that the key is absent."""
    rejected: bool = False
    """With the outcome `ok`: the answer was that the condition of a `cas` did not hold, or that
    there was no key to delete."""
    error: str = ""
    process: int = 0
    """Which connection or program of the load's client sent it."""
    held: float = 0.0
    """For how long the runner's own limits delayed it. `t` is later than planned by so much."""

    # Programs unpack an `Op`, so it cannot gain fields. An `http` request has no other use for its
    # `key` and `value`, which hold its pod and how it got there.

    @property
    def pod(self) -> str | None:
        """The pod of an `http` request; "" if the proxy had no endpoint; None if it is unknown."""
        if self.value in (NEW_CONNECTION, REUSED_CONNECTION):
            return self.key or None
        return "" if self.value == UNROUTED else None

    @property
    def reused(self) -> bool:
        """Whether an `http` request was sent on the connection of an earlier request."""
        return self.value == REUSED_CONNECTION

    @property
    def reply(self) -> Reply:
        """The response's status and the kind of error. Checks read this instead of `error`."""
        return reply_of(self.error)

    @property
    def failure(self) -> Failure | None:
        """Why the request failed, or None if it has no error."""
        return reply_of(self.error).failure

    def delivered_to(self, pod: str | None, *, reused: bool = False) -> Op:
        """Return the request with this `pod` and `reused`."""
        connection = REUSED_CONNECTION if reused else NEW_CONNECTION
        return self._replace(key=pod or "", value=UNROUTED if pod == "" else connection)

    @property
    def is_write(self) -> bool:
        """Whether the request is a put, a compare-and-set or a deletion."""
        return self.kind != "get" and self.kind != "request"

    @property
    def acknowledged(self) -> bool:
        """Whether it is a write that certainly took effect."""
        return self.outcome == "ok" and not self.rejected and self.is_write


class Call(NamedTuple):
    """One operation of a client of the application, in Jepsen's terms, from `t` to `end`."""

    t: float
    end: float
    load: str
    process: str
    f: str
    """The function, such as `add` or `read`."""
    outcome: Literal["ok", "fail", "info"]
    """`fail`: it certainly had no effect. `info`: it may take effect at any time, or never."""
    invoked: int
    """The line of its invocation in the load's history, from 1. Lines order calls; times do not."""
    completed: int = 0
    """The line of its completion, or 0 if it has none."""
    key: str = ""
    """The key that the call is about, as JSON. Empty if the load has only one."""
    value: Any = None
    """The value of its invocation."""
    result: Any = None
    """The value of its completion."""
    writes: bool | None = None
    """Whether it changes the data if it succeeds. None in older journals and others' histories."""


class Unsent(NamedTuple):
    """A request that was due at `t`, and that the runner gave up because of its own limits."""

    t: float
    end: float
    load: str
    error: str = ""
    cause: str | None = None
    """The kind of the reason: a `Cause`, or "" for any other. Read it with `cause_of`."""


class Listing(NamedTuple):
    """A linearizable read of all keys of a load. One must follow the recovery."""

    t: float
    """When it was sent."""
    end: float
    load: str
    revision: int
    items: Sequence[tuple[str, str, int]] = ()
    """Key, value, and the revision of its last change."""
    initial: bool = False
    """Whether this is the state before the first operation."""


class WatchStarted(NamedTuple):
    """A watcher asks for all changes of a load's keys after `revision`.

    Write it again when the watcher has to skip changes (410 Gone), but not when it resumes.
    """

    t: float
    load: str
    watcher: int
    revision: int


class WatchEvent(NamedTuple):
    """A watcher received a change. `value` is None for a deletion."""

    t: float
    load: str
    watcher: int
    revision: int
    key: str
    value: str | None = None


# Probes, findings and notes


class Probe(NamedTuple):
    """One probe of an object, Service or command of `expect`. `t` is when it was answered."""

    t: float
    expectation: int
    """The position of its entry in `Run.expect`, from 0."""
    ok: bool
    seen: str = ""
    began: float | None = None
    blind: bool = False
    """Whether it could not tell, so that `ok` means nothing. `seen` says why."""


class Finding(NamedTuple):
    """The result of a check that was made while running, such as an oracle for an operator."""

    t: float
    check: str
    result: Literal["pass", "fail", "inconclusive", "skipped"]
    text: str
    details: Sequence[str] = ()
    """Lines of evidence, such as the difference between two objects."""
    repeat: str = ""
    """A command that repeats it."""
    timeline: Sequence[tuple[float, str, str]] = ()
    """What led to a failure, as in `Violation.timeline`."""
    subject: Literal["", "application", "controlPlane", "run"] = ""
    """By default the control plane, or without `Run.always` the application."""


class Observation(NamedTuple):
    """Data of a user's own workload or fault, for a user's own checker."""

    t: float
    topic: str
    """What kind of data it is. `Journal.observations` selects by it."""
    data: Mapping[str, Any] = NOTHING
    """Anything that JSON can hold."""


class Note(NamedTuple):
    """A sentence for the reader."""

    t: float
    text: str


Record = (
    Run
    | Phase
    | Step
    | End
    | FaultStarted
    | FaultTraits
    | FaultEvidence
    | FaultEnded
    | FaultRecord
    | ServiceRecord
    | LoadStarted
    | LoadEnded
    | Op
    | Call
    | ClientStarted
    | HistoryDoubted
    | ApplicationRecord
    | AppState
    | Unsent
    | Listing
    | WatchStarted
    | WatchEvent
    | RoleChanged
    | FirstCommit
    | StoreRecord
    | Checksum
    | LeaseHeld
    | LeaseSought
    | LeaseWrite
    | Member
    | Readiness
    | PodEvent
    | ContainerExit
    | ClusterRecord
    | WorkloadState
    | Health
    | ProcessorTime
    | LogLine
    | Probe
    | Finding
    | Observation
    | Note
    | OperatorProcess
    | OperatorRequest
    | ObjectChanged
    | Checkpoint
    | ClusterSettings
    | ApiClients
    | VolumeMoved
    | VolumeShared
    | FailurePostponed
    | LeaseExpiry
    | LastRenewal
    | WorkRecord
    | AddressRecord
)
