"""The main loop: runs trials, shrinks each failure, and saves the state after every run."""

from __future__ import annotations

import io
import itertools
import os
import random
import shutil
import tempfile
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path
from typing import Final

import attrs

from k8slite.lab.base.table import extended
from k8slite.lab.checkers import judge
from k8slite.lab.experiments.experiment import Experiment
from k8slite.lab.journal import read_journal
from k8slite.lab.journal.verdict import Result
from k8slite.lab.report.directory import JOURNAL, report_files
from k8slite.lab.report.results import write_results
from k8slite.lab.tools.search.directory import (
    FILE,
    TRIALS,
    clear,
    keep_journal,
    locked,
    save_part,
    write_reports,
)
from k8slite.lab.tools.search.failure_file import failure_file, trial_file
from k8slite.lab.tools.search.findings import finding_words, is_distinct, is_known
from k8slite.lab.tools.search.planner import Planner, ScheduleType
from k8slite.lab.tools.search.point_schedules import single_crashes
from k8slite.lab.tools.search.private_files import directory_of, keep_private_files
from k8slite.lab.tools.search.results import Part, SearchResult, finding_name
from k8slite.lab.tools.search.schedule import WORDS_FAULTS_MAX, Schedule
from k8slite.lab.tools.search.shrinker import CONFIRMATIONS, Failure, Purpose, Shrinker
from k8slite.lab.tools.search.space import Group
from k8slite.lab.tools.search.subject import (
    SystemUnderTest,
    limits_of,
    skipped,
    survey_gaps,
    without_disks,
    without_refused_traces,
)
from k8slite.lab.tools.search.surveys import untraced
from k8slite.lab.tools.search.trial_runner import run_trial
from k8slite.lab.tools.search.trial_stats import TrialStats
from k8slite.lab.tools.search.trials import Trial, Use
from k8slite.lab.tools.search.workers import TrialWorkers
from k8slite.lab.worlds.processes.series import Series
from raftkv.base.words import pluralize

NO_FAULTS: Final = Schedule(3.0)
ERRORS_IN_A_ROW_MAX: Final = 3
"""The search stops after this many consecutive trials that could not be run."""
STATES_MAX: Final = 20_000


class Progress:
    """Receives the progress of a search. This base class shows nothing."""

    def say(self, text: str) -> None:
        """Report an event, such as the result of a trial."""

    def waiting(self, runs: Sequence[str]) -> None:
        """Report what each running trial is doing. Called about twice a second."""


@attrs.define
class _Shrinking:
    """Starts the runs that a shrinker asks for, under the number and seed of the failed trial."""

    shrinker: Shrinker
    _workers: TrialWorkers
    _first: Trial
    _purposes: dict[tuple[Schedule, float], Purpose] = attrs.Factory(dict)

    def owns(self, trial: Trial) -> bool:
        return trial.use is Use.SHRINKING

    @property
    def only_waits(self) -> bool:
        """Whether the only pending run is the confirmation with the full recoveryTimeout."""
        own = (each.schedule for each in self._workers.pending if self.owns(each))
        return {self._purposes[each, each.short_wait] for each in own} == {Purpose.FULL_WAIT}

    def start_runs(self, failure: Failure | None) -> bool:
        """Start shrinking runs on free workers, and return whether shrinking is still going on."""
        workers = self._workers
        while True:
            pending = [each.schedule for each in workers.pending if self.owns(each)]
            chosen = failure and self.shrinker.choose(failure, pending, workers.width)
            if not chosen or len(workers.pending) >= workers.width:
                return bool(chosen or pending)
            purpose, schedule = chosen
            self._purposes[schedule, schedule.short_wait] = purpose
            planned = Trial.planned(self._first.number, self._first.seed, schedule)
            workers.start(attrs.evolve(planned, use=Use.SHRINKING), frozenset())

    def label(self, trial: Trial) -> str:
        if not self.owns(trial):
            return trial.name
        if not trial.schedule.faults:
            return "  the load without faults"
        purpose = self._purposes[trial.schedule, trial.schedule.short_wait]
        return f"  {purpose.value} with {pluralize(len(trial.schedule.faults), 'fault')}"


