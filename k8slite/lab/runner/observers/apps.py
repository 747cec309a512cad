"""Follows the pods and the leader of an application, and resolves targets such as `leader:NAME`."""

from __future__ import annotations

import contextlib
import math
import random
import time
from collections import deque
from collections.abc import Callable, Iterable, Mapping
from typing import Final

import attrs
import trio

from k8slite.api import meta
from k8slite.api.meta import Obj
from k8slite.client.client import Client
from k8slite.lab.base.sighting import Sighting
from k8slite.lab.journal import (
    AppState,
    FaultEnded,
    FaultStarted,
    JournalWriter,
    Note,
    Record,
)
from k8slite.lab.journal.leadership.lease_updates import update_of
from k8slite.lab.journal.leadership.leases import Lease
from k8slite.lab.journal.traits import FaultTraits, Trait
from k8slite.lab.journal.verdict import Cause
from k8slite.lab.journal.work_records import (
    InFlight,
    PodProcess,
    PodWrite,
    WorkWatched,
)
from k8slite.lab.runner.observers.leadership import Answer, Questioner
from k8slite.lab.runner.observers.lease_holders import LeaseHolders
from k8slite.lab.runner.observers.pods import PodObserver
from k8slite.lab.runner.observers.service import ServiceObserver
from k8slite.lab.runner.observers.work import WorkObserver
from k8slite.lab.targets.apps import RANKED, App, AppPods, LeaderRule
from k8slite.lab.targets.notation import Target, parse_target
from k8slite.lab.targets.places import nodes_target
from k8slite.lab.targets.pods import PodInfo, Pods
from k8slite.lab.workloads import NotReady
from k8slite.lab.workloads.application.status import Probe
from k8slite.lab.world import CannotInject
from raftkv.base.nursery import open_background
from raftkv.base.starvation import stretched

FORMER_LEADERS_MAX: Final = 16
POLL_SECONDS: Final = 0.1
ELECTION_SECONDS: Final = 30.0
"""How long a step waits for a leader to aim at."""
FOLLOWERS_SECONDS: Final = 0.3
"""How long a step waits for the answers of the pods that did not lead so far."""
NOTE_SECONDS: Final = 10.0
SILENT_SECONDS: Final = 3.0
SILENT: Final = Answer(None, "no answer")
NOT_ASKED: Final = Answer(False, "it has not been polled yet")


@attrs.define
class _Member:
    pod: PodInfo
    answer: Answer = NOT_ASKED
    since: float = 0.0
    """When the answer last changed from no to yes."""
    denied: float = 0.0
    """When the last question was sent to which the answer was no."""
    asked: float = -1.0
    """When the question was sent that `answer` belongs to."""
    wanted: trio.Event = attrs.Factory(trio.Event)
    """Set to have the pod asked before its next turn."""
    sighting: Sighting = attrs.Factory(lambda: Sighting("stopped"))
    has_claim: bool = False
    """Whether it said yes the last time that it could answer. It may be silent or frozen now."""
    is_listed: bool = True
    """Whether the API still has it. A pod that was deleted by force may go on running."""

    @property
    def is_target(self) -> bool:
        return self.is_listed and self.pod.is_active


