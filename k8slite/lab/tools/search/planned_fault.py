"""Defines one fault of a schedule, and converts it to scenario steps and to text. Pure."""

from __future__ import annotations

import enum
from typing import Any, Final, Literal

import attrs

from k8slite.lab.base.path_patterns import short_name
from k8slite.lab.faults.options import LIFETIME
from k8slite.lab.faults.points import TRIGGER, Point, Trigger
from k8slite.lab.faults.vocabulary import parse_fault
from k8slite.lab.journal.fault_records import MAINTENANCE
from k8slite.lab.scenario import steps as s
from k8slite.lab.targets import tasks
from k8slite.lab.targets.notation import parse_target
from k8slite.lab.tools.search.fault_kinds import IO_ERROR, TRACE, profile_of

Link = Literal["overlap", "return", "rest"]
"""When a fault starts: during the previous fault, just after that is healed, or after a pause."""

CONTROL_GROUPS: Final = ("raft", "apiserver", "scheduler", "controller-manager")
SHAPES: Final = ("halves", "bridge", "ring")
SINGLE_ROLES: Final = ("leader", "follower", "any")
OUTAGE_ROLES: Final = ("all", "majority", "followers")
"""A fault on one of these roles leaves the group without a quorum."""
RETURN_SECONDS: Final = 1.25
"""A target counts as having just returned for this long after its fault is healed."""
TAIL_SECONDS: Final = 1.0
TASK_MARGIN_SECONDS: Final = 15.0
ABSENCE_SECONDS: Final = 6.0
"""How long a pod is kept down so that it has to catch up."""

_WHO: Final = {
    "leader": "the leader{of}",
    "follower": "a follower{of}",
    "followers": "all followers{of}",
    "any": "one {member}{of}",
    "minority": "a minority{of}",
    "majority": "a majority{of}",
    "all": "every {member}{of}",
}
_OURS: Final = {
    "raft": "the store",
    "apiserver": "the API servers",
    "scheduler": "the schedulers",
    "controller-manager": "the controller managers",
}
_SPLIT: Final = {"halves": "in halves", "bridge": "around a bridge", "ring": "into a ring"}
_TASKS: Final = {
    tasks.ROLLING_RESTART: "{group} gets a rolling restart",
    tasks.EVICT: "{who} is evicted",
    tasks.RESCHEDULE: "{who} is replaced by a pod at a new address",
    tasks.ADD: "a control plane is added",
    tasks.REMOVE: "a control plane is removed",
    tasks.REPLACE: "a control plane is replaced",
}


class Stage(enum.StrEnum):
    """The phase of a program's lifecycle in which it reaches a crash point."""

    LOAD = "load"
    TASK = "task"
    RECOVERY = "recovery"
    CATCH_UP = "catch-up"
    SHUTDOWN = "shutdown"
    FIRST_START = "first start"


@attrs.frozen
class Occasion:
    """What a program is doing when it reaches a crash point: a stage, and what starts it."""

    stage: Stage
    by: str = ""
    """The name of the task, or the kind of the fault that restarts the program."""

    def __str__(self) -> str:
        return self.by if self.stage is Stage.TASK else self.stage.value


@attrs.frozen(kw_only=True)
class PlannedTrigger:
    """The crash point that a planned fault waits for, and how to get the program there.

    For a trace, only `occasion` is set.
    """

    occasion: Occasion
    point: Point | None = None
    is_after: bool = False
    nth: int = 1
    hold: float = 0.0
    """How long the calling thread is blocked before the fault fires."""
    stall: bool = False
    """Whether file writes by other threads are also blocked during `hold`."""
    wait: float = 0.0
    """How long to wait for the program to reach the point."""
    task_seconds: float = 0.0
    """The usual duration of the occasion's task."""

    @property
    def start(self) -> str:
        """The value of a trigger's `start`."""
        if self.occasion.stage is Stage.FIRST_START:
            return "first"
        return "next" if self.occasion.stage in (Stage.RECOVERY, Stage.CATCH_UP) else ""

    def trigger(self, point: Point) -> Trigger:
        """Build the fault's `at` option."""
        trigger = Trigger(
            before="" if self.is_after else point.call,
            after=point.call if self.is_after else "",
            path=point.path,
            to=point.to,
            following=point.following,
            nth=self.nth,
            start=self.start,
            hold=self.hold,
            stall=self.stall,
        )
        # A task works on one pod at a time, so the other pods would never reach the point.
        return attrs.evolve(trigger, together=0.0) if self.occasion.stage is Stage.TASK else trigger


