"""Injects faults and records every fault that is active in the cluster (Jepsen's "nemesis").

The cluster's injector owns the faults. The nemesis follows its list, so the journal also has those
that a command or another person injects, with the ids of `k8slite chaos list`.
"""

from __future__ import annotations

import contextlib
import itertools
import math
import random
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Sequence
from typing import Final

import attrs
import trio

from k8slite.lab.faults.injection import Injection
from k8slite.lab.faults.kinds.calls import awaited_moment
from k8slite.lab.faults.kinds.leases import StallLeases
from k8slite.lab.faults.kinds.network import Partition
from k8slite.lab.faults.kinds.processes import Kill
from k8slite.lab.faults.points import Traced
from k8slite.lab.faults.scripted import ScriptedFault, StandIn
from k8slite.lab.faults.values import Fault
from k8slite.lab.faults.vocabulary import command_of, write_step
from k8slite.lab.faults.world import FaultWorld, InjectorError
from k8slite.lab.journal import FaultEnded, FaultEvidence, FaultStarted, JournalWriter, Note
from k8slite.lab.journal.fault_records import CallsTraced, FaultArmed, FaultReleased, InjectorFailed
from k8slite.lab.journal.traits import FaultTraits
from k8slite.lab.runner.aiming import Aimed, aimed, questions
from k8slite.lab.runner.scripts import Script
from k8slite.lab.targets.apps import AppPods
from k8slite.lab.targets.notation import Target
from k8slite.lab.targets.pods import PodInfo, Pods, select_pods
from k8slite.lab.world import CannotInject, WorldError
from raftkv.base.nursery import open_background

SHAPE_PARTS: Final = ("minority", "bridge", "ring")
"""The choices of a partition that its targets do not show."""
HEAL_SECONDS: Final = 150.0
"""The limit for healing at the end, which cannot be cancelled."""
UPDATE_SECONDS: Final = 0.25
RELAXED_UPDATE_SECONDS: Final = 2.0
"""Updates only find the faults of others, which are recorded with their true times even if late."""
ARMED_UPDATE_SECONDS: Final = 0.1
POINT_SECONDS: Final = 30.0
"""How long the end of the steps waits for a fault whose point was not reached yet."""
ANSWER_SECONDS: Final = 30.0
OVERLAP_SECONDS: Final = 5.0
"""By how much an update overlaps the last one, in case the machine's clock was set back."""
RECORDED_MAX: Final = 5000


def started_record(t: float, id_: int, injection: Injection, name: str = "") -> FaultStarted:
    """The record of a fault's start. In its links, "*" stands for all other hosts."""
    fault = injection.fault
    flows = (itertools.product(flow.sources, flow.destinations) for flow in injection.flows)
    links = tuple(itertools.chain.from_iterable(flows))
    step = write_step(fault)
    command = command_of(fault)
    return FaultStarted(
        t, id_, fault.kind, fault.title(), injection.targets, name, step, command, links
    )


def evidence_record(t: float, id_: int, injection: Injection) -> FaultEvidence:
    """Build the journal record of a fault's evidence."""
    evidence = injection.evidence
    text = evidence.text or "no effect was seen"
    fault = injection.fault
    may_be_idle = isinstance(fault, Partition | StallLeases) and fault.allow_idle
    is_effective = evidence.took_effect or (may_be_idle and bool(injection.targets))
    return FaultEvidence(t, id_, text, is_effective, evidence.pods, evidence.peers, evidence.sides)


