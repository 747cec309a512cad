"""The loop of a search: runs trial after trial, shrinks each failure, and saves each step."""

from __future__ import annotations

import io
import itertools
import os
import random
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path
from typing import Final

import attrs

from k8slite.lab.base.table import extended
from k8slite.lab.checkers import judge
from k8slite.lab.experiments.experiment import Experiment
from k8slite.lab.experiments.progress import several
from k8slite.lab.journal import FaultStarted, LoadEnded, Note, Phase, Record, Run, read_journal
from k8slite.lab.journal.codec import encode
from k8slite.lab.journal.fault_records import FaultArmed
from k8slite.lab.journal.verdict import Result
from k8slite.lab.report.directory import JOURNAL, report_files
from k8slite.lab.report.results import write_results
from k8slite.lab.search.directory import (
    FILE,
    TRIALS,
    clear,
    keep_journal,
    locked,
    save_part,
    write_reports,
)
from k8slite.lab.search.failure_file import failure_file, trial_file
from k8slite.lab.search.findings import is_distinct, is_known
from k8slite.lab.search.generator import Experience
from k8slite.lab.search.planned import TRACE
from k8slite.lab.search.planner import Planner, Sort
from k8slite.lab.search.point_map import PointMap
from k8slite.lab.search.point_schedules import single_crashes
from k8slite.lab.search.results import Part, SearchResult, finding_name, finding_words
from k8slite.lab.search.schedule import WORDS_FAULTS_MAX, Schedule
from k8slite.lab.search.shrinker import CONFIRMATIONS, Failure, Purpose, Shrinker
from k8slite.lab.search.subject import (
    Subject,
    limits_of,
    unlearnt,
)
from k8slite.lab.search.trials import Trial, trial_of
from k8slite.lab.search.workers import Workers, tell_activity
from k8slite.lab.worlds.processes.series import Series

NO_FAULTS: Final = Schedule(3.0)
TROUBLES_MAX: Final = 3
"""How many trials in a row may fail to run before that ends the search."""
STATES_MAX: Final = 20_000
ACTIVITIES: Final = {
    "setup": "waiting for the setup",
    "steps": "under load",
    "recovery": "waiting for the recovery",
}


class Progress:
    """Receives the progress of a search. This base class shows nothing."""

    def say(self, text: str) -> None:
        """Something has happened."""

    def waiting(self, runs: Sequence[str]) -> None:
        """These runs go on. It is called about twice a second."""


@attrs.define
class _Shrinking:
    """Starts the runs that a shrinker asks for. They have the number of the trial that failed."""

    shrinker: Shrinker
    _workers: Workers
    _first: Trial
    _purposes: dict[tuple[Schedule, float], Purpose] = attrs.Factory(dict)

    def owns(self, trial: Trial) -> bool:
        return trial.number == self._first.number

    @property
    def only_waits(self) -> bool:
        """Whether all that is left is the run with the whole recoveryTimeout."""
        own = (each.schedule for each in self._workers.pending if self.owns(each))
        return {self._purposes[each, each.short_wait] for each in own} == {Purpose.FULL_WAIT}

    def start_runs(self, failure: Failure | None) -> bool:
        """Give free workers the runs that a failure needs. Returns whether more is to come."""
        workers = self._workers
        while True:
            pending = [each.schedule for each in workers.pending if self.owns(each)]
            chosen = failure and self.shrinker.choose(failure, pending, workers.width)
            if not chosen or len(workers.pending) >= workers.width:
                return bool(chosen or pending)
            purpose, schedule = chosen
            self._purposes[schedule, schedule.short_wait] = purpose
            workers.start(
                Trial.planned(self._first.number, self._first.seed, schedule), frozenset()
            )

    def label(self, trial: Trial) -> str:
        if not self.owns(trial):
            return _name_of(trial)
        if not trial.schedule.faults:
            return "  the load without faults"
        purpose = self._purposes[trial.schedule, trial.schedule.short_wait]
        return f"  {purpose.value} with {several(len(trial.schedule.faults), 'fault')}"