class AppObserver:
    """Writes an `AppState` for each change, as long as `run` runs. It is a `FollowedApp`.

    `work` exists where pods are real. `leases` is the live mapping of the `ObjectObserver`. `doubt`
    says what other observers must still see of the application.
    """

    def __init__(
        self,
        app: App,
        client: Client,
        journal: JournalWriter,
        pods: PodObserver,
        *,
        work: WorkObserver | None = None,
        leases: Mapping[str, tuple[Obj, float]] | None = None,
        doubt: Callable[[], str] = str,
    ) -> None:
        self.app = app
        self.service = ServiceObserver(app.name)
        self._others_doubt = doubt
        self._client, self._journal, self._pods = client, journal, pods
        self._members: dict[str, _Member] = {}
        self._recorded: tuple[object, ...] = ()
        self._deposed: _Member | None = None
        """The leader that a fault has hit last, or else the first one."""
        self._leader: _Member | None = None
        self._former_leaders: deque[tuple[_Member, float]] = deque(maxlen=FORMER_LEADERS_MAX)
        """Recent leaders, each with the time at which it was seen to stop leading."""
        self.hit_at = math.inf
        """When a fault last hit the leader."""
        self._stops: dict[int, set[str]] = {}
        """The targets of the active faults under which nothing runs."""
        self._work = work
        self._leases = leases
        self._holders = LeaseHolders(app.lease)
        self.watched: WorkWatched | None = None
        self.new_probe: Callable[[], Probe] | None = None
        """For a `database` or `client` rule, makes the probe that asks one pod for its role."""

    async def run(self, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        async with trio.open_nursery() as nursery:
            while True:
                known, self._members = self._members, {}
                for pod in self.app.among(PodInfo.of(self._pods.pods.values())):
                    member = known.get(pod.uid) or self._add(pod, nursery)
                    member.pod, self._members[pod.uid] = pod, member
                self._keep_deleted(known)
                self._record()
                task_status.started()
                task_status = trio.TASK_STATUS_IGNORED
                await trio.sleep(2 * POLL_SECONDS)

    def _keep_deleted(self, known: Mapping[str, _Member]) -> None:
        """Go on asking the pods that have left the API, until their containers have stopped."""
        for uid, member in known.items() if self._work else ():
            listed = self._pods.pods.get(member.pod.key)
            if member.sighting.state != "stopped" and not (listed and meta.uid(listed) == uid):
                member.is_listed = False
                self._members[uid] = member

    def _add(self, pod: PodInfo, nursery: trio.Nursery) -> _Member:
        self._pods.include(pod.key)
        member = _Member(pod, denied=self._journal.now())
        if self.app.leader:
            nursery.start_soon(self._keep_asking, member, self.app.leader)
            if self._work and self.app.leader.logs:
                nursery.start_soon(self._follow_logs, member, self._work, self.app.leader.logs)
        return member

    async def _follow_logs(self, member: _Member, work: WorkObserver, pattern: str) -> None:
        def exists() -> bool:
            return member.pod.uid in self._members

        while exists() and not member.pod.node:
            await trio.sleep(POLL_SECONDS)
        await work.follow_logs(self.app.name, member.pod, pattern, exists)

    async def _keep_asking(self, member: _Member, rule: LeaderRule) -> None:
        while member.pod.uid in self._members:
            await self._ask_with(self.new_probe, member, rule)

    async def _ask_with(
        self, new_probe: Callable[[], Probe] | None, member: _Member, rule: LeaderRule
    ) -> None:
        """Poll a pod until it is gone, or another load's client takes over the question."""
        inspector = self._work.inspector if self._work else None
        by_lease = None if self._leases is None else self._by_lease
        probe = new_probe() if new_probe else None
        questioner = Questioner(
            rule, self._client, inspector=inspector, by_lease=by_lease, probe=probe
        )
        async with contextlib.aclosing(questioner):
            while member.pod.uid in self._members and new_probe is self.new_probe:
                asked = self._journal.now()
                member.wanted = trio.Event()
                async with open_background() as nursery:
                    nursery.start_soon(self._doubt_later, member, asked)
                    answer = await questioner.ask(member.pod)
                if not inspector and self._is_stopped(member.pod):
                    answer = Answer(False, "a fault has stopped it")
                self._note_sighting(member, questioner.sighting)
                self._note_watched(rule)
                await self._take(member, answer, asked)
                with trio.move_on_after(min(stretched(rule.every), 2 * rule.every)):
                    await member.wanted.wait()

    def _is_stopped(self, pod: PodInfo) -> bool:
        return any({pod.key, pod.node} & targets for targets in self._stops.values())

    def _by_lease(self, pod: PodInfo, sighting: Sighting) -> Answer:
        if self._work:
            self._work.record_writes()
        key = self._holders.key
        if self._leases and key in self._leases and not self._holders.records:
            spec, written = self._leases[key]
            update = update_of({"metadata": {"name": key}, "spec": spec}, written)
            lease = Lease([update], self.pods)
        else:
            lease = self._holders.history(self.pods)
        started = self._time_of(min(sighting.starts)) if sighting.starts else -math.inf
        reason = lease.why_not_held_by(pod.key, started, self._journal.now())
        return Answer(not reason, reason or "it holds the Lease")

    def _time_of(self, boot_time: float) -> float:
        return self._journal.now() - (time.clock_gettime(time.CLOCK_BOOTTIME) - boot_time)

    def _note_watched(self, rule: LeaderRule) -> None:
        watched = WorkWatched(
            0.0, self.app.name, self._holders.key, self._holders.duration, rule.busy
        )
        if rule.watches_work and watched != self.watched:
            self.watched = watched
            self._journal.write(watched._replace(t=self._journal.now()))

    def _note_sighting(self, member: _Member, sighting: Sighting) -> None:
        """Record what has happened to a pod's processes since the last question."""
        before, member.sighting = member.sighting, sighting
        pod = member.pod.key
        now = self._journal.now()
        if new := set(sighting.starts) - set(before.starts):
            self._journal.write(PodProcess(max(0.0, self._time_of(max(new))), pod, "started"))
            if member.has_claim and new == set(sighting.starts):  # it was down between two polls
                member.answer = Answer(False, "it has restarted")
                member.has_claim = False
                member.denied = member.asked
                self._record()
        elif (before.state, sighting.state) == ("frozen", "running"):
            self._journal.write(PodProcess(now, pod, "resumed"))
        if self._work and sighting.state != before.state and sighting.state != "running":
            self._journal.write(PodProcess(now, pod, sighting.state))

    async def _doubt_later(self, member: _Member, asked: float) -> None:
        await trio.sleep(stretched(SILENT_SECONDS))
        member.answer = SILENT
        self._record(asked)

    async def _take(self, member: _Member, answer: Answer, asked: float) -> None:
        if answer.leads and not member.answer.leads:
            if not member.has_claim:
                member.since = self._journal.now()
            self._note_in_flight(member)
            # Two count as leading at once only if the first still says so after the second.
            await self._renew(self._leaders())
        member.answer = answer
        member.asked = asked
        self._record({True: member.denied, None: asked, False: None}[answer.leads])
        if answer.leads is False:
            member.denied = asked
        if answer.leads is not None and member.sighting.state != "frozen":
            member.has_claim = answer.leads

    def _note_in_flight(self, leader: _Member) -> None:
        for member in self._members.values():
            if member is not leader and (count := member.sighting.unacknowledged):
                self._journal.write(InFlight(self._journal.now(), member.pod.key, count))

    async def _renew(self, members: Iterable[_Member]) -> None:
        """Query these pods now, and wait until each has answered or is considered silent."""
        now, members = self._journal.now(), list(members) if self.app.leader else []
        for member in members:
            member.wanted.set()
        for member in members:
            while member.asked < now and member.answer.leads is not None:
                if member.pod.uid not in self._members:
                    break
                await trio.sleep(POLL_SECONDS / 5)

    def _leaders(self) -> list[_Member]:
        """The pods that claim leadership, ordered from the oldest claim to the newest."""
        leaders = (each for each in self._members.values() if each.answer.leads)
        return sorted(leaders, key=lambda each: each.since)

    def _state(self) -> AppState:
        members = self._members.values()
        return AppState(
            self._journal.now(),
            self.app.name,
            tuple(each.pod.key for each in members),
            tuple(each.pod.key for each in self._leaders()),
            tuple(each.pod.key for each in members if each.answer.leads is None),
        )

    def _record(self, earliest: float | None = None) -> None:
        former, self._leader = self._leader, next(reversed(self._leaders()), None)
        if former is not None and former is not self._leader:
            self._former_leaders.append((former, self._journal.now()))
        state = self._state()
        if state[1:] != self._recorded:
            self._recorded = state[1:]
            self._journal.write(state._replace(earliest=earliest))

    def saw_record(self, record: Record) -> None:
        self.service.saw_record(record)
        self._holders.saw_record(record)
        if isinstance(record, FaultTraits) and Trait.STOPS in record.traits:
            self._stops[record.id] = set()
        elif isinstance(record, FaultStarted):
            self.saw_fault(record)
            if record.id in self._stops:
                self._stops[record.id] = record.aims
        elif isinstance(record, FaultEnded):
            self._stops.pop(record.id, None)
        elif isinstance(record, PodWrite) and record.renews(self._holders.key):
            for member in self._members.values():
                if member.pod.key == record.pod and not member.answer.leads:
                    member.wanted.set()

    def saw_fault(self, fault: FaultStarted) -> None:
        """Note which leader a fault has hit. It may be gone by the time that the record comes."""
        former = [leader for leader, until in self._former_leaders if until >= fault.t]
        for leader in (*former, *self._leaders()[-1:]):
            if {leader.pod.key, leader.pod.node} & fault.aims:
                self._deposed = leader
                self.hit_at = fault.t
                return

    @property
    def pods(self) -> set[str]:
        """The application's pods, as NAMESPACE/NAME."""
        return {each.pod.key for each in self._members.values()}

    def serves(self) -> tuple[bool, str]:
        """Whether its loads succeed, or without any whether its pods are ready; and why not."""
        problem = self.service.problem() if self.service.has_loads else self.why_unready()
        return not problem, problem

    def works(self) -> tuple[bool, str]:
        down = [m.pod.name for m in self._members.values() if not self._runs(m)]
        problem = f"{down[0]} is not running" if down else self.problem() or self._doubt()
        return not problem, problem

    def _runs(self, member: _Member) -> bool:
        """Whether all of a pod's containers run, and not just a sidecar."""
        sees_all = self._work and self.app.leader and not self.app.leader.exec
        wanted = len(member.pod.obj["spec"]["containers"]) if sees_all else 0
        return member.sighting.state == "running" and len(member.sighting.starts) >= wanted

    def _doubt(self) -> str:
        """Say what must still be observed of an application that has one leader, or return ""."""
        for member in self._members.values():
            if member.answer.leads is None:
                return f"{member.pod.name} does not say whether it leads: {member.answer.seen}"
        return self._others_doubt()

    def _shares_identity(self) -> bool:
        """Whether several pods hold the Lease, which no amount of waiting will change."""
        return bool(self._holders.key) and len(self._leaders()) > 1

    def has_failed_over(self) -> tuple[bool, str]:
        """Return whether the leader that was hit has a successor, and a description.

        The same pod can win again, but a label that it has kept through a restart proves nothing.
        """
        leaders = self._leaders()
        is_new = bool(leaders) and leaders[-1] is not self._deposed
        if leaders and self.app.leader and not self.app.leader.label:
            is_new |= leaders[-1].since > self.hit_at
        return is_new, self.problem() or f"{leaders[-1].pod.name} still leads"

    @property
    def deposed(self) -> PodInfo | None:
        return self._deposed.pod if self._deposed else None

    @property
    def wall_origin(self) -> float | None:
        return self._work.wall_origin if self._work else None

    def all_pods(self) -> list[PodInfo]:
        return [member.pod for member in self._members.values()]

    def listed_pods(self) -> list[PodInfo]:
        return [member.pod for member in self._members.values() if member.is_listed]

    def why_unready(self) -> str:
        unready = [pod.name for pod in self.all_pods() if not meta.condition_is(pod.obj, "Ready")]
        return f"{unready[0]} is not ready" if unready else self.problem()

    def problem(self) -> str:
        """Why the application is not settled, with pods and one leader if it elects; else ""."""
        name = self.app.name
        leaders = self._leaders()
        if not self._members:
            return f"no pod of {name} matches {self.app.pods}: see `kubectl get pods --show-labels`"
        if not self.app.leader or len(leaders) == 1:
            return ""
        answers = (f"{each.pod.name}: {each.answer.seen}" for each in self._members.values())
        count = f"{len(leaders)} pods of {name} lead" if leaders else f"no pod of {name} leads"
        return f"{count} ({'; '.join(answers)})"

    async def settle(self, seconds: float, *, fully: bool = False) -> str:
        """Wait `seconds`, but at least ten, for the `problem` to end. Returns it if it stays.

        `fully`: also wait until every pod answers, and its work can be judged.
        """
        note_at = trio.current_time() + NOTE_SECONDS
        with trio.move_on_after(max(seconds, NOTE_SECONDS)):
            await self._renew(self._members.values())
            while problem := self.problem() or (self._doubt() if fully else ""):
                if self._shares_identity():
                    break
                if trio.current_time() > note_at:
                    note_at += NOTE_SECONDS
                    self._journal.write(Note(self._journal.now(), f"waiting: {problem}"))
                await trio.sleep(POLL_SECONDS)
        return self.problem()

    async def begin(self, seconds: float) -> None:
        """Wait until the application has pods and, if it elects, one leader. Raises NotReady."""
        if problem := await self.settle(seconds if self._members else 0):
            raise NotReady(problem, cause=None if self._members else Cause.BROKEN)
        self._deposed = next(iter(self._leaders()), None)

    def record_settled(self) -> None:
        self._journal.write(self._state()._replace(settled=True))

    async def wait_for_leader(self) -> None:
        """Ask the pods anew, and wait for a while if none leads."""
        began = self._journal.now()
        with trio.move_on_after(ELECTION_SECONDS):
            # A follower that is paused must not hold up a fault that is meant to overlap the pause.
            with trio.move_on_after(stretched(FOLLOWERS_SECONDS)):
                await self._renew(self._members.values())
            await self._renew(each for each in self._leaders() if each.asked < began)
            while self.app.leader and not any(m.is_listed for m in self._leaders()):
                await trio.sleep(POLL_SECONDS)

    def resolve(self, target: AppPods) -> Target:
        """The pods that a target stands for. Raises CannotInject."""
        if target.which == "app":
            return self.app.selection
        if target.which == RANKED:
            pods = [each.pod.key for each in self._members.values() if each.is_target]
            random.Random(target.seed).shuffle(pods)
            leaders = [each.pod.key for each in self._leaders()[-1:]]
            return Pods(names=tuple(sorted(pods, key=lambda pod: pod not in leaders)))
        if not self._leaders():
            raise CannotInject(f"there is no {target}: {self.problem()}")
        leader = self._leaders()[-1].pod
        if target.which == "leader-node":
            return nodes_target([leader.node])
        if target.which == "leader":
            return Pods(names=(leader.key,))
        others = (m.pod for m in self._members.values() if m.pod != leader and m.is_target)
        if not (names := tuple(pod.key for pod in others)):
            raise CannotInject(f"there is no {target}: {leader.name} is the only pod")
        if target.which == "follower":
            return Pods(names=names, count=1)
        return parse_target([f"pod:{name}" for name in names])
