"""The loop of a search: runs trial after trial, shrinks the first failure, and saves each step."""

from __future__ import annotations

import hashlib
import io
import itertools
import json
import math
import random
import secrets
import shlex
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Final

import attrs

from k8slite.grammar.documents import BadFile
from k8slite.grammar.fields import Invalid, unknown
from k8slite.lab.base.table import extended
from k8slite.lab.checkers import judge
from k8slite.lab.experiments.experiment import Experiment, directory_names, plan
from k8slite.lab.experiments.progress import several
from k8slite.lab.journal import Record, Run, read_journal
from k8slite.lab.journal.codec import encode
from k8slite.lab.journal.verdict import Result
from k8slite.lab.report.directory import JOURNAL, check_report, report_files
from k8slite.lab.report.results import write_results
from k8slite.lab.scenario.files import find_file, read_scenarios, shipped
from k8slite.lab.scenario.format import mapping_of
from k8slite.lab.scenario.parameters import text_of
from k8slite.lab.scenario.passwords import passwords_of
from k8slite.lab.scenario.values import Scenario
from k8slite.lab.search.directory import STATE, read_part, save_part, write_reports
from k8slite.lab.search.failure_file import failure_file, secret_parameters
from k8slite.lab.search.generator import FAIR, KINDS, Experience, generate
from k8slite.lab.search.results import Part, SearchResult, finding_words
from k8slite.lab.search.schedule import WORDS_FAULTS_MAX, Schedule
from k8slite.lab.search.shrinker import Failure, Shrinker
from k8slite.lab.search.subject import (
    Subject,
    holds_under_any_faults,
    jobs_of,
    limits_of,
    subject_of,
)
from k8slite.lab.search.trials import Trial, trial_of
from k8slite.lab.search.workers import Workers
from k8slite.lab.worlds.processes.series import Series

__all__ = ["Progress", "Search", "identity_of", "plan_search", "search_scenario"]

FILE: Final = "failure.yaml"
RUN: Final = "failure"
"""The directory with the report of the failing run."""
NO_FAULTS: Final = Schedule(3.0)
TROUBLES_MAX: Final = 3
"""How many trials in a row may fail to run before that ends the search."""
STATES_MAX: Final = 20_000


class Progress:
    """Receives the progress of a search. This base class shows nothing."""

    def say(self, text: str) -> None:
        """Something has happened."""

    def waiting(self, runs: Sequence[str]) -> None:
        """These runs go on. It is called about twice a second."""


def identity_of(scenario: Scenario, *flags: object) -> str:
    """A digest of what is searched. It is the same in any directory, and reveals no password."""
    document = mapping_of(attrs.evolve(scenario, plugins=(), seed=None))
    text = json.dumps(
        [passwords_of(scenario).hide_document(document), flags], sort_keys=True, default=str
    )
    return hashlib.sha256(text.encode()).hexdigest()[:16]