@attrs.define(kw_only=True)
class Search:
    """A search that was checked against its world, and is ready to run. Made by `plan_search`."""

    experiment: Experiment
    subject: Subject
    base: str
    """The whole path of the user's scenario, or the name of a shipped one."""
    has_cut_expect: bool
    jobs: tuple[int, int]
    """How many trials run at once, at least and at most."""
    directory: Path
    part: Part
    keep_going: bool = False
    _progress: Progress = attrs.field(factory=Progress, init=False)
    _experience: Experience = attrs.field(factory=Experience, init=False)
    _states: set[int] = attrs.field(factory=set, init=False)
    _journal: bytes = attrs.field(default=b"", init=False)
    """The journal of the latest run, unless that has passed."""
    _postponed: list[tuple[Trial, bytes]] = attrs.field(factory=list, init=False)
    """The trials that have failed while another was shrunk, with their journals."""

    @property
    def result(self) -> SearchResult:
        return SearchResult((self.part,), (str(self.directory),), is_one_shard=True)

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
            workers.closing(),
        ):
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

    def _make_workers(self) -> Workers:
        (least, most), is_simulated = self.jobs, self.part.is_simulated
        if is_simulated:
            from k8slite.lab.worlds.simulation.world import warm_up

            warm_up()
        workers = Workers(self._perform, least, most, self.subject.needs_disks, is_simulated)
        workers.width = max(least, min(most, 2))
        return workers

    # Searching

    def _search(self, workers: Workers, start_trials: Callable[[], bool]) -> bool:
        """Run trials until one shows a new failure. Returns False if the search is over."""
        while not self.part.problem and (self.keep_going or not self.part.failure):
            if self._postponed:
                trial, self._journal = self._postponed.pop(0)
            elif start_trials():
                trial = self._wait(workers, _name_of, start_trials)
            else:
                break
            self._add(trial)
            if trial.result is Result.FAIL and not is_known(trial, self.part.findings):
                self._keep((*self.part.findings, Failure(trial, trial)))
                self._write_run()
                return True
        return False

    def _start_trials(self, workers: Workers, seconds: float, most: float) -> bool:
        """Give each free worker a trial. Returns whether any is running."""
        while len(pending := workers.pending) < workers.width:
            if (planned := self._next(pending, seconds, most)) is None:
                break
            workers.start(planned, frozenset(self._states))
        return bool(workers.pending)

    def _next(self, pending: Sequence[Trial], seconds: float, most: float) -> Trial | None:
        """The trial to run beside the pending ones, or None if no other may begin."""
        part, (shard, shards) = self.part, self.part.shard
        taken = {e.number for e in (*part.trials, *pending, *(e for e, _ in self._postponed))}
        if taken and sum(number > 0 for number in taken) >= most:
            return None
        if part.trials and self.result.seconds >= seconds:
            return None
        if any(not each.best.schedule.faults for each in part.findings):
            return None  # every trial would show that failure again
        # The system must first show that it works without any fault.
        is_proven = any(each.pods or each.result is Result.PASS for each in part.trials)
        if not (is_proven or pending):
            return _planned(0, random.Random(f"search {part.seed} 0"), NO_FAULTS)
        number = next(n for n in itertools.count(shard, shards) if n not in taken)
        rng, others = random.Random(f"search {part.seed} {number}"), [e.schedule for e in pending]
        planner = Planner(
            self.subject.space,
            self._experience,
            part.trials,
            others,
            part.findings,
            part.shard,
            part.repeated,
        )
        if schedule := planner.next(rng) if is_proven else planner.first_look(rng):
            if schedule.faults[0].kind == TRACE:
                number = min(taken) - 1
            return _planned(number, rng, schedule)
        if not (pending or self.result.covered()):
            self._save(attrs.evolve(part, problem="no fault can hit it; see what is left out"))
        return None

    def _add(self, trial: Trial) -> None:
        """Learn from a trial of the search, and keep what the user needs to examine it."""
        before = PointMap.of(self.part.trials) if trial.traced else PointMap()
        self._learn(trial)
        done = (*self.part.trials, trial)
        self._save(attrs.evolve(self.part, trials=done, problem=_problem(done)))
        for group in dict.fromkeys(each.group for each in trial.traced):
            count = len(PointMap.of(done).points(group))
            if count > len(before.points(group)):
                self._progress.say(
                    f"{group} has {several(count, 'point')} at which it changes its files"
                )
        name = f"survey-{-trial.number}" if trial.number < 0 else str(trial.number)
        base = self._base_from(self.directory / TRIALS)
        notes = [f"{_name_of(trial).capitalize()} of a search: {trial.result.value}.", trial.reason]
        text = trial_file(self.experiment.scenario, base, trial, name, notes, self.has_cut_expect)
        report_files(self.directory / TRIALS).write(f"{name}.yaml", text)
        if self._journal and trial.result is not Result.FAIL:
            keep_journal(self.directory, name, self._journal)

    def _learn(self, trial: Trial) -> None:
        if Sort.of(trial.schedule) is Sort.TIMES:
            self._experience.learn(trial)
        else:
            self._experience.learn_times(trial)
        self._states.update(trial.states[: max(0, STATES_MAX - len(self._states))])

    # Shrinking

    def _shrink(self, workers: Workers, seconds: float, start_trials: Callable[[], bool]) -> None:
        """Shrink the latest finding. It is dropped if it turns out to be an earlier one."""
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
                self._add(trial)
            else:
                self._postponed.append((trial, self._journal))
        if is_distinct(failure, earlier):
            before, after = (len(e.schedule.faults) for e in (failure.first, failure.proven().best))
            self._progress.say(f"shrinking: {several(before, 'fault')} -> {after}")
            return
        self._progress.say("nothing tells this failure from one that was found before")
        clear(self.directory, finding_name(len(earlier)))
        causes = failure.best.schedule.faults if is_known(failure.best, earlier) else ()
        repeated = (*self.part.repeated, *causes)
        self._save(attrs.evolve(self.part, further=tuple(earlier[1:]), repeated=repeated))

    def _make_shrinker(self, seconds: float) -> Shrinker:
        groups = {group.name: group for group in self.subject.space.groups}
        points, experience = PointMap.of(self.part.trials), self._experience
        sized = (attrs.evolve(g, size=experience.sizes.get(g.name, 1)) for g in groups.values())
        crashes = (single_crashes(group, points, experience.settle_seconds) for group in sized)
        return Shrinker(
            seconds,
            elects=lambda name: groups[name].has_leader,
            confirmations=1 if self.part.is_simulated else CONFIRMATIONS,
            short_wait=0.0 if self.part.is_simulated else self._experience.short_wait,
            may_kill=all("kill" in group.kinds for group in groups.values()),
            at_points=[each for some in crashes for each in some],
            places=points.places,
        )

    # Running

    def _wait(
        self, workers: Workers, label: Callable[[Trial], str], start_more: Callable[[], object]
    ) -> Trial:
        """The next run that ends. Raises Invalid for a mistake in the scenario."""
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

        trial, self._journal = workers.wait(tick)
        verb = {"pass": "passes", "fail": "fails"}.get(trial.result, "shows nothing")
        if trial.is_suspect:
            verb = f"does not recover within {trial.schedule.short_wait:.0f}s"
        line = f"{label(trial)} {verb}: {trial.reason or self._words_of(trial)}"
        self._progress.say(line.removesuffix(": "))
        return trial

    def _words_of(self, trial: Trial) -> str:
        faults = trial.schedule.faults
        if occasions := dict.fromkeys(str(each.occasion) for each in trial.traced):
            return f"learning the points of {', '.join(occasions)}"
        if len(faults) <= WORDS_FAULTS_MAX and sum(bool(each.point) for each in faults) < 2:
            return trial.schedule.words(self._experience.sizes.items(), trial.seen)
        faults = faults[: len(trial.seen) or None]
        kinds = ", ".join(dict.fromkeys(each.task or each.kind for each in faults))
        where = " at points" if faults[0].point else ""
        return f"{several(len(faults), 'fault')}{where} ({kinds})"

    def _perform(
        self, series: Series, planned: Trial, known: frozenset[int]
    ) -> tuple[Trial, bytes]:
        """In a worker: the trial, and its journal unless it has passed."""
        if not series.cluster_for(self.experiment.scenario):
            self.experiment = self.experiment.with_seed(planned.seed)  # a new cluster, a new name
        scenario = attrs.evolve(self.experiment.scenario, steps=planned.schedule.steps(named=True))
        is_short = 0 < planned.schedule.short_wait < scenario.recovery_timeout
        if is_short:
            scenario = attrs.evolve(
                scenario, recovery_timeout=planned.schedule.short_wait, is_hurried=True
            )
        experiment = attrs.evolve(self.experiment, scenario=scenario, seed=planned.seed)
        journal = io.BytesIO()

        def keep(record: Record) -> None:
            # Notes on the start of the cluster come before the journal's first record.
            if journal.tell() or isinstance(record, Run):
                journal.write(encode(record))
            if activity := _activity_of(record):
                tell_activity(activity)

        outcome = experiment.run(None, [keep], series)
        if outcome.is_interrupted:
            raise KeyboardInterrupt
        trial = trial_of(planned, outcome.journal, outcome.verdict, known)
        if is_short and any(kind.is_about_recovery for kind in trial.kinds):
            trial = attrs.evolve(trial, result=Result.INCONCLUSIVE)
        return trial, b"" if trial.result is Result.PASS else journal.getvalue()

    # Saving

    def _keep(self, findings: Sequence[Failure]) -> None:
        """Save these findings, and write the scenario of the last one."""
        sentence = finding_words(self.subject.name, findings[-1], self.part.is_simulated)
        scenario, base = self.experiment.scenario, self._base_from(self.directory)
        text = failure_file(scenario, base, findings[-1], sentence, self.has_cut_expect)
        report_files(self.directory).write(f"{finding_name(len(findings) - 1)}.yaml", text)
        further = tuple(findings[1:])
        self._save(attrs.evolve(self.part, failure=findings[0], further=further, file=FILE))

    def _base_from(self, directory: Path) -> str | list[str]:
        """The value of `extends` for a file in a directory, also if it is moved to its scenario."""
        path = Path(self.base)
        if not path.is_absolute():
            return self.base
        relative = os.path.relpath(path.parent.resolve() / path.name, directory.resolve())
        return (
            relative if relative == path.name or path.match("failure*") else [path.name, relative]
        )

    def _write_run(self) -> None:
        """Make the latest run the report of the last finding."""
        name = finding_name(len(self.part.findings) - 1)
        header, _, rest = self._journal.partition(b"\n")  # it has the command that repeats the run
        text = header.replace(FILE.encode(), f"{name}.yaml".encode(), 1) + b"\n" + rest
        journal, place = read_journal(io.BytesIO(text)), self.directory / name
        report_files(place).write(JOURNAL, text)
        write_results(journal, judge(journal, self.experiment.scenario.extensions), place)

    def _save(self, part: Part) -> None:
        experience = self._experience
        learnt = [*limits_of(self.subject.space, experience.sizes), *unlearnt(part.trials)]
        learnt += [f"{kind} on {of}: {why}" for (kind, of), why in experience.futile().items()]
        self.part = attrs.evolve(part, left_out=(*dict.fromkeys(learnt), *self.subject.left_out))
        save_part(self.part, self.directory)


