"""The base classes of all workloads and of their clients.

A workload says what to send. The runner decides when, limits the time, and records the outcome.
"""

from __future__ import annotations

import math
import random
from abc import ABC, abstractmethod
from collections.abc import Callable, Mapping, Sequence
from contextlib import AsyncExitStack
from typing import Any, ClassVar, Final

import attrs

from k8slite.grammar.fields import NAME, POSITIVE_DURATION, Type, integer, number, option
from k8slite.lab.checkers.checker import Checker
from k8slite.lab.journal import JournalWriter, LoadStarted, Op
from k8slite.lab.journal.replies import Failure, Reply
from k8slite.lab.journal.verdict import Cause
from k8slite.lab.targets.apps import App
from k8slite.lab.world import World
from raftkv.base.host import Address

RATE: Final = number(0.01, 100_000)
PodFinder = Callable[[Address], str | None]
"""Returns the pod that has, or last had, an address."""


def timeout_option(seconds: float) -> Any:
    """The option `timeout` with this default."""
    meaning = "how long a request waits for its turn, and then for its answer"
    return option(POSITIVE_DURATION, f"{meaning} (default: {seconds:g}s)", seconds)


def concurrency_option(count: int) -> Any:
    """The option `concurrency` with this default."""
    return option(
        integer(1, 4096), f"the maximum number of requests in flight (default: {count})", count
    )


class Failed(Exception):
    """Raised when a request fails. `certain` means that it had no effect and never will."""

    reply = Reply(Failure.OTHER)

    def __init__(self, reason: str, *, certain: bool = False, reply: Reply = reply) -> None:
        super().__init__(reason)
        self.reply = reply
        self.certain = certain


class NotReady(Exception):
    """Something did not get ready before the first fault, so the run would show nothing."""

    def __init__(self, *reason: object, cause: Cause | None = None) -> None:
        super().__init__(*reason)
        self.cause = cause


class NotSent(Exception):
    """The runner could not send a request, for example because it has no socket left."""


@attrs.frozen(kw_only=True)
class Abilities:
    """The features that a cluster offers to workloads, known before it starts."""

    simulated: bool
    services: bool
    """Whether Services can answer."""
    store: str = "raftkv"
    pods: bool = False
    """Whether pods run real programs."""


@attrs.frozen(kw_only=True)
class LoadContext:
    """The resources available to a load's client."""

    world: World
    journal: JournalWriter
    rng: random.Random
    """Follows from the seed of the run."""
    directory: str
    """The directory of the scenario's file."""
    stack: AsyncExitStack
    """An exit stack that is closed after the load, also if the run is interrupted."""
    apps: Mapping[str, App] = attrs.field(factory=dict)
    """The applications of the scenario, by name."""
    pod_at: PodFinder | None = None

    def unique_name(self) -> str:
        """A name for a namespace or a prefix of keys.

        It does not follow from the seed, so that a repeated run does not meet the data of the last.
        """
        return f"k8slite-load-{self.world.host.rng.getrandbits(32):08x}"


class LoadClient(ABC):
    """Sends the requests of one load. A subclass implements at least `invoke`."""

    processes: int = 1
    """The number of connections or programs that take turns; `Op.process` says whose turn it is.
    They share the workload's `concurrency` equally, so one that hangs holds up no other."""
    together: int = 1
    """How many requests are due at the same moment, for a load whose requests must overlap."""
    keeps_time: bool = False
    """Whether its methods limit their own time. The runner then neither does, nor repeats them."""
    app: str = ""
    """The application whose data its `Call`s show."""

    @property
    def answered_at(self) -> float:
        """When an operation on `app` last succeeded, on trio's clock."""
        return -math.inf

    @property
    def last_error(self) -> str:
        """The last error of an operation on `app`, or ""."""
        return ""

    async def warm_up(self) -> None:  # noqa: B027
        """Prepare, without sending requests, while the setup becomes ready.

        This is called only for a workload that sets `opens_early`, and is cancelled once the setup
        is ready.
        """

    async def set_up(self, seconds: float) -> None:  # noqa: B027
        """Create what the load writes to, within `seconds`. Raises NotReady.

        This is called once the pods are ready, before the wait for their leader.
        """

    async def retry_set_up(self) -> None:  # noqa: B027
        """Repeat what `set_up` has left undone. It is cancelled once there is a leader."""

    async def prepare(self) -> None:  # noqa: B027
        """Make requests possible. It is called again as long as it raises Failed."""

    def generate(self, op: Op, number: int) -> Op:
        """Choose the request with this number: `op._replace(key=..., value=...)`."""
        return op

    @abstractmethod
    async def invoke(self, op: Op) -> Op:
        """Send a request and return it, with the answer if there is one. Raises Failed, NotSent."""

    async def before_fault(self) -> None:  # noqa: B027
        """Make the state that a fault should meet. The fault waits for it, so be brief."""

    async def observe(self) -> None:  # noqa: B027
        """Record what happens besides requests, such as watch events, until cancelled."""

    async def finish(self) -> None:  # noqa: B027
        """Record the state after the recovery. It is called again as long as it raises Failed."""


@attrs.frozen(kw_only=True)
class Workload(ABC):
    """One kind of load: an entry of `load` in a scenario.

    A subclass sets `kind` and implements `open`. If it has options, it declares them with `option`
    and is decorated with `attrs.frozen(kw_only=True)`.
    """

    kind: ClassVar[str]
    """The workload's key in `load`."""
    opens_early: ClassVar[bool] = False
    """Whether `open` needs no object of the setup, so that it can run while they get ready."""
    short: ClassVar[str] = ""
    """The option whose value may stand for the whole entry, as `service` does in `http: web`."""

    name: str = option(
        NAME,
        "its name in `expect` and in the report (default: its kind)",
        attrs.Factory(lambda self: self.kind, takes_self=True),
    )
    rate: float = option(RATE, "requests per second (default: 20)", 20.0)
    timeout: float = timeout_option(5.0)
    concurrency: int = concurrency_option(64)

    @classmethod
    def other_entries(cls) -> Mapping[str, Type]:
        """For a kit's workload, the entries of other built-in loads that can also stand for it."""
        return {}

    def why_not(self, cluster: Abilities) -> str:
        """Why the workload cannot run on a cluster with these abilities; "" if it can."""
        return ""

    @abstractmethod
    async def open(self, context: LoadContext) -> LoadClient:
        """Make the load's client. Raises WorldError if an option names something missing."""

    def started(self, record: LoadStarted) -> LoadStarted:
        """Return the journal record of the load's start, with what its checkers must know."""
        return record

    def checkers(self) -> Sequence[Checker]:
        """The checkers that judge each run with this load."""
        return ()