@attrs.define(kw_only=True)
class Search:
    """A search that was checked against its world, and is ready to run. Made by `plan_search`."""

    experiment: Experiment
    subject: Subject
    base: str
    """How `failure.yaml` names the user's scenario."""
    has_cut_expect: bool
    jobs: tuple[int, int]
    """How many trials run at once, at least and at most."""
    directory: Path
    part: Part
    _progress: Progress = attrs.field(factory=Progress, init=False)
    _experience: Experience = attrs.field(factory=Experience, init=False)
    _states: set[int] = attrs.field(factory=set, init=False)
    _journal: bytes = attrs.field(default=b"", init=False)
    """The journal of the latest run, if that has failed."""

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
        if not self.part.trials:
            report_files(self.directory).remove(FILE, "report.html", "junit.xml")
            if (self.directory / RUN).is_dir():
                report_files(self.directory / RUN).remove("*")
        for trial in self.part.trials:
            self._learn(trial)
        if self.part.is_simulated:
            from k8slite.lab.worlds.simulation.world import warm_up

            warm_up()
        least, most = self.jobs
        workers = Workers(
            self._perform, least, most, self.subject.needs_disks, self.part.is_simulated
        )
        with workers.closing():
            try:
                self._search(workers, seconds, trials)
                workers.cancel()
                self._shrink(workers, shrink_seconds)
            except KeyboardInterrupt:
                if self.part.failure is None:
                    self._save()
                    write_reports(self.result, self.directory)
                    raise
            self._save(is_finished=True)
            write_reports(self.result, self.directory)
        return self.result

    def _search(self, workers: Workers, seconds: float, most: float) -> None:
        def label(trial: Trial) -> str:
            return f"trial {trial.number}" if trial.number else "the run without faults"

        while not (self.part.failure or self.part.problem):
            while len(pending := workers.pending) < workers.width:
                if (planned := self._next(pending, seconds, most)) is None:
                    break
                workers.start(planned, frozenset(self._states))
            if not workers.pending:
                return
            trial = self._wait(workers, label)
            self._learn(trial)
            done = (*self.part.trials, trial)
            self._save(trials=done, problem=_problem(done))
            if trial.result is Result.FAIL:
                self._keep(Failure(trial, trial))

    def _next(self, pending: Sequence[Trial], seconds: float, most: float) -> Trial | None:
        """The trial to run beside the pending ones, or None if no other may begin."""
        done, (shard, shards) = self.part.trials, self.part.shard
        count = self._experience.trials + len(pending)
        if done and (self.result.seconds >= seconds or count >= most):
            return None
        # The system must first show that it works without any fault.
        is_proven = any(each.pods or each.result is Result.PASS for each in done)
        if pending and not is_proven:
            return None
        taken = {each.number for each in (*done, *pending)}
        number = next(n for n in itertools.count(shard, shards) if n not in taken) * is_proven
        rng, schedule = random.Random(f"search {self.part.seed} {number}"), NO_FAULTS
        if number:
            others = [each.schedule for each in pending]
            schedule = generate(self.subject.space, self._experience, rng, others)
            if not schedule.faults:
                self._save(problem="" if pending else "no fault can hit it; see what is left out")
                return None
        seed = rng.randrange(10**6)
        return Trial(number=number, seed=seed, schedule=schedule, result=Result.ERROR)

    def _shrink(self, workers: Workers, seconds: float) -> None:
        if self.part.failure is None:
            return
        failure: Failure = self.part.failure
        elects = {group.name: group.has_leader for group in self.subject.space.groups}
        shrinker = Shrinker(seconds, elects.__getitem__)
        if self.part.is_simulated:
            shrinker = attrs.evolve(shrinker, confirmations=1)
        first = failure.first
        planned = Trial(
            number=first.number, seed=first.seed, schedule=NO_FAULTS, result=Result.ERROR
        )

        def label(trial: Trial) -> str:
            is_best = trial.schedule == failure.best.schedule
            count = several(len(trial.schedule.faults), "fault")
            return f"  {'again' if is_best else 'a try'} with {count}"

        while True:
            while len(pending := [each.schedule for each in workers.pending]) < workers.width:
                if (schedule := shrinker.next(failure, pending, workers.width)) is None:
                    break
                workers.start(attrs.evolve(planned, schedule=schedule), frozenset())
            if not workers.pending:
                break
            failure = self._keep(shrinker.after(failure, self._wait(workers, label)))
        before, after = (len(each.schedule.faults) for each in (first, failure.best))
        self._progress.say(f"shrinking: {several(before, 'fault')} -> {after}")

    def _learn(self, trial: Trial) -> None:
        self._experience.learn(trial)
        self._states.update(trial.states[: max(0, STATES_MAX - len(self._states))])

    def _wait(self, workers: Workers, label: Callable[[Trial], str]) -> Trial:
        """The next run that ends. Raises Invalid for a mistake in the scenario."""

        def words(trial: Trial) -> str:
            if len(faults := trial.schedule.faults) <= WORDS_FAULTS_MAX:
                return trial.schedule.words(self._experience.sizes.items())
            return f"{len(faults)} faults ({', '.join(dict.fromkeys(f.kind for f in faults))})"

        running = [f"{label(e).strip()}: {words(e)}".removesuffix(": ") for e in workers.pending]
        trial, self._journal = workers.wait(lambda: self._progress.waiting(running))
        verb = {"pass": "passes", "fail": "fails"}.get(trial.result, "shows nothing")
        line = f"{label(trial)} {verb}: {trial.reason or words(trial)}"
        self._progress.say(line.removesuffix(": "))
        return trial

    def _perform(
        self, series: Series, planned: Trial, known: frozenset[int]
    ) -> tuple[Trial, bytes]:
        """In a worker: the trial, and its journal if it has failed."""
        if not series.cluster_for(self.experiment.scenario):
            self.experiment = self.experiment.with_seed(planned.seed)  # a new cluster, a new name
        scenario = attrs.evolve(self.experiment.scenario, steps=planned.schedule.steps())
        experiment = attrs.evolve(self.experiment, scenario=scenario, seed=planned.seed)
        journal = io.BytesIO()

        def keep(record: Record) -> None:
            # Notes on the start of the cluster come before the journal's first record.
            if journal.tell() or isinstance(record, Run):
                journal.write(encode(record))

        outcome = experiment.run(None, [keep], series)
        if outcome.is_interrupted:
            raise KeyboardInterrupt
        trial = trial_of(planned, outcome.journal, outcome.verdict, known)
        return trial, journal.getvalue() if trial.result is Result.FAIL else b""

    def _keep(self, failure: Failure) -> Failure:
        """Save a failure with its scenario, and with its report if the latest run is the best."""
        scenario, before = self.experiment.scenario, self.part.failure
        if before is None or before.best.schedule != failure.best.schedule:
            self._write_run()
        else:
            failure = attrs.evolve(failure, best=before.best)  # the run whose report is there
        sentence = finding_words(self.subject.name, failure, self.part.is_simulated)
        text = failure_file(scenario, self.base, failure, sentence, self.has_cut_expect)
        report_files(self.directory).write(FILE, text)
        self._save(failure=failure, file=FILE)
        return failure

    def _write_run(self) -> None:
        journal, place = read_journal(io.BytesIO(self._journal)), self.directory / RUN
        report_files(place).write(JOURNAL, self._journal)
        write_results(journal, judge(journal, self.experiment.scenario.extensions), place)

    def _save(self, **changes: object) -> None:
        experience = self._experience
        learnt = [*limits_of(self.subject.space, experience.sizes)]
        learnt += [f"{kind} on {of}: {why}" for (kind, of), why in experience.futile().items()]
        left_out = (*learnt, *self.subject.left_out)
        self.part = attrs.evolve(self.part, left_out=left_out, **changes)  # type: ignore[arg-type]
        save_part(self.part, self.directory)