def _planned(number: int, rng: random.Random, schedule: Schedule) -> Trial:
    return Trial.planned(number, rng.randrange(10**6), schedule)


def _name_of(trial: Trial) -> str:
    if trial.number < 0:
        return f"survey {-trial.number}"
    return f"trial {trial.number}" if trial.number else "the run without faults"


def _activity_of(record: Record) -> str:
    """What a run waits for from this record on; "" if that is as before."""
    match record:
        case Phase():
            return ACTIVITIES[record.name]
        case FaultArmed():
            return f"armed: {record.text}"
        case FaultStarted() | Note():
            return record.text
        case LoadEnded():
            return "reading the final state"
    return ""


def _problem(trials: Sequence[Trial]) -> str:
    """Why further trials would be in vain, or ""."""
    last = trials[-1]
    if last.result is Result.FAIL:
        return ""
    if last.task_error:
        return f"a task of maintenance fails without any fault: {last.task_error}"
    if last.is_unfit and not last.schedule.faults:
        return f"it does not work even without faults: {last.reason}"
    troubles = [e for e in trials[-TROUBLES_MAX:] if e.is_unfit or e.result is Result.ERROR]
    if len(troubles) == TROUBLES_MAX:
        return f"{TROUBLES_MAX} trials in a row could not be run: {last.reason}"
    return ""