@attrs.define(eq=False)
class RunningFault:
    """An active fault. Its `id` and times match its records in the journal."""

    id: int
    name: str
    injection: Injection
    start: float
    is_own: bool
    """Whether this nemesis has started it."""
    must_heal: bool
    sent: Fault
    """The fault with pods in place of targets such as `leader:NAME`."""
    end: float = math.inf
    in_force: tuple[float, float] = (0.0, 0.0)
    """From the time when it was known to be wholly injected until its healing began."""
    timer: trio.CancelScope = attrs.field(factory=trio.CancelScope)
    """Cancelled when the fault is to be healed, or has ended."""
    healed: trio.Event = attrs.field(factory=trio.Event)
    armed: float = 0.0
    """When it was injected. For a fault that waits for a point, that is before its `start`."""
    started: trio.Event = attrs.field(factory=trio.Event)
    """Set when the journal has its start."""

    @property
    def only_observes(self) -> bool:
        """Whether it is a trace, which no verdict may take for a cause."""
        return _only_observes(self.injection.fault)

    @property
    def singled_out(self) -> tuple[str, ...]:
        """The pods that it has hit, or the side that the shape of a partition has set apart."""
        choices = self.injection.choices
        side = choices.get("minority") or choices.get("bridge") or self.injection.targets
        return tuple(pod for pod in side if "/" in pod)

    @property
    def is_armed(self) -> bool:
        return not (self.started.is_set() or self.only_observes)


@attrs.frozen(eq=False)
class _Request:
    """A fault that is being injected. Its effects can show before the injector replies."""

    fault: Fault
    name: str
    done: trio.Event = attrs.field(factory=trio.Event)