def _problem(trials: Sequence[Trial]) -> str:
    """Why further trials would be in vain, or ""."""
    last = trials[-1]
    if last.result is Result.FAIL:
        return ""
    if last.is_unfit and not last.schedule.faults:
        return f"it does not work even without faults: {last.reason}"
    troubles = [e for e in trials[-TROUBLES_MAX:] if e.is_unfit or e.result is Result.ERROR]
    if len(troubles) == TROUBLES_MAX:
        return f"{TROUBLES_MAX} trials in a row could not be run: {last.reason}"
    return ""


def plan_search(
    file: str | Path,
    *,
    seed: int | None = None,
    report: str | Path | None = None,
    faults: Sequence[str] = ("fair",),
    spare_majority: bool = True,
    shard: tuple[int, int] = (1, 1),
    jobs: int | None = None,
    simulate: bool = False,
    name: str | None = None,
    parameters: Mapping[str, object] | None = None,
) -> Search:
    """Check a search without starting anything. It continues one that was interrupted.

    Raises BadFile, Invalid, NoSuchCluster and OSError.
    """
    for word in faults:
        if word not in ("fair", *KINDS):
            raise Invalid(unknown("fault", word, ["fair", *KINDS]))
    if not 1 <= shard[0] <= shard[1]:
        raise Invalid(f"there is no shard {shard[0]} of {shard[1]}: they count from 1")
    if jobs is not None and (jobs < 1 or (name and jobs > 1)):
        raise Invalid(f"--jobs must be {'1 with --name' if name else 'at least 1'}, not {jobs}")
    kinds = [kind for kind in KINDS if kind in faults or ("fair" in faults and kind in FAIR)]
    settings = {key: text_of(value) for key, value in (parameters or {}).items()}
    (written, document), *others = read_scenarios(file, settings=settings)
    if others:
        raise BadFile(f"{file}: the file has {len(others) + 1} scenarios, and a search needs one")
    expect = tuple(filter(holds_under_any_faults, written.expect))
    scenario = attrs.evolve(written, steps=(), expect=expect)
    with document.located(), extended(scenario.extensions):
        experiment = plan(scenario, name=name, simulate=simulate, seed=0)
        subject = subject_of(experiment, kinds, spare_majority)
    if not any(group.kinds for group in subject.space.groups):
        raise Invalid(f"none of these faults is possible here. {subject.left_out[0]}")
    notes = ["the scenario's steps: the search makes its own"] * bool(written.steps)
    if cut := [each.name or each.kind for each in written.expect if each not in expect]:
        notes.append(f"{', '.join(cut)} of `expect`: limits and windows hold only for known faults")
    directory = Path(report or f"{directory_names([scenario.name])[0]}-search")
    if seed is None:
        seed = scenario.seed
    flags = ["--simulate"] if simulate else ["--name", name] if name else []
    flags += [word for each in secret_parameters(scenario) for word in ("--set", f"{each}=...")]
    part = Part(
        name=scenario.name,
        identity=identity_of(scenario, kinds, spare_majority, simulate),
        # Shards are disjoint only if they agree on the seed.
        seed=(0 if shard[1] > 1 else secrets.randbelow(10**6)) if seed is None else seed,
        shard=shard,
        is_simulated=simulate,
        subject=subject.name,
        flags=shlex.join(flags),
    )
    path = find_file(file)
    command = f"{shlex.join(['k8slite', 'chaos', 'run', str(directory / FILE)])} {part.flags}"
    return Search(
        experiment=attrs.evolve(experiment, command=command.strip()),
        subject=subject._replace(left_out=(*subject.left_out, *notes)),
        base=path.stem if shipped().get(path.stem) == path else str(path.absolute()),
        has_cut_expect=bool(cut),
        jobs=(jobs, jobs) if jobs else (1, jobs_of(experiment)),
        directory=directory,
        part=_continued(part, directory, seed is None, [load.name for load in scenario.loads]),
    )


