"""Data types for the steps of a scenario (pure).

`expand` replaces repetitions, random choices and ranges by what they stand for. That depends only
on the seed, so the runner and the shrinker see the same faults.
"""

from __future__ import annotations

import math
import random
from collections.abc import Awaitable, Callable, Collection, Iterator
from typing import ClassVar, Final, TypeAlias

import attrs

from k8slite.api.helpers.propagation import DELAY_SECONDS_MAX
from k8slite.api.meta import Obj
from k8slite.grammar.fields import (
    BOOLEAN,
    DURATION,
    NAME,
    POSITIVE_DURATION,
    Invalid,
    Key,
    integer,
    option,
    record,
    unknown,
)
from k8slite.lab.base.command_field import COMMAND, Command
from k8slite.lab.checkers.conditions.condition import Condition
from k8slite.lab.faults.points import Traced
from k8slite.lab.faults.values import Fault
from k8slite.lab.faults.vocabulary import targets_of
from k8slite.lab.scenario.ranges import DURATION_OR_RANGE, Range, drawn
from k8slite.lab.targets.apps import App
from k8slite.lab.targets.notation import TARGET, Host, Named, Target, parts_of
from k8slite.lab.targets.pods import Pods
from k8slite.lab.targets.tasks import (
    BUILT_IN_TASKS,
    CLUSTER_TASKS,
    DELETE_PODS,
    DRAIN,
    EVICT,
    KUBERNETES_TASKS,
    ROLLING_RESTART,
)

STEPS_MAX: Final = 100_000
TIMES: Final = integer(1, STEPS_MAX)
HEALTHY: Final = "healthy"
NOTICED: Final = "noticed"
RESTARTED: Final = "restarted"
CLUSTER_STATES: Final = (HEALTHY, NOTICED, RESTARTED)
"""The conditions of a wait that are single words."""


@attrs.frozen
class Manifests:
    """Kubernetes objects. `file` is their source, unless they were inline in the scenario."""

    objects: tuple[Obj, ...]
    file: str = attrs.field(default="", eq=False)


@attrs.frozen
class Inject:
    """Start a fault. The next step follows at once. `heal` and windows can refer to its name."""

    fault: Fault
    name: str = ""

    @property
    def is_at_first_start(self) -> bool:
        """Whether the runner arms it before the setup, wherever it stands among the steps."""
        return isinstance(effect := self.fault.effect, Traced) and effect.at.start == "first"


@attrs.frozen
class Heal:
    """End the faults that have this name, kind or target, or all faults."""

    which: str = "all"

    def ends(self, step: Inject) -> bool:
        targets = map(str, targets_of(step.fault))
        return self.which in ("all", step.name, step.fault.kind, *targets)


@attrs.frozen
class Resume:
    """Start these nodes or components again, while their fault goes on for its other targets."""

    target: Target

    def __attrs_post_init__(self) -> None:
        if not all(isinstance(part, Named | Host) for part in parts_of(self.target)):
            raise Invalid(f"must name nodes or components, such as node-1, not {self.target}")


@attrs.frozen
class Wait:
    """Wait for a time."""

    seconds: float


@attrs.frozen
class FailedOver:
    """An application, raft, scheduler or controller-manager has replaced the leader last hit."""

    kind: ClassVar = "failover"
    app: str


@attrs.frozen
class Serving:
    """The loads of an application have succeeded since the last fault ended."""

    kind: ClassVar = "serving"
    app: str


@attrs.frozen
class Working:
    """All pods of an application run, one leads, and only that pod does the leader's work."""

    kind: ClassVar = "working"
    app: str


@attrs.frozen
class Followed:
    """New connections through every write endpoint of a database reach its new primary."""

    kind: ClassVar = "followed"
    app: str


@attrs.frozen
class Fenced:
    """The primary of a database that a fault hit last has stopped acknowledging writes."""

    kind: ClassVar = "fenced"
    app: str


@attrs.frozen
class Rejoined:
    """All members of a database are ready, and have a write from after the last fault."""

    kind: ClassVar = "rejoined"
    app: str


@attrs.frozen
class Ended:
    """The fault or the task with this name is over."""

    kind: ClassVar = "ended"
    name: str


