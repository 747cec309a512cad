"""Decides when to compare a run with the reference: once it matches, or has failed for good.

Before a run counts as wrong, a control run without any fault must have waited about as long. What
that shows too, such as a slow timer, is no effect of the fault, and is not compared any more.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

import attrs

from k8slite.lab.checkers.object_history import Ref
from k8slite.lab.kits.operator.differences import Comparison, Expected, compare
from k8slite.lab.kits.operator.explorer.reference import Reference
from k8slite.lab.kits.operator.explorer.trial import Trial, slowness
from k8slite.lab.kits.operator.oracles import is_looping
from k8slite.lab.kits.operator.views import view_of
from k8slite.lab.worlds.fixtures.operators import START_SECONDS

HOLD_SECONDS: Final = 0.15
"""How long the objects must stay right, at least."""
IDLE_SECONDS: Final = 2.5
"""How long a run may differ before a control run starts, and be quiet before it counts as idle."""
CONTROL_LAG: Final = 15.0
"""By how many seconds a control run's wait may be shorter than a plan's, as it starts later."""
POLLER_PATIENCE: Final = 15.0
POLLER_LISTS: Final = 6
"""An operator with this many lists in `POLLER_PATIENCE` polls, and gets only that much patience."""


@attrs.define
class Comparer:
    """Compares one run with the reference."""

    trial: Trial
    reference: Reference
    has_control_waited: Callable[[int, float], bool] = lambda step, seconds: True
    """Starts a control run for a step, and tells whether that has waited so long after it."""
    on_idle: Callable[[], None] = lambda: None
    """Called when the run only waits, so that another plan can have its CPU."""
    missed: bool = False
    """Whether the operator could not see a step."""
    optional: frozenset[Ref] = frozenset()
    """The objects that may be missing, because only a step that it missed creates them."""
    _last: tuple[object, list[Expected], Comparison] | None = None

    async def settle(self, step: int, hold: float = HOLD_SECONDS, *, restart: bool = False) -> None:
        """Wait until the objects are right or finally wrong, and record a checkpoint."""
        trial = self.trial
        began = trial.activity.last = trial.now()
        while not await self._stays_right(step, hold, began):
            if self._is_finally_wrong(step, trial.now() - began):
                break
        names = self.reference.names
        objects = self._compared(step)[0]
        point = trial.checkpoint(step)._replace(
            at_rest=trial.quiet_for >= self.reference.quiet,
            expected={"names": names, "objects": objects, "missed": self.missed},
        )
        trial.record(point._replace(action="restart") if restart else point)
        await trial.remove_foreign_finalizers(only_deleted=False)

    async def _stays_right(self, step: int, hold: float, began: float) -> bool:
        """Whether the objects are right at the next poll, and stay so for `hold` seconds."""
        trial = self.trial
        await trial.poll()
        since = trial.now()
        while True:
            state, effects, tolerated = self.compare(step)
            is_unfinished = any(each.kind == "unfinished" for each in tolerated)
            is_busy = is_unfinished and trial.now() - began < self._patience()
            if state or effects or is_busy or is_looping(trial.history, trial.now()):
                return False
            # A tolerated difference may mean that the operator is still at work.
            is_doubtful = any(not each.is_effect for each in tolerated)
            if trial.now() - since >= (self.reference.quiet * slowness() if is_doubtful else hold):
                return True
            await trial.poll()

    def _is_finally_wrong(self, step: int, waited: float) -> bool:
        """Whether the operator has had its time, and a control run has shown nothing similar."""
        quiet_for = self.trial.quiet_for
        patience = self._patience()
        state, effects, _ = self.compare(step)
        if quiet_for > IDLE_SECONDS * slowness() and not self._lists_within(IDLE_SECONDS):
            self.on_idle()
        # An extra creation or deletion cannot be undone, so it needs no patience.
        is_over = waited > patience or (effects and quiet_for > self.reference.quiet * slowness())
        if not is_over and not (state and waited > IDLE_SECONDS * slowness()):
            return False
        return self.has_control_waited(step, min(waited, patience) - CONTROL_LAG) and bool(is_over)

    def _patience(self) -> float:
        is_polling = self._lists_within(POLLER_PATIENCE) >= POLLER_LISTS
        if is_polling and self.trial.quiet_for > POLLER_PATIENCE:
            return min(self.trial.spec.patience, POLLER_PATIENCE)
        return self.trial.spec.patience

    def _lists_within(self, seconds: float) -> int:
        """Count the operator's recent list requests for the workload's resources."""
        resources = {ref.resource for ref in self.reference.workload}
        recent = self.trial.history.since(self.trial.now() - seconds)
        return sum(each.verb == "list" and each.resource in resources for each in recent)

    def compare(self, step: int) -> Comparison:
        """Compare the current objects with their state after `step` in the fault-free runs."""
        return self._compared(step)[1]

    def _compared(self, step: int) -> tuple[list[Expected], Comparison]:
        history, reference = self.trial.history, self.reference
        sizes = len(history.changes), len(history.writes()), len(history.processes)
        version = step, self.missed, len(reference.noise), sizes
        if self._last is None or self._last[0] != version:
            view = view_of(history.snapshot(), reference.names, reference.touched)
            expected = [
                each._replace(variants=[*each.variants, ()]) if each.key in self.optional else each
                for each in reference.expected(step, view.touched)
            ]
            found = compare(history, view, expected, reference.spec.ignore, self.missed)
            self._last = version, expected, found
        return self._last[1:]

    def is_at_work(self) -> bool:
        """Whether the operator's latest process has read the resources that it manages."""
        return self.reference.is_at_work(self.trial.history.since(self._started()))

    def _started(self) -> float:
        return max(each.t for each in self.trial.history.processes if each.event == "started")

    async def wait_until_at_work(self) -> bool:
        trial = self.trial
        await trial.wait_until(lambda: trial.history.since(self._started()), START_SECONDS)

        def is_ready() -> bool:
            needs_webhooks = self.reference.serves_webhooks
            return self.is_at_work() and not (needs_webhooks and trial.webhook_problem)

        return await trial.wait_until(is_ready, trial.spec.patience)
