"""A run that is compared with the reference after each step."""

from __future__ import annotations

import threading
import time
from collections.abc import Callable
from typing import Final

from k8slite.lab.explorer.controls import Controls
from k8slite.lab.explorer.differences import Difference, differences, extra_effects
from k8slite.lab.explorer.oracles import Violated, is_hot, lost_update, violated_by
from k8slite.lab.explorer.reference import Reference
from k8slite.lab.explorer.subject import START_SECONDS
from k8slite.lab.explorer.trial import Trial, slowness
from k8slite.lab.explorer.views import View, view_of
from k8slite.lab.faults.api_faults import FOREIGN

__all__ = ["JudgedRun", "Slot"]

HOLD_SECONDS: Final = 0.15
"""How long the right state must last at least."""
IDLE_SECONDS: Final = 2.5
"""After so long without a change, a run gives up its slot, and asks for a control run."""
CONTROL_HEAD_START: Final = 15.0
RESTLESS_WRITES: Final = 20
POLLS_MIN: Final = 6
POLLER_PATIENCE: Final = 15.0
"""An operator that polls has had its chances when it has listed so often, and for so long."""


class Slot:
    """The claim of one plan on a processor. It limits how many plans work at a time."""

    def __init__(self, free: threading.Semaphore, *, exclusive: bool) -> None:
        """`exclusive`: two processes of the operator cannot run side by side."""
        self.exclusive = exclusive
        self._free = free
        self._is_held = False

    def take(self) -> None:
        if not self._is_held:
            self._free.acquire()
            self._is_held = True

    def give_up(self) -> None:
        """Let another plan begin. This one has little left to do, and does it without a slot."""
        if not self.exclusive:
            self.release()

    def release(self) -> None:
        if self._is_held:
            self._is_held = False
            self._free.release()


