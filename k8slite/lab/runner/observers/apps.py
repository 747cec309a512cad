"""Follows the pods and the leader of an application, and resolves targets such as `leader:NAME`."""

from __future__ import annotations

import contextlib
import random
from collections import deque
from collections.abc import Iterable
from typing import Final

import attrs
import trio

from k8slite.api import meta
from k8slite.client.client import Client
from k8slite.lab.journal import AppState, FaultStarted, JournalWriter, Note
from k8slite.lab.journal.verdict import Cause
from k8slite.lab.runner.observers.leadership import Answer, Questioner
from k8slite.lab.runner.observers.pods import PodObserver
from k8slite.lab.runner.observers.service import ServiceObserver
from k8slite.lab.targets.apps import RANKED, App, AppPods, LeaderRule
from k8slite.lab.targets.notation import Target, parse_target
from k8slite.lab.targets.pods import PodInfo, Pods
from k8slite.lab.workloads import NotReady
from k8slite.lab.world import CannotInject
from raftkv.base.nursery import open_background
from raftkv.base.starvation import stretched

__all__ = ["AppObserver"]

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


class AppObserver:
    """Writes an `AppState` for each change, as long as `run` runs."""

    def __init__(self, app: App, client: Client, journal: JournalWriter, pods: PodObserver) -> None:
        self.app = app
        self.service = ServiceObserver(app.name)
        self._client, self._journal, self._pods = client, journal, pods
        self._members: dict[str, _Member] = {}
        self._recorded: tuple[object, ...] = ()
        self._deposed: _Member | None = None
        """The leader that a fault has hit last, or else the first one."""
        self._leader: _Member | None = None
        self._former_leaders: deque[tuple[_Member, float]] = deque(maxlen=FORMER_LEADERS_MAX)
        """Recent leaders, each with the time at which it was seen to stop leading."""

    async def run(self, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        async with trio.open_nursery() as nursery:
            while True:
                known, self._members = self._members, {}
                for pod in self.app.among(PodInfo.of(self._pods.pods.values())):
                    member = known.get(pod.uid) or self._add(pod, nursery)
                    member.pod, self._members[pod.uid] = pod, member
                self._record()
                task_status.started()
                task_status = trio.TASK_STATUS_IGNORED
                await trio.sleep(2 * POLL_SECONDS)

    def _add(self, pod: PodInfo, nursery: trio.Nursery) -> _Member:
        self._pods.include(pod.key)
        member = _Member(pod, denied=self._journal.now())
        if self.app.leader:
            nursery.start_soon(self._keep_asking, member, self.app.leader)
        return member

    async def _keep_asking(self, member: _Member, rule: LeaderRule) -> None:
        async with contextlib.aclosing(Questioner(rule, self._client)) as questioner:
            while member.pod.uid in self._members:
                asked = self._journal.now()
                member.wanted = trio.Event()
                async with open_background() as nursery:
                    nursery.start_soon(self._doubt_later, member)
                    answer = await questioner.ask(member.pod)
                await self._take(member, answer, asked)
                with trio.move_on_after(min(stretched(rule.every), 2 * rule.every)):
                    await member.wanted.wait()

    async def _doubt_later(self, member: _Member) -> None:
        await trio.sleep(stretched(SILENT_SECONDS))
        member.answer = SILENT
        self._record()

    async def _take(self, member: _Member, answer: Answer, asked: float) -> None:
        if answer.leads and not member.answer.leads:
            if member.since <= member.denied:  # it was not merely silent
                member.since = self._journal.now()
            # Two count as leading at once only if the first still says so after the second.
            await self._renew(self._leaders())
        member.answer, member.asked = answer, asked
        self._record(member.denied if answer.leads else None)
        if answer.leads is False:
            member.denied = asked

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

    def saw_fault(self, fault: FaultStarted) -> None:
        """Note which leader a fault has hit. It may be gone by the time that the record comes."""
        former = [leader for leader, until in self._former_leaders if until >= fault.t]
        for leader in (*former, *self._leaders()[-1:]):
            if {leader.pod.key, leader.pod.node} & fault.aims:
                self._deposed = leader
                return

    @property
    def pods(self) -> set[str]:
        """The application's pods, as NAMESPACE/NAME."""
        return {each.pod.key for each in self._members.values()}

    def serves(self) -> tuple[bool, str]:
        """Whether its loads succeed, or without any whether its pods are ready; and why not."""
        if self.service.has_loads:
            problem = self.service.problem()
        else:
            pods = (each.pod for each in self._members.values())
            unready = [pod.name for pod in pods if not meta.condition_is(pod.obj, "Ready")]
            problem = f"{unready[0]} is not ready" if unready else self.problem()
        return not problem, problem

    def has_failed_over(self) -> tuple[bool, str]:
        """Return whether another pod has replaced the leader that was hit, and a description."""
        leaders = self._leaders()
        is_new = bool(leaders) and leaders[-1] is not self._deposed
        return is_new, self.problem() or f"{leaders[-1].pod.name} still leads"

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

    async def settle(self, seconds: float) -> str:
        """Wait `seconds`, but at least ten, for the `problem` to end. Returns it if it stays."""
        note_at = trio.current_time() + NOTE_SECONDS
        with trio.move_on_after(max(seconds, NOTE_SECONDS)):
            await self._renew(self._members.values())
            while problem := self.problem():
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

    async def recover(self, seconds: float) -> None:
        """Wait until the healed application has no `problem`, and record its state."""
        if not await self.settle(seconds):
            self._journal.write(self._state()._replace(settled=True))

    async def wait_for_leader(self) -> None:
        """Ask the pods anew, and wait for a while if none leads."""
        began = self._journal.now()
        with trio.move_on_after(ELECTION_SECONDS):
            # A follower that is paused must not hold up a fault that is meant to overlap the pause.
            with trio.move_on_after(stretched(FOLLOWERS_SECONDS)):
                await self._renew(self._members.values())
            await self._renew(each for each in self._leaders() if each.asked < began)
            while self.app.leader and not self._leaders():
                await trio.sleep(POLL_SECONDS)

    def resolve(self, target: AppPods) -> Target:
        """The pods that a target stands for. Raises CannotInject."""
        if target.which == "app":
            return self.app.selection
        if target.which == RANKED:
            pods = [each.pod.key for each in self._members.values() if each.pod.is_active]
            random.Random(target.seed).shuffle(pods)
            leaders = [each.pod.key for each in self._leaders()[-1:]]
            return Pods(names=tuple(sorted(pods, key=lambda pod: pod not in leaders)))
        if not self._leaders():
            raise CannotInject(f"there is no {target}: {self.problem()}")
        leader = self._leaders()[-1].pod
        if target.which == "leader":
            return Pods(names=(leader.key,))
        others = (m.pod for m in self._members.values() if m.pod != leader and m.pod.is_active)
        if not (names := tuple(pod.key for pod in others)):
            raise CannotInject(f"there is no {target}: {leader.name} is the only pod")
        if target.which == "follower":
            return Pods(names=names, count=1)
        return parse_target([f"pod:{name}" for name in names])
