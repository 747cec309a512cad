"""Delays a fault until the store's leader is held at a moment, such as a membership change.

Every member is armed, since any may lead by then. The fault's target is resolved at the moment.
"""

from __future__ import annotations

from collections.abc import Callable, Collection
from typing import Final

import attrs
import trio

from k8slite.cluster.control_socket import control
from k8slite.cluster.processes.supervised import StartFailed, SupervisedProcess
from k8slite.lab.faults.injection import Evidence
from k8slite.lab.faults.kinds.calls import awaited_moment, may_join_later
from k8slite.lab.faults.points import Trigger
from k8slite.lab.faults.values import Fault, Resolved
from k8slite.lab.injection.processes import targets
from k8slite.lab.injection.processes.active import Active, Mechanism, SupervisorView
from k8slite.lab.injection.processes.hooks import Held, HoldMoment, ReleaseMoment
from k8slite.lab.targets.resolution import NoTarget
from raftkv.base.moments import Moment

POLL_SECONDS: Final = 0.05
ARMING_SECONDS: Final = 10.0
"""How long the arming waits for members to compact their logs."""
CAUSES: Final = {
    Moment.MEMBERSHIP_PROPOSED: "a control plane must be added or removed",
    Moment.MEMBERSHIP_REPLICATED: "a control plane must be added or removed",
    Moment.LEARNER_CATCH_UP: "a control plane must be added",
    Moment.SNAPSHOT_TRANSFER: "a member must be added, or return after missing writes",
}


@attrs.define
class _Armed:
    at: Trigger
    waiting: trio.CancelScope = attrs.Factory(trio.CancelScope)
    settled: trio.Event = attrs.Factory(trio.Event)
    """Set when the fault has fired or been given up, and no member holds the moment any more."""
    mechanism: Mechanism | None = None
    """The mechanism of the fault's effect, once it fires."""
    words: str = ""
    """The state of the store when the fault fired, or why it could not fire."""


class AtMoments(Mechanism):
    """Waits for a moment, and then passes the fault to the mechanism that `fire` returns."""

    def __init__(
        self,
        cluster: SupervisorView,
        nursery: trio.Nursery,
        fire: Callable[[Active, Resolved], Mechanism],
    ) -> None:
        self._cluster = cluster
        self._nursery = nursery
        self._fire = fire
        self._armed: dict[int, _Armed] = {}

    async def check_targets(self, fault: Fault) -> None:
        """Raise NoTarget now for a target that the moment will not bring about."""
        for target in fault.targets():
            if not may_join_later(target):
                await targets.find(self._cluster, target)

    async def begin(self, active: Active) -> None:
        at = awaited_moment(active.fault)
        assert at is not None
        armed = self._armed[active.id] = _Armed(at)
        active.update(is_armed=True)
        active.last_for(active.injection.seconds)
        with trio.move_on_after(ARMING_SECONDS):
            while not all(held.is_armed for held in (await self._ask(active, at)).values()):
                await trio.sleep(POLL_SECONDS)
        self._nursery.start_soon(self._follow, active, armed)

    def _members(self) -> list[SupervisedProcess]:
        children = self._cluster.children.values()
        return [child for child in children if child.component.role == "raftkv"]

    async def _ask(self, active: Active, at: Trigger) -> dict[SupervisedProcess, Held]:
        """Arm the members that answer, including new and restarted ones."""
        answers = {}

        async def ask(member: SupervisedProcess) -> None:
            if held := await member.ask(HoldMoment(active.id, at.moment, at.nth)):
                answers[member] = held

        async with trio.open_nursery() as nursery:
            for member in self._members():
                nursery.start_soon(ask, member)
        return answers

    async def _follow(self, active: Active, armed: _Armed) -> None:
        try:
            with armed.waiting:
                holder, words = await self._wait(active, armed.at)
                resolved = await targets.aim(self._cluster, active.fault, active.seed)
                # A successor must not hold the moment again.
                await self._release(active, [m for m in self._members() if m is not holder])
            if not (armed.waiting.cancel_called or active.timer.cancel_called):
                armed.words = words
                armed.mechanism = self._fire(active, resolved)
                await armed.mechanism.begin(active)
        except (NoTarget, control.Refused, StartFailed) as error:
            armed.words = f"the store reached {armed.at.moment}, but {error}"
            active.heal()
        await self._release(active, self._members())
        armed.settled.set()

    async def _wait(self, active: Active, at: Trigger) -> tuple[SupervisedProcess, str]:
        """Wait until a member has held the moment for `at.hold`. Returns it and its evidence."""
        since: dict[SupervisedProcess, float] = {}
        while True:
            answers = await self._ask(active, at)
            now = trio.current_time()
            since = {m: since.get(m, now) for m, held in answers.items() if held.evidence}
            for member, reached in since.items():
                if now - reached >= at.hold:
                    return member, answers[member].evidence
            await trio.sleep(POLL_SECONDS)

    async def _release(self, active: Active, members: Collection[SupervisedProcess]) -> None:
        for member in members:
            if member.process is not None:  # A paused member reads this when it resumes.
                await member.process.tell(ReleaseMoment(active.id))

    async def end(self, active: Active) -> None:
        armed = self._armed[active.id]
        armed.waiting.cancel()
        await armed.settled.wait()
        try:
            if armed.mechanism is not None:
                await armed.mechanism.end(active)
            active.update(evidence=await self.evidence(active))
        finally:
            del self._armed[active.id]

    async def evidence(self, active: Active) -> Evidence:
        if (armed := self._armed.get(active.id)) is None:
            return active.injection.evidence
        if armed.mechanism is None:
            moment = Moment(armed.at.moment)
            return Evidence(False, armed.words or f"{moment} was not reached: {CAUSES[moment]}")
        await armed.settled.wait()
        own = await armed.mechanism.evidence(active)
        return attrs.evolve(own, text=f"{own.text} while {armed.words}")

    async def release(self, active: Active, components: Collection[SupervisedProcess]) -> None:
        if (armed := self._armed.get(active.id)) and armed.mechanism:
            await armed.mechanism.release(active, components)

    def reschedule(self, active: Active) -> None:
        if (armed := self._armed.get(active.id)) and armed.mechanism:
            armed.mechanism.reschedule(active)
