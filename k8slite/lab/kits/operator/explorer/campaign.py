"""Runs an exploration's fault-free runs, plans and control runs concurrently."""

from __future__ import annotations

import contextlib
import itertools
from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from math import inf
from typing import Final

import attrs
import trio

from k8slite.api.status import ApiError
from k8slite.cluster.launcher.start import CannotStart
from k8slite.lab.experiments.capacity import LIGHT_CLUSTER_BYTES, jobs_max
from k8slite.lab.journal.egress_records import EgressBlocked
from k8slite.lab.journal.secrets.hiding import Passwords
from k8slite.lab.kits.operator.differences import EFFECTS
from k8slite.lab.kits.operator.explorer.comparing import Comparer
from k8slite.lab.kits.operator.explorer.findings import PlanResult, result_of
from k8slite.lab.kits.operator.explorer.learning import FailsWithoutFault, NoBaseline, learn
from k8slite.lab.kits.operator.explorer.redaction import redacted_result
from k8slite.lab.kits.operator.explorer.reference import Reference, Trace
from k8slite.lab.kits.operator.explorer.scenarios import PlanSteps
from k8slite.lab.kits.operator.explorer.subject import OperatorPlan, OperatorSpec
from k8slite.lab.kits.operator.explorer.trial import Manifests, open_trial, setup_of, slowness
from k8slite.lab.scenario.steps import Action, Step, StopSteps
from k8slite.lab.world import WorldError
from k8slite.lab.worlds.fixtures.isolation.namespaces import why_no_namespaces
from k8slite.lab.worlds.fixtures.projects import webhook_services
from k8slite.lab.worlds.fixtures.start_failures import FIXED_PORT, cause_of
from k8slite.network.egress import egress_unavailable_reason
from raftkv.base.linux.limits import available_memory
from raftkv.base.nursery import open_background

LEARNING_RUNS: Final = 3
ATTEMPTS: Final = 3
"""How often a plan is tried whose fault does not fire."""
OPEN_RUNS_PER_JOB: Final = 8
JOBS_PER_CPU: Final = 3


def default_jobs() -> int:
    """How many plans run at once by default: several per CPU, as they mostly wait."""
    return jobs_max(JOBS_PER_CPU, LIGHT_CLUSTER_BYTES)


def _runs_that_fit() -> int:
    """How many runs fit into half of the available memory."""
    available = available_memory()
    return int(available / 2 / LIGHT_CLUSTER_BYTES) if available < inf else LEARNING_RUNS


async def _for_each(count: int, at_once: int, work: Callable[[int], Awaitable[None]]) -> None:
    """Await `work(n)` for each n below `count`. The first error ends all, and is raised."""
    numbers = iter(range(count))

    async def worker() -> None:
        for number in numbers:
            await work(number)

    try:
        async with trio.open_nursery() as nursery:
            for _ in range(at_once):
                nursery.start_soon(worker)
    except ExceptionGroup as group:
        raise group.exceptions[0] from None