class JudgedRun:
    """See the module. Methods that wait raise Violated and Cancelled."""

    def __init__(self, trial: Trial, reference: Reference, controls: Controls, slot: Slot) -> None:
        self.trial = trial
        self.reference = reference
        self.slot = slot
        self.counts: Callable[[Difference], bool] = lambda _: True
        """Which differences count. Some perturbations make differences that are nobody's fault."""
        self.effects_oracle = "same-effects"
        self.is_disturbed = False
        self.note = ""
        """What the user should know, though it is no bug."""
        self.healed_in: int | None = None
        """The step during which the perturbation ended."""
        self._controls = controls
        self._view: tuple[tuple[int, int], View] | None = None
        self._compared: tuple[object, list[Difference], list[Difference]] = (None, [], [])
        self._step, self._step_began = -1, 0

    def act(self, step: int) -> None:
        """Do a step, unless a perturbation has just done it."""
        if step != self._step:
            self._step, self._step_began = step, len(self.trial.history.requests)
            self.trial.act(step)

    def look(self) -> None:
        """Wait a moment, look at the cluster, and check what must hold at all times."""
        trial = self.trial
        trial.pause()
        if trial.look():
            if violated := lost_update(trial.history):
                raise violated
            self._release(only_deleted=True)
        if (code := trial.exit_code()) is not None:
            raise Violated("alive", f"the operator ended with exit code {code}", signature="exit")

    def wait_until(self, is_done: Callable[[], object], seconds: float) -> bool:
        deadline = time.monotonic() + seconds
        while not is_done():
            if time.monotonic() > deadline:
                return False
            self.look()
        return True

    def wait_until_at_work(self, first_request: int) -> None:
        """Wait until a new process of the operator has read what it works on."""
        requests, patience = self.trial.history.requests, self.trial.subject.patience
        self.wait_until(lambda: requests[first_request:], START_SECONDS)
        self.wait_until(lambda: self.reference.is_at_work(requests[first_request:]), patience)
        self.trial.changed_at = time.monotonic()

    def view(self) -> View:
        history = self.trial.history
        version = len(history.changes), len(history.writes())
        if self._view is None or self._view[0] != version:
            self._view = version, view_of(history.snapshot(), self.reference.names)
        return self._view[1]

    def compare(self, step: int) -> tuple[list[Difference], list[Difference]]:
        """The differences of the state, and the extra effects."""
        reference, view = self.reference, self.view()
        version = step, view, reference.noise
        if self._compared[0] != version:
            state, effects = (
                differences(reference, step, view),
                extra_effects(reference, step, view),
            )
            self._compared = version, state, effects
        return self._compared[1], self._compared[2]

    def settle(self, step: int, hold: float = 0.0) -> None:
        """Wait until the state is that after this step, and has been for `hold` seconds."""
        trial, begun = self.trial, time.monotonic()
        right_since: float | None = None
        while True:
            self.look()
            now, quiet = time.monotonic(), self.reference.quiet * slowness()
            state, effects = self.compare(step)
            wrong = [each for each in state if self.counts(each) and each.kind != "unfinished"]
            extra = [each for each in effects if self.counts(each)]
            unfinished = any(each.kind == "unfinished" for each in state)
            is_looping = is_hot(trial.history, time.time())
            patience = self._patience()
            is_late = now - begun > patience
            if not (wrong or extra or is_looping or (unfinished and not is_late)):
                right_since = right_since or now
                needed = quiet if state else max(hold, HOLD_SECONDS)
                if now - right_since >= needed:
                    self._release(only_deleted=False)
                    return
                continue
            right_since = None
            is_idle = min(trial.quiet_for, now - begun) > IDLE_SECONDS * slowness()
            if is_idle and not self._polls(IDLE_SECONDS):
                self.slot.give_up()
            is_over = is_late or (extra and trial.quiet_for > quiet)
            if is_over or (wrong and now - begun > IDLE_SECONDS * slowness()):
                wanted = (min(now - begun, patience) if extra else patience) - CONTROL_HEAD_START
                if self._is_vouched(step, max(0.0, wanted)) and is_over:
                    raise self._violation(step, wrong, extra, is_looping=is_looping)

    def _is_vouched(self, step: int, seconds: float) -> bool:
        """Whether a control run has had the time to show the same, and has not."""
        noise = self._compared[0]
        if not self.slot.exclusive and not self._controls.rested(step, seconds):
            return False
        self.compare(step)
        return noise == self._compared[0]

    def _polls(self, seconds: float) -> int:
        """How often the operator has listed the workload's resources in the last seconds."""
        ours, since = {ref.resource for ref in self.reference.workload}, time.time() - seconds
        recent = self.trial.history.requests[-500:]
        return sum(r.verb == "list" and r.resource in ours and r.time > since for r in recent)

    def _patience(self) -> float:
        patience = self.trial.subject.patience
        if self.trial.quiet_for > POLLER_PATIENCE and self._polls(POLLER_PATIENCE) >= POLLS_MIN:
            return min(patience, POLLER_PATIENCE)
        return patience

    def _violation(
        self, step: int, wrong: list[Difference], extra: list[Difference], *, is_looping: bool
    ) -> Violated:
        trial = self.trial
        is_busy = len(trial.history.writes(self._step_began)) > RESTLESS_WRITES
        if is_looping or (is_busy and trial.quiet_for < self.reference.quiet):
            repeated = trial.history.repeated_writes(self._step_began)
            return Violated("settles", "it keeps writing", repeated, "restless")
        if extra:
            return violated_by(self.effects_oracle, extra, wrong)
        violated = violated_by("same-end", wrong, ())
        is_later = self.healed_in is not None and step > self.healed_in
        if is_later and not trial.history.writes(self._step_began):
            text = f"it ignored {trial.subject.steps[step].text}: {violated.text}"
            return Violated("alive", text, violated.diff, "ignores")
        if step == trial.subject.deletion:
            return Violated("clean-deletion", violated.text, violated.diff, violated.signature)
        return violated

    def _release(self, *, only_deleted: bool) -> None:
        """Remove the finalizer of a conflict, as its owner would."""
        for ref, obj in list(self.trial.history.objects.items()):
            metadata = obj["metadata"]
            is_due = not only_deleted or "deletionTimestamp" in metadata
            if is_due and FOREIGN in metadata.get("finalizers", ()):
                self.trial.remove_finalizer(ref, FOREIGN)