class Nemesis:
    """Starts faults, and records all faults of a cluster. Made by `open_nemesis`."""

    def __init__(
        self,
        world: FaultWorld,
        journal: JournalWriter,
        seed: int,
        nursery: trio.Nursery,
        directory: str = ".",
    ) -> None:
        self._world, self._journal, self._nursery = world, journal, nursery
        self._directory = directory
        self._rng = random.Random(f"faults {seed}")
        self._order_rng = random.Random(f"pods {seed}")
        self._hit: dict[str, tuple[str, ...]] = {}
        """By the name of a step, the pods that it has hit last."""
        self.components_hit: dict[str, tuple[str, ...]] = {}
        """By the name of a step, the components that it has hit last."""
        self._spare_ids = itertools.count(-1, -1)
        self._opened = self._updated = world.host.now()
        self._starting = 0
        self._requests: list[_Request] = []
        self._is_in_charge = False
        self._pause = trio.CancelScope()
        self.is_relaxed = False
        """Whether to look for the faults of others only rarely."""
        self.find_pods: Callable[[list[AppPods]], Awaitable[list[Target]]] = _without_apps
        """Resolves targets such as `leader:NAME`. Raises CannotInject."""
        self.before_fault: Callable[[], Awaitable[None]] | None = None
        """Lets the loads make the state that a fault is to meet, such as a lock that is held."""
        self.recorded: dict[tuple[int, float], RunningFault] = {}
        """The latest faults, by the id and the start in the cluster's record."""
        self.active: dict[int, RunningFault] = {}
        """The faults that are not healed yet, by id."""

    @property
    def has_struck(self) -> bool:
        """Whether any fault has been requested, even if its injection has not returned yet."""
        faults = [each.injection.fault for each in self.recorded.values()]
        faults += [each.fault for each in self._requests]
        return not all(map(_only_observes, faults))

    def is_running(self, name: str) -> bool:
        """Whether a fault with this step name has been requested and has not ended."""
        is_requested = any(each.name == name for each in self._requests)
        return is_requested or any(each.name == name for each in self.active.values())

    async def heal_matching(self, matches: Callable[[Fault, str], bool]) -> None:
        """Heal the faults that match by value and step name, including any being injected."""

        def matching() -> list[RunningFault]:
            return [f for f in self.active.values() if matches(f.injection.fault, f.name)]

        requests = [each for each in self._requests if matches(each.fault, each.name)]
        await self.update()
        # Active faults go first, because a request may be waiting for a leader that they block.
        await self.heal(matching())
        for request in requests:
            await request.done.wait()
            await self.heal(matching())

    def spare_id(self) -> int:
        """An id for the records of something that the cluster does not know as a fault."""
        return next(self._spare_ids)

    async def select(self, target: Target, pods: Sequence[PodInfo]) -> list[PodInfo]:
        """Select the pods that match a target, in random order. Raises CannotInject."""
        parts = (await self._with_pods(Kill(target=target))).fault.targets()
        found = [pod for pod in pods if any(isinstance(p, Pods) and p.matches(pod) for p in parts)]
        return self._rng.sample(found, len(found))

    async def draw(self, target: Target, pods: Sequence[PodInfo]) -> list[PodInfo]:
        """Like `select`, but a target with a count or a share yields only that many pods."""
        parts = (await self._with_pods(Kill(target=target))).fault.targets()
        drawn = (select_pods(part, pods, self._rng) for part in parts if isinstance(part, Pods))
        return list(dict.fromkeys(itertools.chain.from_iterable(drawn)))

    async def start(self, fault: Fault, name: str = "") -> RunningFault:
        """Start a fault, which ends by itself after its time. Raises WorldError.

        Raises CannotInject after recording that the fault had no effect.
        """
        journal = self._journal
        asked = self._journal.now()
        try:
            return await self.begin(fault, name)
        except CannotInject as error:
            self._hit.pop(name, None)
            self.components_hit.pop(name, None)
            id_ = next(self._spare_ids)
            journal.write(FaultTraits.of(asked, id_, fault.traits))
            journal.write(started_record(asked, id_, Injection(id=0, fault=fault), name))
            journal.write(FaultEvidence(journal.now(), id_, str(error), effective=False))
            if isinstance(error, InjectorError):
                journal.write(InjectorFailed(journal.now(), id_, str(error)))
            journal.write(FaultEnded(journal.now(), id_))
            raise

    async def begin(self, fault: Fault, name: str = "") -> RunningFault:
        """Like `start`, but a fault that cannot be injected leaves no record."""
        self._requests.append(request := _Request(fault, name))
        try:
            return await self._inject(fault, name)
        finally:
            self._requests.remove(request)
            request.done.set()

    async def _inject(self, fault: Fault, name: str) -> RunningFault:
        on_pods, choices = await self._with_pods(fault)
        if self.before_fault is not None and not _only_observes(fault):
            await self.before_fault()
        asked = self._journal.now()
        sent = StandIn.of(on_pods) if isinstance(on_pods, ScriptedFault) else on_pods
        self._starting += 1
        try:
            injection = await self._world.inject(sent, self._rng.getrandbits(32))
        finally:
            self._starting -= 1
        began = max(asked, self._time_of(injection.began))  # later if it waited for a leader
        injection = attrs.evolve(injection, fault=fault, choices={**injection.choices, **choices})
        running = self._record(injection, began, name, on_pods)
        if name:
            self._hit[name] = running.singled_out
        if not injection.is_armed:  # or else `update` learns of its end
            seconds = injection.seconds if injection.active else 0
            running.timer.deadline = trio.current_time() + seconds
        await self._nursery.start(self._follow, running)
        return running

    async def _with_pods(self, fault: Fault) -> Aimed:
        """The fault with pods in place of targets such as `leader:NAME`."""
        asked = questions(fault, self._order_rng.getrandbits(32))
        answers = await self.find_pods(list(asked.values())) if asked else []
        return aimed(fault, dict(zip(asked, answers, strict=True)), self._hit)

    async def heal(self, faults: Iterable[RunningFault]) -> None:
        """End these faults now."""
        ending = list(faults)
        for each in ending:
            each.timer.cancel()
        for each in ending:
            await each.healed.wait()

    async def wait_for_timed(self) -> None:
        """Wait for the end of the faults that it must heal, if they end by themselves."""
        await self.update()
        with trio.move_on_after(POINT_SECONDS):
            for each in list(self.active.values()):
                if each.is_armed and each.must_heal:
                    await each.started.wait()
        for each in list(self.active.values()):
            if each.must_heal and not each.is_armed and math.isfinite(each.injection.seconds):
                # Whoever else has injected it may still make it last until it is healed.
                with trio.move_on_after(math.inf if each.is_own else each.injection.seconds):
                    await each.healed.wait()

    @contextlib.asynccontextmanager
    async def in_charge(self) -> AsyncIterator[None]:
        """Heal, on exit, every fault that began during the block, whoever started it."""
        await self.update()
        self._is_in_charge = True
        try:
            yield
        finally:
            with trio.move_on_after(HEAL_SECONDS, shield=True):
                await self.update()
                self._is_in_charge = False
                await self.heal(each for each in self.active.values() if each.must_heal)

    async def update(self, *, evidence: bool = False) -> None:
        """Record the faults that others have started or ended since the last time."""
        asked = self._world.host.now()
        before = list(self.active.values())
        listed = None
        since = max(self._opened, self._updated - OVERLAP_SECONDS)
        with trio.move_on_after(ANSWER_SECONDS), contextlib.suppress(WorldError):
            listed = {_key(each): each for each in await self._world.faults(since, evidence)}
        if listed is None or self._starting:  # a fault of ours may be listed before we know its id
            return
        self._updated = asked
        for key, injection in listed.items():
            if key not in self.recorded:
                running = self._record(injection, self._time_of(injection.began), "", None)
                self._nursery.start_soon(self._follow, running)
            running = self.recorded[key]
            if not running.is_own:
                running.injection = injection
            if running.is_armed and not injection.is_armed:
                self._announce(running, injection)
            if not (injection.active or running.timer.cancel_called):
                running.end = max(running.start, self._time_of(injection.ended))
                running.timer.cancel()
        for running in before:
            if not running.is_own and _key(running.injection) not in listed:
                running.timer.cancel()  # an earlier release lists only the active ones

    def _time_of(self, moment: float) -> float:
        """The journal's time of a moment in seconds since 1970; 0 if that was before its start."""
        return max(0.0, self._journal.now() - max(0.0, self._world.host.now() - moment))

    def _record(self, injection: Injection, t: float, name: str, own: Fault | None) -> RunningFault:
        """Record the start of a fault. Its id is the cluster's, unless that is missing or taken.

        `own`: the fault as this nemesis has sent it, if it has.
        """
        is_own = own is not None
        is_free = injection.id > 0 and all(f.id != injection.id for f in self.recorded.values())
        id_ = injection.id if is_free else next(self._spare_ids)
        must_heal, sent = is_own or self._is_in_charge, own or injection.fault
        running = RunningFault(id_, name, injection, t, is_own, must_heal, sent)
        self.active[id_] = self.recorded[_key(injection)] = running
        if len(self.recorded) > RECORDED_MAX:
            del self.recorded[next(k for k, f in self.recorded.items() if f.healed.is_set())]
        running.armed = t
        if injection.is_armed:
            self._pause.cancel()
            self._journal.write(FaultArmed(t, id_, injection.fault.title()))
        elif not running.only_observes:
            self._announce(running, injection)
        choices = injection.choices
        shapes = [f"{part}: {', '.join(choices[part])}" for part in SHAPE_PARTS if part in choices]
        origin = [] if is_own else [f"`{injection.fault.label()}` was injected from elsewhere"]
        for note in (*origin, *shapes, *injection.notes):
            self._journal.write(Note(self._journal.now(), note))
        return running

    def _announce(self, running: RunningFault, latest: Injection) -> None:
        """Record the start of a fault. One at a point starts when that is reached, if ever."""
        fault, calls = running.injection.fault, latest.evidence.calls
        if calls and isinstance(fault.effect, Traced):
            running.start = self._time_of(calls.reached) if calls.reached else self._journal.now()
        elif awaited_moment(fault):
            running.start = self._time_of(latest.fired) if latest.fired else self._journal.now()
        injection = attrs.evolve(latest, fault=fault)
        started = started_record(running.start, running.id, injection, running.name)
        self._journal.write(FaultTraits.of(started.t, started.id, fault.traits))
        self._journal.write(started._replace(command=command_of(running.sent)))
        choices = latest.choices
        side = choices.get("minority") or choices.get("bridge") or latest.components
        self.components_hit[running.name] = side
        running.started.set()

    def _record_calls(self, running: RunningFault) -> None:
        if calls := running.injection.evidence.calls:
            points = [(*attrs.astuple(each.point), each.count) for each in calls.points]
            recent = [(self._time_of(c.time), c.call, c.path, c.to) for c in calls.recent]
            record = CallsTraced(running.armed, self._journal.now(), running.id, running.name)
            self._journal.write(
                record._replace(
                    reached=calls.pods, points=points, recent=recent, unseen=calls.unseen
                )
            )

    async def _follow(
        self, running: RunningFault, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED
    ) -> None:
        """Wait until a fault is over, and record its end."""
        fault = running.injection.fault
        script = None
        parts = list[RunningFault]()

        async def start_part(part: Fault) -> Injection:
            parts.append(started := await self.start(part))
            return started.injection

        async def last() -> None:
            nonlocal task_status
            task_status.started()
            task_status = trio.TASK_STATUS_IGNORED
            injected = self._journal.now()
            try:
                with running.timer:
                    await trio.sleep_forever()
            finally:
                due = running.start + running.injection.seconds
                injected = max(injected, running.start)
                running.in_force = injected, min(self._journal.now(), running.end, due)

        try:
            if isinstance(fault, ScriptedFault):
                targets = running.injection.targets
                script = Script(fault, targets, self._world, self._directory, start_part)
            await (script.act(last) if script else last())
        finally:  # the end of the block, an error and Ctrl-C all heal, too
            try:
                with trio.move_on_after(HEAL_SECONDS, shield=True):
                    await self.heal(parts)
                    await self._finish(running, script)
            finally:
                del self.active[running.id]
                running.healed.set()
        task_status.started()  # if a script has failed at its beginning

    async def _finish(self, running: RunningFault, script: Script | None) -> None:
        """Record the evidence of a fault. Unless it outlasts the nemesis, heal it first."""
        journal, ends = self._journal, running.must_heal or running.timer.cancel_called
        if running.is_own:
            ended = await self._world.heal(running.injection)
            running.injection = attrs.evolve(ended, fault=running.injection.fault)
        elif ends and running.injection.active:
            with contextlib.suppress(WorldError):  # its cluster may have been restarted
                running.injection = await self._world.heal(running.injection)
        if script:
            running.injection = attrs.evolve(running.injection, evidence=script.evidence)
        self._record_calls(running)
        if running.only_observes:
            seen = running.injection.evidence.text
            journal.write(Note(journal.now(), f"{running.injection.fault.title()}: {seen}"))
            return
        if running.is_armed:
            self._announce(running, running.injection)
            running.in_force, running.end = (running.start, running.start), journal.now()
        for release in running.injection.releases:
            at = max(running.start, self._time_of(release.time))
            journal.write(FaultReleased(at, running.id, release.hosts, release.is_last))
            if release.is_last:
                running.end = min(running.end, at)
        t = journal.now() if script else min(journal.now(), running.end)
        journal.write(evidence_record(t, running.id, running.injection))
        if running.injection.evidence.injector_failed:
            journal.write(InjectorFailed(t, running.id, running.injection.evidence.text))
        if ends:
            running.end = t
            journal.write(FaultEnded(t, running.id, running.in_force))


