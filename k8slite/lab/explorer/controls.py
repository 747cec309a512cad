"""Undisturbed runs that wait as long as a failing plan does.

A plan that waits a minute for its operator sees more than the learning runs did: slow timers, late
updates, the time of day. Whatever a control run shows too is no effect of the fault, and is added
to the noise of the reference.
"""

from __future__ import annotations

import threading
import time
from math import inf

from k8slite.api.status import ApiError
from k8slite.cluster.launcher.start import CannotStart
from k8slite.lab.explorer.differences import Difference, differences, extra_effects
from k8slite.lab.explorer.reference import Reference
from k8slite.lab.explorer.subject import START_SECONDS
from k8slite.lab.explorer.trial import (
    Cancelled,
    Refused,
    Setting,
    Trial,
    open_trial,
    slowness,
)
from k8slite.lab.explorer.views import view_of

__all__ = ["Controls"]

STALE_SECONDS = 3.0
"""A control run ends when no plan has asked for it for this long."""


class Controls:
    """At most one run for each step. `join` follows the cancellation of the setting."""

    def __init__(self, setting: Setting, reference: Reference) -> None:
        self._setting = setting
        self._reference = reference
        self._lock = threading.Lock()
        self._threads: dict[int, threading.Thread] = {}
        self._rested: dict[int, float] = {}
        self._asked_at: dict[int, float] = {}

    def rested(self, step: int, wanted: float) -> bool:
        """Whether a control run has been at rest after this step for so many seconds.

        If not, one runs as long as this is asked again and again.
        """
        with self._lock:
            if self._rested.get(step, -inf) >= wanted:
                return True
            self._asked_at[step] = time.monotonic()
            if step not in self._threads or not self._threads[step].is_alive():
                self._threads[step] = threading.Thread(target=self._run, args=(step,), daemon=True)
                self._threads[step].start()
            return False

    def join(self) -> None:
        for thread in self._threads.values():
            thread.join()

    def _run(self, last: int) -> None:
        try:
            with open_trial(self._setting) as trial:
                for step in range(last + 1):
                    first_request = len(trial.history.requests)
                    trial.act(step)
                    self._reach(trial, step, first_request)
                self._linger(trial, last)
        except Cancelled:
            pass
        except (Refused, CannotStart, ApiError, OSError):
            self._rested[last] = inf  # the plans are judged without it

    def _compare(self, trial: Trial, step: int) -> list[Difference]:
        reference = self._reference
        view = view_of(trial.history.snapshot(), reference.names)
        return [*differences(reference, step, view), *extra_effects(reference, step, view)]

    def _reach(self, trial: Trial, step: int, first_request: int) -> None:
        """Wait for the state of the reference. What still differs at rest is noise."""
        reference, history = self._reference, trial.history
        deadline = time.monotonic() + trial.subject.patience + (0 if step else START_SECONDS)
        while time.monotonic() < deadline:
            trial.pause()
            trial.look()
            if step == 0 and not reference.is_at_work(history.requests[first_request:]):
                trial.changed_at = time.monotonic()
            elif (
                not self._compare(trial, step) or trial.quiet_for > 3 * reference.quiet * slowness()
            ):
                break
        self._note(trial, step)

    def _linger(self, trial: Trial, step: int) -> None:
        begun = time.monotonic()
        while time.monotonic() < self._asked_at[step] + STALE_SECONDS:
            if trial.look():
                self._note(trial, step)
            self._rested[step] = max(self._rested.get(step, 0.0), time.monotonic() - begun)
            trial.pause()

    def _note(self, trial: Trial, step: int) -> None:
        found = [each.subject for each in self._compare(trial, step) if each.kind != "unfinished"]
        with self._lock:
            self._reference.add_noise(found)