@attrs.define(kw_only=True)
class Search:
    """A validated search that is ready to run. Create it with `plan_search`."""

    experiment: Experiment
    subject: SystemUnderTest
    base: str
    """The absolute path of the user's scenario, or the name of a built-in scenario."""
    has_cut_expect: bool
    """Whether some `expect` entries are skipped because they assume particular faults."""
    jobs: tuple[int, int]
    """The minimum and maximum number of parallel trials."""
    directory: Path
    part: Part
    keep_going: bool = False
    warning: str = ""
    """What its faults and tasks can destroy in the user's cluster. Each saved scenario says so."""
    _progress: Progress = attrs.field(factory=Progress, init=False)
    _stats: TrialStats = attrs.field(factory=TrialStats, init=False)
    _states: set[int] = attrs.field(factory=set, init=False)
    _journal: bytes = attrs.field(default=b"", init=False)
    """The journal of the latest run, or empty if that run passed."""
    _postponed: list[tuple[Trial, bytes]] = attrs.field(factory=list, init=False)
    """Trials that failed while another failure was being shrunk, with their journals."""
    _scratch: Path = attrs.field(factory=Path, init=False)
    """Where workers leave the volumes and logs of runs that have failed."""
    _has_lost_time: bool = attrs.field(default=False, init=False)
    """Whether a run was wasted on finding out that the host lacks a feature."""
    _share_done: str = attrs.field(default="", init=False)

    @property
    def result(self) -> SearchResult:
        return SearchResult((self.part,), (str(self.directory),), is_one_shard=True)

    @property
    def _groups(self) -> list[Group]:
        """The groups with the sizes that trials have seen."""
        sizes = self._stats.sizes
        return [attrs.evolve(e, size=sizes.get(e.name, e.size)) for e in self.subject.space.groups]

    def run(
        self, seconds: float, shrink_seconds: float, trials: float, progress: Progress
    ) -> SearchResult:
        """Search until the time or the number of trials is reached, or something is found.

        Ctrl-C ends it with the best failure so far. Without one, KeyboardInterrupt is raised after
        the reports are written. Raises Invalid and OSError.
        """
        self._progress = progress
        workers = self._make_workers()
        with (
            locked(self.directory),
            extended(self.experiment.scenario.extensions),
            tempfile.TemporaryDirectory(prefix="k8slite-search-") as scratch,
            workers.closing(),
        ):
            self._scratch = Path(scratch)
            if not self.part.trials:
                clear(self.directory)
            for trial in self.part.trials:
                self._learn(trial)
            start_trials = partial(self._start_trials, workers, seconds, trials)
            try:
                self._shrink(workers, shrink_seconds, start_trials)  # it may have been interrupted
                while self._search(workers, start_trials):
                    if not self.keep_going:
                        workers.cancel()
                    self._shrink(workers, shrink_seconds, start_trials)
            except KeyboardInterrupt:
                if self.part.failure is None:
                    self._save(self.part)
                    write_reports(self.result, self.directory)
                    raise
            self._save(attrs.evolve(self.part, is_finished=True))
            write_reports(self.result, self.directory)
        return self.result

    def _make_workers(self) -> TrialWorkers:
        (least, most), is_simulated = self.jobs, self.part.is_simulated
        if is_simulated:
            from k8slite.lab.worlds.simulation.world import warm_up

            warm_up()
        workers = TrialWorkers(self._perform, least, most, self.subject.needs_disks, is_simulated)
        workers.width = max(least, min(most, 2))
        return workers

    # Searching

    def _search(self, workers: TrialWorkers, start_trials: Callable[[], bool]) -> bool:
        """Run trials until one shows a new failure. Returns False if the search is over."""
        while not self.part.problem and (self.keep_going or not self.part.failure):
            if self._postponed:
                trial, self._journal = self._postponed.pop(0)
            elif start_trials():
                trial = self._wait(workers, lambda each: each.name, start_trials)
            else:
                break
            self._add(trial, workers)
            if trial.result is Result.FAIL and not is_known(
                run := untraced(trial), self.part.findings
            ):
                self._keep((*self.part.findings, Failure(run, run)))
                self._write_run()
                return True
        return False

    def _start_trials(self, workers: TrialWorkers, seconds: float, most: float) -> bool:
        """Give each free worker a trial. Returns whether any is running."""
        while len(pending := workers.pending) < workers.width:
            if (planned := self._next(pending, seconds, most)) is None:
                break
            workers.start(planned, frozenset(self._states))
        return bool(workers.pending)

    def _next(self, pending: Sequence[Trial], seconds: float, most: float) -> Trial | None:
        """Plan the next trial, or return None if none should start now."""
        part, (shard, shards) = self.part, self.part.shard
        runs = [*part.trials, *pending, *(each for each, _ in self._postponed)]
        counted = runs[part.earlier_runs :]
        begun = sum(each.use is Use.TRIAL for each in counted)
        if counted and begun >= most:
            return None
        is_late = part.trials and sum(each.elapsed for each in counted) >= seconds
        if is_late and (begun or not self._has_lost_time):
            return None
        if any(not each.best.schedule.faults for each in part.findings):
            return None  # every trial would show that failure again
        # The system must first show that it works without any fault.
        is_proven = any(each.pods or each.result is Result.PASS for each in part.trials)
        if not (is_proven or pending):
            return _planned(0, random.Random(f"search {part.seed} 0"), NO_FAULTS)
        taken = {each.number for each in runs if each.use is Use.TRIAL}
        number = next(n for n in itertools.count(shard, shards) if n not in taken)
        rng = random.Random(f"search {part.seed} {number}")
        others = [e.schedule for e in pending]
        planner = Planner(
            self.subject.space,
            self._stats,
            part.trials,
            others,
            part.findings,
            part.shard,
            part.repeated,
            part.scope,
        )
        if schedule := planner.next(rng) if is_proven else planner.next_discovery_run(rng):
            if Use.of(schedule) is Use.SURVEY:
                number = 1 + max((e.number for e in runs if e.use is Use.SURVEY), default=0)
            return _planned(number, rng, schedule)
        if not (pending or self.result.covered()):
            self._save(
                attrs.evolve(
                    part, problem="no fault can be injected; see the list under Not tested"
                )
            )
        return None

    def _add(self, trial: Trial, workers: TrialWorkers) -> None:
        """Record a finished trial, and save its scenario and journal for the user."""
        if trial.lack_of_disks and (workers.disks or trial.use is not Use.TRIAL):
            if workers.disks:
                workers.disks = False
                self._go_on_with(without_disks(self.subject, trial.lack_of_disks))
            return
        self._learn(trial)
        done = (*self.part.trials, trial)
        self._go_on_with(without_refused_traces(self.subject, done))
        self._save(attrs.evolve(self.part, trials=done, problem=_problem(done)))
        self._report_coverage(trial, workers.width)
        name = f"survey-{trial.number}" if trial.use is Use.SURVEY else str(trial.number)
        base = self._base_from(self.directory / TRIALS)
        notes = [f"{trial.name.capitalize()} of a search: {trial.result.value}.", trial.reason]
        notes.insert(0, self.warning)
        text = trial_file(self.experiment.scenario, base, trial, name, notes, self.has_cut_expect)
        report_files(self.directory / TRIALS).write(f"{name}.yaml", text)
        if self._journal and trial.result is not Result.FAIL:
            keep_journal(self.directory, name, self._journal)

    def _go_on_with(self, subject: SystemUnderTest) -> None:
        """Continue with a reduced search space, after the host turned out to lack a feature."""
        if subject is not self.subject:
            self.subject, self._has_lost_time = subject, True
            self._progress.say(f"continuing without {subject.left_out[0]}")

    def _report_coverage(self, trial: Trial, width: int) -> None:
        if ScheduleType.of(trial.schedule) not in (ScheduleType.SURVEY, ScheduleType.POINTS):
            return
        result = self.result
        points = result.points()
        for group in dict.fromkeys(each.group for each in trial.traced):
            count = pluralize(len(points.points(group)), "crash point")
            self._progress.say(f"{group} has {count}")
        if result.coverage.tried and trial.result is not Result.FAIL:
            words = result.coverage.progress(points, self.part.trials, width)
            if words != self._share_done:
                self._progress.say(words)
            self._share_done = words

    def _learn(self, trial: Trial) -> None:
        if ScheduleType.of(trial.schedule) is ScheduleType.RANDOM:
            self._stats.learn(trial)
        else:
            self._stats.learn_times(trial)
        self._states.update(trial.states[: max(0, STATES_MAX - len(self._states))])

    # Shrinking

    def _shrink(
        self, workers: TrialWorkers, seconds: float, start_trials: Callable[[], bool]
    ) -> None:
        """Shrink the latest finding, and drop it if it turns out to be a duplicate."""
        if not self.part.findings:
            return
        *earlier, failure = self.part.findings
        shrinking = _Shrinking(self._make_shrinker(seconds), workers, failure.first)

        def start_runs() -> bool:
            goes_on = shrinking.start_runs(None if is_known(failure.best, earlier) else failure)
            if self.keep_going and shrinking.only_waits and not self._postponed:
                start_trials()
            return goes_on

        while start_runs():
            trial = self._wait(workers, shrinking.label, start_runs)
            if shrinking.owns(trial):
                failure = shrinking.shrinker.after(failure, trial)
                self._keep((*earlier, failure))
                if failure.proof is trial:
                    self._write_run()
            elif trial.result is not Result.FAIL:
                self._add(trial, workers)
            else:
                self._postponed.append((trial, self._journal))
        if is_distinct(failure, earlier):
            before, after = (len(e.schedule.faults) for e in (failure.first, failure.proven().best))
            self._progress.say(f"shrinking: {pluralize(before, 'fault')} -> {after}")
            return
        self._progress.say("this failure looks like a duplicate of an earlier finding")
        clear(self.directory, finding_name(len(earlier)))
        causes = failure.best.schedule.faults if is_known(failure.best, earlier) else ()
        repeated = (*self.part.repeated, *causes)
        self._save(attrs.evolve(self.part, further=tuple(earlier[1:]), repeated=repeated))

    def _make_shrinker(self, seconds: float) -> Shrinker:
        groups = {group.name: group for group in self.subject.space.groups}
        points = self.result.points()
        stats = self._stats
        crashes = (single_crashes(group, points, stats.settle_seconds) for group in self._groups)
        return Shrinker(
            seconds,
            elects=lambda name: groups[name].has_leader,
            confirmations=1 if self.part.is_simulated else CONFIRMATIONS,
            short_wait=0.0 if self.part.is_simulated else self._stats.short_wait,
            may_kill=all("kill" in group.kinds for group in groups.values()),
            at_points=[each for some in crashes for each in some],
            places=points.sites,
        )

    # Running

    def _wait(
        self, workers: TrialWorkers, label: Callable[[Trial], str], start_more: Callable[[], object]
    ) -> Trial:
        """Wait for the next run to finish, and report it. Raises Invalid for a bad scenario."""
        width = workers.width

        def tick() -> None:
            nonlocal width
            if workers.width > width:
                width = workers.width
                start_more()
            pending = workers.pending
            self._progress.waiting(
                [f"{label(e).strip()}: {e.reason or 'starting'}" for e in pending]
            )

        if all(self._journal is not journal for _, journal in self._postponed):
            shutil.rmtree(directory_of(self._journal, self._scratch), ignore_errors=True)
        trial, self._journal = workers.wait(tick)
        verb = {"pass": "passes", "fail": "fails"}.get(trial.result, "is inconclusive")
        if trial.is_suspect:
            verb = f"does not recover within {trial.schedule.short_wait:.0f}s"
        line = f"{label(trial)} {verb}: {trial.reason or self._words_of(trial)}"
        self._progress.say(line.removesuffix(": "))
        return trial

    def _words_of(self, trial: Trial) -> str:
        faults = trial.schedule.faults
        if occasions := dict.fromkeys(str(each.occasion) for each in trial.traced):
            return f"discovering crash points during {', '.join(occasions)}"
        if len(faults) <= WORDS_FAULTS_MAX and sum(bool(each.point) for each in faults) < 2:
            return trial.schedule.words(self._stats.sizes.items(), trial.seen)
        faults = faults[: len(trial.seen) or None]
        kinds = ", ".join(dict.fromkeys(each.task or each.kind for each in faults))
        where = " at crash points" if faults[0].point else ""
        return f"{pluralize(len(faults), 'fault')}{where} ({kinds})"

    def _perform(
        self, series: Series, planned: Trial, known: frozenset[int]
    ) -> tuple[Trial, bytes]:
        """Run a trial. This is called in a worker process."""
        if not series.cluster_for(self.experiment.scenario):
            self.experiment = self.experiment.with_seed(planned.seed)  # a new cluster, a new name
        return run_trial(self.experiment, series, planned, known, self._scratch)

    # Saving

    def _keep(self, findings: Sequence[Failure]) -> None:
        """Save these findings, and write the scenario of the last one."""
        sentence = finding_words(self.subject.name, findings[-1], self.part.is_simulated)
        scenario = self.experiment.scenario
        base = self._base_from(self.directory)
        text = failure_file(
            scenario, base, findings[-1], sentence, self.has_cut_expect, self.warning
        )
        report_files(self.directory).write(f"{finding_name(len(findings) - 1)}.yaml", text)
        further = tuple(findings[1:])
        self._save(attrs.evolve(self.part, failure=findings[0], further=further, file=FILE))

    def _base_from(self, directory: Path) -> str | list[str]:
        """Return the `extends` value for a file that is written to `directory`.

        The value still works if the user moves the file next to the original scenario.
        """
        path = Path(self.base)
        if not path.is_absolute():
            return self.base
        relative = os.path.relpath(path.parent.resolve() / path.name, directory.resolve())
        return (
            relative if relative == path.name or path.match("failure*") else [path.name, relative]
        )

    def _write_run(self) -> None:
        """Write the report of the latest run into the directory of the last finding."""
        name = finding_name(len(self.part.findings) - 1)
        header, _, rest = self._journal.partition(b"\n")  # it has the command that repeats the run
        text = header.replace(FILE.encode(), f"{name}.yaml".encode(), 1) + b"\n" + rest
        journal = read_journal(io.BytesIO(text))
        place = self.directory / name
        report_files(place).write(JOURNAL, text)
        write_results(journal, judge(journal, self.experiment.scenario.extensions), place)
        try:
            keep_private_files(directory_of(self._journal, self._scratch), place)
        except OSError as error:  # the finding holds without them
            self._progress.say(f"warning: cannot save the pods' volumes and logs: {error}")

    def _save(self, part: Part) -> None:
        stats = self._stats
        learnt = [*limits_of(self.subject.space, stats.sizes), *survey_gaps(part.trials)]
        learnt += [f"{kind} on {of}: {why}" for (kind, of), why in stats.futile().items()]
        left_out = dict.fromkeys(
            [*learnt, *skipped(part.scope, part.trials), *self.subject.left_out]
        )
        scope = part.scope.with_groups(self._groups)
        self.part = attrs.evolve(part, left_out=tuple(left_out), scope=scope)
        save_part(self.part, self.directory)


def _planned(number: int, rng: random.Random, schedule: Schedule) -> Trial:
    return Trial.planned(number, rng.randrange(10**6), schedule)


def _problem(trials: Sequence[Trial]) -> str:
    """Return the reason why the search cannot continue, or "" if it can."""
    last = trials[-1]
    if last.result is Result.FAIL:
        return ""
    if last.task_error:
        return f"a maintenance task fails without any fault: {last.task_error}"
    if last.is_unfit and not last.schedule.faults:
        return f"the system does not work even without faults: {last.reason}"
    troubles = [e for e in trials[-ERRORS_IN_A_ROW_MAX:] if e.is_unfit or e.result is Result.ERROR]
    if len(troubles) == ERRORS_IN_A_ROW_MAX:
        return f"{ERRORS_IN_A_ROW_MAX} trials in a row could not be run: {last.reason}"
    return ""
