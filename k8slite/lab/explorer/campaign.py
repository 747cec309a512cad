"""Makes the learning runs and the plans of one exploration, in parallel."""

from __future__ import annotations

import os
import re
import threading
import time
from collections.abc import Callable, Generator, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor, as_completed
from contextlib import contextmanager
from typing import Final

import attrs

from k8slite.lab.explorer.controls import Controls
from k8slite.lab.explorer.findings import Outcome
from k8slite.lab.explorer.judged import JudgedRun, Slot
from k8slite.lab.explorer.learning import NoBaseline, learn
from k8slite.lab.explorer.oracles import Violated
from k8slite.lab.explorer.perturbations import NoEffect, NotTriggered, carry_out
from k8slite.lab.explorer.reference import Reference
from k8slite.lab.explorer.subject import Plan
from k8slite.lab.explorer.trial import Cancelled, Setting, open_trial

__all__ = ["Campaign", "default_jobs"]

LEARNING_RUNS: Final = 3
ATTEMPTS: Final = 3
"""How often a plan is tried whose trigger does not fire."""
WAITING_PER_JOB: Final = 8
RUN_BYTES: Final = 250 * 2**20
"""A generous guess of the memory of one cluster with its operator."""
REQUESTS_SHOWN: Final = 6
_PORT_IS_TAKEN: Final = re.compile("address already in use|EADDRINUSE", re.IGNORECASE)


def default_jobs() -> int:
    """A plan waits for most of its time, so each processor serves several."""
    return 3 * len(os.sched_getaffinity(0))


def _runs_that_fit() -> int:
    """Into half of the available memory."""
    with open("/proc/meminfo") as file:
        available = re.search(r"MemAvailable:\s*(\d+)", file.read())
    return int(available[1]) * 1024 // 2 // RUN_BYTES if available else LEARNING_RUNS


@attrs.define
class Campaign:
    """See the module. `say` is told what a user should know."""

    setting: Setting
    jobs: int
    say: Callable[[str], None]
    exclusive: bool = False
    """Whether two processes of the operator cannot run side by side."""

    @contextmanager
    def _pool(self, threads: int) -> Iterator[tuple[ThreadPoolExecutor, Setting]]:
        """Whatever ends the block also ends all its runs."""
        setting = attrs.evolve(self.setting, cancelled=threading.Event())
        pool = ThreadPoolExecutor(1 if self.exclusive else max(1, threads))
        try:
            yield pool, setting
        finally:
            setting.cancelled.set()
            pool.shutdown(cancel_futures=True)

    def learn(self) -> Reference:
        """Raises NoBaseline, Violated, Refused."""
        quiet = self.setting.subject.settle
        reference = self._learn(quiet)
        if reference.is_consistent and reference.longest_pause < 0.9 * quiet:
            return reference
        quiet = max(2 * quiet, 1.5 * reference.longest_pause)
        self.say(
            f"the operator pauses, or its runs differ: learning again with {quiet:.1f}s to settle"
        )
        return self._learn(quiet)

    def _learn(self, quiet: float) -> Reference:
        try:
            with self._pool(min(self.jobs, LEARNING_RUNS)) as (pool, setting):
                runs = [pool.submit(learn, setting, n, quiet) for n in range(LEARNING_RUNS)]
                for run in as_completed(runs):
                    run.result()
                return Reference(setting.subject, [run.result() for run in runs], quiet)
        except (NoBaseline, Violated) as error:
            if self.exclusive or not _PORT_IS_TAKEN.search(str(error)):
                raise
        self.exclusive = True
        self.say("the operator needs a fixed port, so one plan runs at a time: try port 0")
        return self._learn(quiet)

    def run(self, reference: Reference, plans: Sequence[Plan]) -> Generator[Outcome, None, None]:
        """The outcomes, as they come."""
        self.exclusive |= self.jobs == 1
        free = threading.Semaphore(self.jobs)
        threads = max(self.jobs, min(self.jobs * WAITING_PER_JOB, _runs_that_fit()))
        controls = None
        try:
            with self._pool(threads) as (pool, setting):
                controls = Controls(setting, reference)
                futures = [
                    pool.submit(self._attempts, setting, reference, controls, free, plan)
                    for plan in plans
                ]
                yield from (future.result() for future in as_completed(futures))
        finally:
            if controls is not None:
                controls.join()

    def _attempts(
        self,
        setting: Setting,
        reference: Reference,
        controls: Controls,
        free: threading.Semaphore,
        plan: Plan,
    ) -> Outcome:
        slot = Slot(free, exclusive=self.exclusive)
        try:
            for _ in range(ATTEMPTS):
                slot.take()
                if setting.cancelled.is_set():
                    raise Cancelled
                begun = time.monotonic()
                with open_trial(setting) as trial:
                    outcome = _outcome(JudgedRun(trial, reference, controls, slot), plan)
                outcome = attrs.evolve(outcome, seconds=time.monotonic() - begun)
                if outcome.result != "untriggered":
                    break
            return outcome
        finally:
            slot.release()


def _outcome(run: JudgedRun, plan: Plan) -> Outcome:
    try:
        carry_out(run, plan)
    except NotTriggered:
        return Outcome(plan, "untriggered", 0.0)
    except NoEffect as error:
        return Outcome(plan, "skipped", 0.0, str(error))
    except Violated as violated:
        if not run.is_disturbed:  # so it is no finding of this plan
            return Outcome(plan, "untriggered", 0.0, f"before the fault, {violated.text}")
        history = run.trial.history
        telling = (r for r in history.requests if r.faults or r.effect or r.status >= 400)
        requests = [str(each) for each in telling if history.is_work(each)][-REQUESTS_SHOWN:]
        return Outcome(plan, "fail", 0.0, violated.text, violated, requests, run.trial.output())
    return Outcome(plan, "pass", 0.0, note=run.note)