def _continued(part: Part, directory: Path, any_seed: bool, loads: Sequence[str]) -> Part:
    """The interrupted search in the directory, or else `part`. Raises BadFile and OSError."""
    directory.mkdir(parents=True, exist_ok=True)
    report_files(directory).check(STATE, FILE, "report.html", "junit.xml")
    check_report(directory / RUN, loads)
    if not (directory / STATE).exists() or (earlier := read_part(directory)).is_finished:
        return part
    is_same = (earlier.identity, earlier.shard) == (part.identity, part.shard)
    if not (is_same and (any_seed or earlier.seed == part.seed)):
        raise BadFile(
            f"{directory} has an interrupted search with another scenario, seed or flags: "
            f"continue it with its command, delete {directory / STATE}, or choose another directory"
        )
    return earlier


def search_scenario(
    scenario: str | Path,
    *,
    seconds: float = 600.0,
    trials: int | None = None,
    shrink_seconds: float = 300.0,
    seed: int | None = None,
    report: str | Path | None = None,
    faults: Sequence[str] = ("fair",),
    spare_majority: bool = True,
    shard: tuple[int, int] = (1, 1),
    jobs: int | None = None,
    simulate: bool = False,
    name: str | None = None,
    parameters: Mapping[str, object] | None = None,
) -> SearchResult:
    """Search for a failure as `k8slite chaos search` does, whose flags are the arguments.

    `scenario` is a file, or the name of a shipped one. `seconds` is `--for`. A mistake raises
    BadFile or Invalid. The result is true if nothing was found:

        assert search_scenario("app.yaml", seconds=300, report="out")
    """
    search = plan_search(
        scenario,
        seed=seed,
        report=report,
        faults=faults,
        spare_majority=spare_majority,
        shard=shard,
        jobs=jobs,
        simulate=simulate,
        name=name,
        parameters=parameters,
    )
    return search.run(seconds, shrink_seconds, trials or math.inf, Progress())