AppCondition = FailedOver | Serving | Working | Followed | Fenced | Rejoined


@attrs.frozen
class WaitUntil:
    """Wait for a condition. The experiment fails if it does not come true in time."""

    until: Condition | AppCondition | Ended | str = option(
        None,
        "`healthy`, `noticed` or `restarted`; `failover`, `serving`, `working`, `followed`, "
        "`fenced` or `rejoined: APP`; `ended: NAME`; or as in `expect`",
    )
    timeout: float = option(POSITIVE_DURATION, "how long it may take (default: 2m)", 120.0)
    required: bool = option(
        BOOLEAN, "if false, continue after the timeout instead of failing", True
    )
    or_stop: bool = option(
        BOOLEAN, "if true, skip the remaining steps after the timeout instead of failing", False
    )


@attrs.frozen
class Apply:
    """Apply manifests. The next step follows as soon as the API has accepted them."""

    manifests: Manifests
    timeout: float = 120.0
    """For how long it is tried again while the API does not answer."""


@attrs.frozen
class Delete:
    """Delete the objects of manifests."""

    manifests: Manifests
    timeout: float = 120.0


@attrs.frozen
class Action:
    """Await a function. Only a generated scenario can have this step, and no file.

    The function may return a step that depends on what it saw, which is then run.
    """

    text: str
    perform: Callable[[], Awaitable[Step | None]]


class StopSteps(Exception):
    """Raised by an `Action` to skip the remaining steps. The journal is still checked."""


@attrs.frozen
class Run:
    """Run a command to its end. The experiment fails if the command does."""

    command: Command = option(COMMAND, "a shell command, or a list of arguments")
    timeout: float = option(POSITIVE_DURATION, "how long it may take (default: 2m)", 120.0)
    background: bool = option(
        BOOLEAN, "continue with the next step; the command gets SIGTERM after the last step", False
    )