async def _without_apps(targets: list[AppPods]) -> list[Target]:
    raise CannotInject(f"{targets[0]} needs a scenario that declares {targets[0].app} in `apps`")


def _only_observes(fault: Fault) -> bool:
    return type(fault.effect) is Traced


def _key(injection: Injection) -> tuple[int, float]:
    """Build a key for a fault that stays unique even if a cluster restart resets the IDs."""
    return injection.id, injection.began


@contextlib.asynccontextmanager
async def open_nemesis(
    world: FaultWorld, journal: JournalWriter, seed: int = 0, directory: str = "."
) -> AsyncIterator[Nemesis]:
    """A nemesis whose own faults are all healed when the block is left, however that happens.

    The commands of scripted faults run in `directory`.
    """

    async def keep_updating() -> None:
        while True:
            await nemesis.update()
            is_armed = any(each.is_armed for each in nemesis.active.values())
            if nemesis.is_relaxed and not is_armed:
                with trio.move_on_after(RELAXED_UPDATE_SECONDS) as nemesis._pause:
                    await trio.sleep_forever()
            else:
                await trio.sleep(ARMED_UPDATE_SECONDS if is_armed else UPDATE_SECONDS)

    async with open_background() as nursery:
        nemesis = Nemesis(world, journal, seed, nursery, directory)
        nursery.start_soon(keep_updating)
        try:
            yield nemesis
        finally:
            with trio.move_on_after(HEAL_SECONDS, shield=True):
                await nemesis.heal(each for each in nemesis.active.values() if each.must_heal)
                await nemesis.update(evidence=True)