@attrs.frozen(kw_only=True)
class PlannedFault:
    """One fault or maintenance task in a schedule.

    `hold` and `gap` count from its start or, if `patience` is set, from the failover.
    """

    id: int
    kind: str
    group: str
    """The name of an application, or one of CONTROL_GROUPS."""
    role: str
    """The target within the group, such as `leader` or `all`, or one of SHAPES."""
    same_as: int = 0
    """The ID of an earlier fault whose pods are hit again, or 0. `role` is copied from it."""
    options: tuple[tuple[str, Any], ...] = ()
    hold: float = 0.0
    """The time until it is healed, or the usual duration of its task."""
    gap: float = TAIL_SECONDS
    """The time until the next fault begins. With `settle`, it counts from the end of that wait."""
    patience: float = 0.0
    """If nonzero, the fault waits up to this many seconds for a new leader before `hold` begins."""
    settle: float = 0.0
    """If nonzero, the schedule then waits up to this many seconds for the group to serve again."""
    members: tuple[str, ...] = ()
    """The names of the pods or components to hit. If set, they override `role`."""
    task: str = ""
    """The name of the task, if its kind is MAINTENANCE."""
    moment: PlannedTrigger | None = None
    """The trigger, or None if the fault starts as soon as its step runs."""

    @property
    def name(self) -> str:
        """The name of its step."""
        return name_of(self.id)

    @property
    def aim(self) -> str:
        """The role that this fault targets, or `same` if it hits an earlier fault's pods."""
        return "same" if self.same_as else self.role

    @property
    def link(self) -> Link:
        """How the next fault follows this one."""
        if self.settle:
            return "rest"
        if self.gap < self.hold:
            return "overlap"
        return "return" if self.gap < self.hold + RETURN_SECONDS else "rest"

    @property
    def seconds(self) -> float:
        """The minimum time from the start of this fault to the start of the next."""
        return self.hold + self.gap if self.settle else self.gap

    @property
    def stage(self) -> Stage | None:
        return self.moment.occasion.stage if self.moment else None

    @property
    def point(self) -> Point | None:
        return self.moment.point if self.moment else None

    @property
    def prerequisite(self) -> PlannedFault | None:
        """The fault or task that makes the program reach this fault's crash point, if any.

        For example, a crash during recovery needs a kill first.
        """
        if self.moment is None or not (by := self.moment.occasion.by):
            return None
        plain = attrs.evolve(self, moment=None, options=(), hold=0.0)
        if self.stage is Stage.TASK:
            return attrs.evolve(plain, kind=MAINTENANCE, task=by, hold=self.moment.task_seconds)
        hold = ABSENCE_SECONDS if self.stage is Stage.CATCH_UP else 0.0
        return attrs.evolve(plain, kind=by, hold=hold)

    @property
    def then(self) -> str:
        """The kind of crash that ends an I/O error fault, or ""."""
        return str(dict(self.options).get("then", "")) if self.moment else ""

    # Steps

    @property
    def _target(self) -> str | list[str]:
        if self.members:
            return [f"pod:{each}" if "/" in each else each for each in self.members]
        if self.same_as:
            return f"hit:{name_of(self.same_as)}"
        role = "all" if self.role in SHAPES else self.role
        if self.group in CONTROL_GROUPS:
            return f"{self.group}-{role}"
        return f"app:{self.group}" if role == "all" else f"{role}:{self.group}"

    def step(self, name: str = "") -> s.Inject:
        """Build the step that injects the fault. Not for tasks. Raises Invalid."""
        body = {"target": self._target, **dict(self.options)}
        if body["target"] is None:  # a fault of a plug-in may have none
            del body["target"]
        if self.aim in SHAPES:
            body["shape"] = self.role
        if self.moment and self.point:
            body["at"] = TRIGGER.write(self.moment.trigger(self.point))
        elif self.moment and self.moment.start:
            body["start"] = self.moment.start
        is_healed_by_step = self.patience or (self.moment and not self.point)
        if is_healed_by_step:
            body["for"] = "inf"
        elif self.hold or not self.point:
            body["for"] = LIFETIME.write(self.hold)
        return s.Inject(parse_fault(self.kind, body), name)

    def starting(self, name: str = "") -> s.Step:
        """Build the step that starts the fault or task."""
        if not self.task:
            return self.step(name)
        # A rollout never ends if a pod cannot start, so it needs a timeout. A control plane change
        # must not be interrupted.
        has_limit = self.hold and self.group not in CONTROL_GROUPS
        return s.Maintenance(
            self.task,
            app="" if self.group in CONTROL_GROUPS else self.group,
            target=None if self.role == "all" else parse_target(self._target),
            background=not self.settle,
            timeout=round(3 * self.hold + TASK_MARGIN_SECONDS) if has_limit else 0.0,
            name=name,
        )

    def until_served(self) -> s.WaitUntil:
        """Build the step that waits for the group to serve, and ends the run if it stays down."""
        until = s.HEALTHY if self.group in CONTROL_GROUPS else s.Serving(self.group)
        return s.WaitUntil(until, self.settle, or_stop=True)

    def steps_at(self, moment: PlannedTrigger) -> list[s.Step]:
        """Build the steps that arm the fault, run its prerequisite, and wait for recovery."""
        steps: list[s.Step] = [self.step(self.name)]
        if cause := self.prerequisite:
            if self.role != "all":
                cause = attrs.evolve(cause, same_as=self.id)
            steps.append(cause.starting(f"{self.name}-cause"))
        away = cause.hold if cause and not cause.task else 0.0
        if self.point:
            seconds = round(away + moment.wait + moment.hold + self.hold, 1)
            ended = s.WaitUntil(s.Ended(self.name), seconds, required=False)
            return [*steps, ended, s.Heal(self.name), self.until_served()]
        if cause:
            steps += [s.WaitUntil(s.Ended(f"{self.name}-cause")), self.until_served()]
        return [*steps, s.Wait(self.hold), s.Heal(self.name)]

    # Words

    def words(self, with_group: bool, is_alone: bool = False) -> str:
        """Describe the fault, as in "the leader is killed".

        Pass `is_alone` if the group has only one member.
        """
        return self.clause(self.who(with_group, is_alone))

    def who(self, with_group: bool, is_alone: bool = False) -> str:
        """Describe the target, as in "a follower"."""
        is_ours = self.group in CONTROL_GROUPS
        member = "member" if is_ours else "pod"
        of = f" of {_OURS.get(self.group, self.group)}" if with_group or is_ours else ""
        if self.members:
            return " and ".join(each.rpartition("/")[2] for each in self.members)
        if self.same_as:
            return "that pod" if self.role in SINGLE_ROLES else "that side"
        if is_alone:
            return f"the {member}{of}"
        return _WHO.get(self.role, _WHO["all"]).format(member=member, of=of)

    def clause(self, who: str, caller: str = "it") -> str:
        """Describe what happens to `who`. `caller` names the pod that reached the crash point."""
        group = _OURS.get(self.group, self.group)
        if self.aim in SHAPES:
            return f"{group} is split {_SPLIT[self.role]}"
        if "target" in dict(self.options):
            return f"{self.kind} is injected"
        if self.task in _TASKS:
            return _TASKS[self.task].format(who=who, group=group)
        if self.task:
            return f"{self.task} runs" if self.role == "all" else f"{self.task} runs in {who}"
        if self.moment is None:
            return f"{who} {self._verb(self.kind)}"
        if self.point is None:
            cause = self.prerequisite
            return cause.clause(who) if cause else f"{who} {self._verb(TRACE)}{self._when()}"
        call = f"{caller} {self.point.words}"
        if self.kind != IO_ERROR:
            side = "after" if self.moment.is_after else "before"
            return f"{who} {self._verb(self.kind)} {side} {call}{self._when()}"
        error = str(dict(self.options).get("error", "EIO")).replace("short-write", "a short write")
        then = self._verb(self.then)
        return f"{who} gets {error} when {call}{self._when()}, and then {then}"

    def _verb(self, kind: str) -> str:
        is_plural = len(self.members) > 1 if self.members else self.aim == "followers"
        forms = {"be": "are", "s": ""} if is_plural else {"be": "is", "s": "s"}
        phrase = "{be} traced" if kind == TRACE else profile_of(kind).phrase
        return phrase.format(kind=kind, **forms)

    def _when(self) -> str:
        by = self.moment.occasion.by if self.moment else ""
        words: dict[Stage | None, str] = {
            Stage.FIRST_START: " at its first start",
            Stage.RECOVERY: f" while it recovers from a {by.replace('-', ' ')}",
            Stage.CATCH_UP: f" while it catches up after a {by.replace('-', ' ')}",
            Stage.SHUTDOWN: " during a graceful restart",
            Stage.TASK: f" during {by}",
        }
        return words.get(self.stage, "")

    @property
    def label(self) -> str:
        """A short label for the report's timeline."""
        if self.moment and self.point:
            side = "after" if self.moment.is_after else "at"
            return f"{self.kind} {side} {self.point.call} {short_name(self.point.path)}"
        if self.moment:
            return f"{self.kind} {self.moment.occasion}"
        return self.task or f"{self.kind} {self.aim}"


def name_of(id_: int) -> str:
    return f"fault-{id_}"


@attrs.frozen
class Seen:
    """The observed outcome of one planned fault. Times count from the first step."""

    start: float
    end: float
    took_effect: bool
    evidence: str = ""
    """The reason why the fault had no effect."""
    new_states: int = 0
    armed: float = 0.0
    """How long the fault waited for its crash point before `start`."""
    members: tuple[str, ...] = ()
    """The pods or components that it has hit."""
    reached: int = 0
    """How many of `members` reached the crash point."""
    lost_volumes: tuple[str, ...] = ()
    """The emptyDir volumes that were deleted along with their pods."""
    was_served: bool = True
    """Whether a request succeeded between the start of the previous fault and this one."""

    @property
    def began(self) -> float:
        """When the fault's step ran."""
        return self.start - self.armed