@attrs.frozen
class Maintenance:
    """Run a task of maintenance. The experiment fails if it fails before any fault."""

    task: str = option(NAME, f"a task that `apps` declares, or {', '.join(BUILT_IN_TASKS)}")
    app: str = option(NAME, "its application (default: the only one with this task)", "")
    target: Target | None = option(
        TARGET, "the pod (default: the leader, or the first), the node or the control plane", None
    )
    background: bool = option(
        BOOLEAN, "run in the background; the run still waits for the task to finish", False
    )
    timeout: float = option(POSITIVE_DURATION, "how long it may take (default: the task's)", 0.0)
    name: str = option(NAME, "for `wait: {until: {ended: NAME}}`", "")
    app_only: bool = option(BOOLEAN, "for drain: evict only the application's pods", False)
    all_nodes: bool = option(BOOLEAN, "for drain: drain the application's nodes in turn", False)
    must_finish: bool = option(
        BOOLEAN,
        "for rolling-restart: fail the run as soon as it cannot progress; for a task of the "
        "cluster: fail the run if the task fails, even under a fault",
        False,
    )
    propagation_delay: float = option(
        DURATION, "how long the proxies keep routing to a pod that is no longer ready", 0.0
    )
    must_overlap: bool = option(
        BOOLEAN, "make the run inconclusive unless a fault interrupts the task's work", False
    )
    all_pods: bool = option(BOOLEAN, "for evict: then also replace each other pod in turn", False)
    spare: Target | None = option(TARGET, "for drain: pods that stay on their nodes", None)
    whole_cluster: bool = option(
        BOOLEAN, "with allNodes: also drain the nodes that run only other pods", False
    )
    replacement_delay: float = option(
        DURATION,
        "with allNodes: first evict the workloads that no disruption budget protects, and keep "
        "their replacements from starting for this long",
        0.0,
    )
    delay_endpoints: bool = option(
        BOOLEAN,
        "with propagationDelay: delay the endpoints themselves, which also slows ingress "
        "controllers",
        False,
    )

    def __attrs_post_init__(self) -> None:
        if self.all_pods and self.task != EVICT:
            raise Invalid(f"applies only to {EVICT}", "allPods")
        if self.all_nodes and (self.task != DRAIN or self.target):
            raise Invalid(f"applies only to a {DRAIN} without a target", "allNodes")
        if self.whole_cluster and not self.all_nodes:
            raise Invalid("needs allNodes", "wholeCluster")
        if self.replacement_delay and not self.all_nodes:
            raise Invalid("needs allNodes", "replacementDelay")
        if self.delay_endpoints and not self.propagation_delay:
            raise Invalid("needs propagationDelay", "delayEndpoints")
        if self.must_finish and self.task not in (ROLLING_RESTART, *CLUSTER_TASKS):
            tasks = ", ".join(CLUSTER_TASKS)
            raise Invalid(f"applies only to {ROLLING_RESTART} and to {tasks}", "mustFinish")
        if self.propagation_delay > DELAY_SECONDS_MAX:
            raise Invalid(f"must be at most {DELAY_SECONDS_MAX:g}s", "propagationDelay")
        if self.app_only and self.task != DRAIN:
            raise Invalid(f"applies only to {DRAIN}", "appOnly")
        spares_pods = all(isinstance(part, Pods) for part in parts_of(self.spare))
        if self.spare and not (self.task == DRAIN and spares_pods):
            raise Invalid(f"applies only to {DRAIN}, and must be like pods:default/app=db", "spare")
        names_pods = all(isinstance(each, Pods) for each in parts_of(self.target))
        if self.task == DRAIN and not (self.node or names_pods):
            raise Invalid("must be one node, such as node-1, or a pod on it", "target")

    @property
    def node(self) -> str:
        """The name of the node that the target names, or ""."""
        if isinstance(self.target, Named) and self.target.role == "node":
            return str(self.target)
        return self.target.name if isinstance(self.target, Host) else ""

    def app_among(self, apps: Collection[App]) -> App | None:
        """The application of the task; None for a task of the cluster. Raises Invalid."""
        named = [app for app in apps if self.app in ("", app.name)]
        if self.app and not named:
            raise Invalid(unknown("application", self.app, [app.name for app in apps]), "app")
        able = [app for app in named if app.task(self.task) or self.task in KUBERNETES_TASKS]
        if self.task == DELETE_PODS and not able:
            if not (self.target and all(isinstance(part, Pods) for part in parts_of(self.target))):
                raise Invalid(f"{DELETE_PODS} needs a `target` such as pods:default/app=db")
            return None
        if self.task == DRAIN and not able:
            if self.node and not (self.app or self.app_only):
                return None
            if not (able := named):
                raise Invalid("drain needs a node as its `target`, or an application in `apps`")
        if len(able) > 1:
            raise Invalid(f"'app' is missing: one of {', '.join(app.name for app in able)}")
        if able or (self.task in CLUSTER_TASKS and not self.app):
            return next(iter(able), None)
        if self.task in KUBERNETES_TASKS:
            raise Invalid(f"{self.task} needs an application: declare one in `apps`")
        declared = [task.name for app in named for task in app.maintenance]
        raise Invalid(unknown("task", self.task, [*declared, *BUILT_IN_TASKS]))


MAINTENANCE_STEP: Final = record(Maintenance, short="task")


@attrs.frozen
class Sequence:
    """Steps one after the other."""

    steps: tuple[Step, ...]


@attrs.frozen
class Parallel:
    """Steps at the same time. The next step follows when all of them are done."""

    steps: tuple[Step, ...]


@attrs.frozen
class Repeat:
    """Repeat steps a number of times, or for a time."""

    steps: tuple[Step, ...] = option(None, "the steps of each round")
    times: int = option(TIMES, "the number of rounds", 0)
    seconds: float = option(
        POSITIVE_DURATION, "instead of `times`: until the waits add up to this", 0.0, key="for"
    )

    def __attrs_post_init__(self) -> None:
        _check_rounds(self.times, self.seconds, planned_seconds(self.steps))