@attrs.define
class Campaign:
    """Schedules the runs of one exploration, up to `jobs` at a time."""

    spec: OperatorSpec
    files: Manifests
    jobs: int
    say: Callable[[str], None]
    """Tells the user about the progress."""
    exclusive: bool = False
    """Whether two processes of the operator must not run side by side."""
    isolated: bool = False
    """Whether each process of the operator has namespaces of its own."""
    passwords: Passwords = attrs.Factory(Passwords)
    """The Secrets of all runs, since each run is compared with the objects of others."""
    blocked: list[EgressBlocked] = attrs.Factory(list)
    """The webhook calls that the clusters of all runs have blocked."""

    async def learn(self) -> Reference:
        """Learn from undisturbed runs. Raises NoBaseline, FailsWithoutFault, ValueError."""
        quiet = self.spec.settle
        reference = await self._learn_how_to_run(quiet)
        if reference.is_consistent and reference.longest_pause < 0.9 * quiet:
            return reference
        quiet = max(2 * quiet, 1.5 * reference.longest_pause)
        self.say(
            "the operator pauses, or its runs differ: learning again with a settle time of "
            f"{quiet:.1f}s"
        )
        return await self._learn(quiet)

    async def _learn_how_to_run(self, quiet: float) -> Reference:
        """Learn the reference, and isolate the operator only if it turns out to need that."""
        if webhook_services(setup_of(self.spec, self.files)):
            await self._isolate("a fixed port for its webhooks", shares_ports=True)
            return await self._learn(quiet)
        try:
            return await self._learn(quiet)
        except (NoBaseline, FailsWithoutFault) as error:
            cause = error.cause if isinstance(error, NoBaseline) else cause_of(str(error))
            if cause is None or not cause.needs:
                raise
            if not await self._isolate(cause.needs, shares_ports=cause is FIXED_PORT):
                raise
        try:
            return await self._learn(quiet)
        except (NoBaseline, FailsWithoutFault) as error:
            # An operator that stays alive and breaks another rule has worked in its namespaces.
            has_worked = isinstance(error, FailsWithoutFault) and error.bug.oracle != "alive"
            if has_worked or not (self.isolated and cause is FIXED_PORT):
                raise
        self.isolated, self.exclusive = False, True
        self.say(
            "the operator fails in its own namespaces, so it uses the host network, and one plan "
            "runs at a time"
        )
        return await self._learn(quiet)

    async def _isolate(self, needs: str, *, shares_ports: bool) -> bool:
        """Use namespaces, or else take turns at the ports. Returns whether anything has changed."""
        if why_not := await trio.to_thread.run_sync(why_no_namespaces):
            self.exclusive = shares_ports
            outcome = ", so one plan runs at a time" if shares_ports else ""
            self.say(f"the operator needs {needs}, and {why_not}{outcome}")
            return shares_ports
        self.isolated = True
        self.say(f"the operator needs {needs}, so each of its processes gets its own namespaces")
        if why_not := egress_unavailable_reason():
            self.say(f"it can reach only this machine's loopback from there, as {why_not}")
        return True

    async def _learn(self, quiet: float) -> Reference:
        traces: dict[int, Trace] = {}
        began = trio.current_time()
        counter = itertools.count(1)

        def tell(number: int, step: str) -> None:
            count = f"[{next(counter)}/{LEARNING_RUNS * len(self.spec.steps)}]"
            seconds = trio.current_time() - began
            self.say(f"{count:>9} learned {seconds:5.1f}s  run {number + 1}: {step}")

        async def run(number: int) -> None:
            async with open_trial(
                self.spec, self.files, self.isolated, self.passwords, self.blocked
            ) as trial:
                traces[number] = await learn(trial, number, quiet, partial(tell, number))

        await _for_each(LEARNING_RUNS, 1 if self.exclusive else self.jobs, run)
        return Reference(self.spec, [traces[n] for n in range(LEARNING_RUNS)], quiet)

    async def run(
        self,
        reference: Reference,
        plans: Sequence[OperatorPlan],
        take: Callable[[PlanResult], None],
    ) -> None:
        """Run the plans, and pass each result to `take` when it is known."""
        self.exclusive |= self.jobs == 1
        free = trio.Semaphore(self.jobs)
        open_runs = max(self.jobs, min(self.jobs * OPEN_RUNS_PER_JOB, _runs_that_fit()))

        async def run(number: int) -> None:
            results: list[PlanResult] = []
            while len(results) < ATTEMPTS and all(r.result == "untriggered" for r in results):
                await free.acquire()
                with contextlib.ExitStack() as job:
                    job.callback(free.release)
                    results.append(await self._attempt(plans[number], controls, job.close))
            notes = dict.fromkeys(each.note for each in results if each.note)
            take(attrs.evolve(results[-1], note="\n".join(notes)))

        async with open_background() as nursery:
            controls = _Controls(self, reference, nursery)
            await _for_each(len(plans), 1 if self.exclusive else open_runs, run)

    async def _attempt(
        self, plan: OperatorPlan, controls: _Controls, free_job: Callable[[], None]
    ) -> PlanResult:
        if self.exclusive and not self.isolated and plan.perturbation == "zombie-leader":
            return PlanResult(plan, "skipped", 0.0, "two replicas cannot run at a time")
        async with open_trial(
            self.spec, self.files, self.isolated, self.passwords, self.blocked
        ) as trial:
            comparer = Comparer(trial, controls.reference)
            if not self.exclusive:
                comparer.has_control_waited, comparer.on_idle = controls.has_waited, free_job
            await trial.run(plan.text, PlanSteps(comparer, plan))
        return redacted_result(result_of(plan, trial.content.getvalue()), self.passwords)


@attrs.define
class _Controls:
    """The control runs: at most one for each step, started when a plan needs it."""

    campaign: Campaign
    reference: Reference
    nursery: trio.Nursery
    _waited: dict[int, float] = attrs.field(factory=dict)

    def has_waited(self, step: int, seconds: float) -> bool:
        if step not in self._waited:
            self._waited[step] = -inf
            self.nursery.start_soon(self._run, step)
        return self._waited[step] >= seconds

    async def _run(self, last: int) -> None:
        with contextlib.suppress(CannotStart, WorldError, ApiError, OSError):
            await self._run_until(last)
        self._waited[last] = inf  # also if it has failed: then the plans are judged without it

    async def _run_until(self, last: int) -> None:
        campaign = self.campaign
        async with open_trial(
            campaign.spec, campaign.files, campaign.isolated, campaign.passwords, campaign.blocked
        ) as trial:
            comparer = Comparer(trial, self.reference)
            steps: list[Step] = []
            for step in range(last + 1):
                steps += trial.act(step), Action("settle", partial(self._settle, comparer, step))
            steps.append(Action("wait", partial(self._wait, comparer, last)))
            await trial.run("a control run", steps)

    async def _settle(self, comparer: Comparer, step: int) -> None:
        """Wait until a control run has done a step, and record its differences as noise.

        They only count after the operator has made all writes of the step. Otherwise a control run
        that is slow or stuck would excuse the same fault in all plans.
        """
        trial, reference = comparer.trial, self.reference
        writes = min(sum(bool(r.effect) for r in run) for run in reference.requests(step))

        def is_settled() -> bool:
            is_done = len(trial.history.writes(trial.activity.begun)) >= writes
            is_quiet = trial.quiet_for > 3 * reference.quiet * slowness()
            return not any(comparer.compare(step)) or (is_done and is_quiet)

        await trial.poll()
        is_at_work = await comparer.wait_until_at_work()
        if not (is_at_work and await trial.wait_until(is_settled, trial.spec.patience)):
            raise StopSteps
        self._add_noise(comparer, step)

    async def _wait(self, comparer: Comparer, step: int) -> None:
        trial = comparer.trial
        began = comparer.trial.now()
        while trial.now() - began < trial.spec.patience:
            self._add_noise(comparer, step)
            self._waited[step] = trial.now() - began
            await trial.poll()

    def _add_noise(self, comparer: Comparer, step: int) -> None:
        state, effects, _ = comparer.compare(step)
        self.reference.noise |= {
            (d.key, EFFECTS if d.is_effect else d.path) for d in state + effects
        }