@attrs.frozen
class Random:
    """Run a randomly chosen step and then wait, once per round. The seed makes the choice."""

    steps: tuple[Step, ...] = option(None, "the steps to choose from at random", key="from")
    every: float = option(DURATION_OR_RANGE, "the wait after each chosen step (default: 5s)", 5.0)
    times: int = option(TIMES, "the number of rounds", 0)
    seconds: float = option(
        POSITIVE_DURATION, "instead of `times`: until the waits add up to this", 0.0, key="for"
    )

    def __attrs_post_init__(self) -> None:
        _check_rounds(self.times, self.seconds, self.shortest_round)

    @property
    def shortest_round(self) -> float:
        return self.every + min(planned_seconds((step,)) for step in self.steps)


Step: TypeAlias = (
    Inject
    | Heal
    | Resume
    | Wait
    | WaitUntil
    | Apply
    | Delete
    | Run
    | Action
    | Sequence
    | Parallel
    | Repeat
    | Random
    | Maintenance
)


def _check_rounds(times: int, seconds: float, round_seconds: float) -> None:
    if bool(times) == bool(seconds):
        raise Invalid("needs either 'times' or 'for'")
    if seconds and not round_seconds:
        raise Invalid("a round takes no time, so this would never end: add a 'wait'", "for")


def _rounds(step: Repeat | Random) -> int:
    """The largest number of rounds."""
    one = step.shortest_round if isinstance(step, Random) else planned_seconds(step.steps)
    return step.times or math.ceil(round(step.seconds / one, 6))


def planned_seconds(steps: tuple[Step, ...]) -> float:
    """The least time that the steps take: the sum of their waits."""
    total = 0.0
    for step in steps:
        match step:
            case Wait():
                total += step.seconds
            case Sequence():
                total += planned_seconds(step.steps)
            case Parallel():
                total += max((planned_seconds((each,)) for each in step.steps), default=0.0)
            case Repeat():
                total += _rounds(step) * planned_seconds(step.steps)
            case Random():
                total += step.seconds or step.times * step.shortest_round
    return total


def size(steps: tuple[Step, ...]) -> int:
    """The largest number of steps that `expand` can make of these."""
    total = 0
    for step in steps:
        match step:
            case Sequence() | Parallel():
                total += size(step.steps)
            case Repeat():
                total += _rounds(step) * size(step.steps)
            case Random():
                total += _rounds(step) * (1 + max(size((each,)) for each in step.steps))
            case _:
                total += 1
    return total


def walk(steps: tuple[Step, ...], *path: Key) -> Iterator[tuple[tuple[Key, ...], Step]]:
    """Yield every step, including nested steps, with its path in the file."""
    for index, step in enumerate(steps):
        yield (*path, index), step
        match step:
            case Sequence():
                yield from walk(step.steps, *path, index, "sequence")
            case Parallel():
                yield from walk(step.steps, *path, index, "parallel")
            case Repeat():
                yield from walk(step.steps, *path, index, "repeat", "steps")
            case Random():
                yield from walk(step.steps, *path, index, "random", "from")


def expand(steps: tuple[Step, ...], seed: int) -> tuple[Step, ...]:
    """The steps without `Repeat`, `Random` and ranges. `Sequence` stays only within `Parallel`."""
    return _expand(steps, random.Random(f"steps {seed}"))


def _expand(steps: tuple[Step, ...], rng: random.Random) -> tuple[Step, ...]:
    flat: list[Step] = []
    for step in steps:
        match step:
            case Sequence():
                flat += _expand(step.steps, rng)
            case Parallel():
                branches = (_expand((each,), rng) for each in step.steps)
                flat.append(Parallel(tuple(b[0] if len(b) == 1 else Sequence(b) for b in branches)))
            case Repeat() | Random():
                flat += _repeat(step, rng)
            case Wait():
                flat.append(drawn(step, rng))
            case Inject():
                flat.append(Inject(drawn(step.fault, rng), step.name))
            case _:
                flat.append(step)
    return tuple(flat)


def _repeat(step: Repeat | Random, rng: random.Random) -> Iterator[Step]:
    elapsed = 0.0
    for _ in range(_rounds(step)):
        steps = step.steps
        if isinstance(step, Random):
            has_pause = step.every or isinstance(step.every, Range)
            steps = (rng.choice(steps), *([Wait(step.every)] if has_pause else []))
        expanded = _expand(steps, rng)
        yield from expanded
        elapsed += planned_seconds(expanded)
        if step.seconds and elapsed >= step.seconds:
            return
