"""Implements `k8slite chaos run`: validates the files, runs each, and prints the verdicts."""

from __future__ import annotations

import contextlib
import io
import itertools
import json
import math
import re
import shlex
import sys
import tempfile
from collections.abc import Callable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, Final, NamedTuple

import attrs

from k8slite.cluster.state.layout import NoSuchCluster
from k8slite.grammar.documents import BadFile, Document
from k8slite.lab.experiments.capacity import Admission
from k8slite.lab.experiments.comparison.results import label_of
from k8slite.lab.experiments.comparison.run import Comparison, Variant
from k8slite.lab.experiments.events import Event
from k8slite.lab.experiments.experiment import (
    Experiment,
    Outcome,
    directory_names,
    plan,
    problem_of,
)
from k8slite.lab.experiments.pool import Pool, WorkerFailed
from k8slite.lab.experiments.progress import (
    close_with_progress,
    run_with_progress,
    several,
    show_event,
)
from k8slite.lab.journal.secrets.hiding import Passwords
from k8slite.lab.journal.secrets.passwords import HIDDEN
from k8slite.lab.journal.verdict import Result, Verdict, overall
from k8slite.lab.report.directory import check_report
from k8slite.lab.report.results import show_verdict
from k8slite.lab.report.results.summary import printable
from k8slite.lab.scenario.files import read_scenarios
from k8slite.lab.scenario.passwords import passwords_of, shown_parameters
from k8slite.lab.scenario.steps import Run
from k8slite.lab.scenario.values import Scenario
from k8slite.lab.worlds.processes.series import Series
from raftkv.base.own_files import ForeignFile

COMBINATIONS_MAX: Final = 1000
RUNS_MAX: Final = 10_000
QUOTED_LINE: Final = re.compile(r"(?m)^ *\d+ \| .*")


class UsageProblem(Exception):
    """Raised for an invalid file or flag. The message is shown to the user."""


@attrs.frozen
class _Job:
    file: str
    variants: Sequence[Variant]
    """The scenario with each combination of the varied values; only one without --vary."""
    report: Path | None

    @property
    def experiment(self) -> Experiment:
        return self.variants[0].experiment

    @property
    def document(self) -> Document:
        return self.variants[0].document


class _Report(NamedTuple):
    result: Result
    output: str


@contextlib.contextmanager
def as_usage_problem(passwords: Passwords, remark: str = "") -> Iterator[None]:
    try:
        yield
    except (BadFile, NoSuchCluster) as error:
        # The message quotes a line of the file, which may not have been read any further.
        for quoted in QUOTED_LINE.findall(str(error)):
            passwords.learn(quoted)
        message = QUOTED_LINE.sub(lambda line: passwords.hide(line[0]), f"{error}{remark}")
        raise UsageProblem(passwords.hide_in_message(message)) from None


@attrs.frozen(kw_only=True)
class Batch:
    """Runs the scenario files of one `k8slite chaos run`. Its fields are the command's flags."""

    report: Path | None = None
    name: str | None = None
    simulate: bool = False
    seed: int | None = None
    seeds: range | None = None
    keep: bool = False
    as_json: bool = False
    settings: Mapping[str, str] = attrs.field(factory=dict)
    vary: Mapping[str, Sequence[str]] = attrs.field(factory=dict)
    repeat: int | None = None
    jobs: int | None = None
    images: Mapping[str, str] = attrs.field(factory=dict)
    """Each value of `--load-image`, with the command that loads that image."""

    def check(self, files: Sequence[str]) -> int:
        """Validate the scenario files without running them. Raises UsageProblem."""
        jobs = self._plan(files)
        if self.as_json:
            for job in jobs:
                fields = {"file": job.document.file, "name": job.experiment.scenario.name}
                print(json.dumps({**fields, "valid": True, "configurations": len(job.variants)}))
            return 0
        for job in jobs:
            each = f" in {several(len(job.variants), 'configuration')}" if self.vary else ""
            name = job.experiment.scenario.name
            print(printable(f"{job.document.file}: scenario {name} is valid{each}"))
        return 0

    def run(self, files: Sequence[str]) -> int:
        """Run all scenarios, and return the exit code of the worst result.

        Raises UsageProblem, before the first one starts if the mistake can be seen then.
        """
        jobs = self._plan(files)
        for job in jobs:
            _make_directory(job.report, job.experiment)
        results: dict[int, Result] = {}
        try:
            for index, result in self._run_all(jobs):
                results[index] = result
        except KeyboardInterrupt:
            return overall(results.values(), is_interrupted=True).exit_code
        if len(jobs) > 1 and not self.as_json:
            for index, job in enumerate(jobs):
                print(f"{results[index].upper():14}{printable(job.experiment.scenario.name)}")
        return overall(results.values()).exit_code

    def _run_all(self, jobs: Sequence[_Job]) -> Iterator[tuple[int, Result]]:
        """Run the scenarios, and yield the index and the result of each as it ends."""
        # A sweep or a comparison needs the parallelism for its own runs.
        limit = 1 if self.seeds or self._compares else min(self.jobs or 1, len(jobs))

        def perform(index: int, series: Series) -> _Report | UsageProblem:
            """Hold back a worker's standard output, so that verdicts do not interleave."""
            held = io.StringIO()
            try:
                with contextlib.redirect_stdout(held if limit > 1 else sys.stdout):
                    return _Report(self._run_guarded(jobs[index]), held.getvalue())
            except UsageProblem as problem:
                return problem

        def on_event(index: int, event: Event) -> None:
            show_event(event, jobs[index].experiment.scenario.name)

        pool = Pool(perform, self.simulate, on_event=on_event, prefers_terminal=True)
        # A run in this process handles signals itself.
        with pool if limit > 1 else contextlib.closing(pool):
            for index, report in pool.run(range(len(jobs)), Admission(limit)):
                if isinstance(report, UsageProblem):
                    raise report
                if isinstance(report, WorkerFailed):
                    yield index, self._show_error(jobs[index], str(report))
                else:
                    print(report.output, end="", flush=True)
                    yield index, report.result

    def _plan(self, files: Sequence[str]) -> list[_Job]:
        count = math.prod(map(len, self.vary.values()))
        runs = count * (self.seeds.stop - self.seeds.start if self.seeds else self.repeat or 1)
        if self._compares and (count > COMBINATIONS_MAX or runs > RUNS_MAX):
            limits = f"at most {COMBINATIONS_MAX:,} and {RUNS_MAX:,} can be compared"
            raise UsageProblem(f"{count:,} configurations and {runs:,} runs are too many: {limits}")
        products = itertools.product(*self.vary.values())
        combinations = [dict(zip(self.vary, values, strict=True)) for values in products]
        planned = [
            (file, variants)
            for file in files
            for variants in zip(*(self._variants(file, each) for each in combinations), strict=True)
        ]
        for file, variants in planned:
            if len({each.experiment.scenario.seed for each in variants}) > 1:
                raise UsageProblem(f"{file}: --vary must not change the seed: use --repeat")
        names = directory_names([variants[0].experiment.scenario.name for _, variants in planned])
        return [
            _Job(*pair, self.report / name if self.report and len(planned) > 1 else self.report)
            for pair, name in zip(planned, names, strict=True)
        ]

    def _variants(self, file: str, varied: Mapping[str, str]) -> list[Variant]:
        """Build a variant of each scenario in a file, using the parameter values in `varied`."""
        flags: dict[str, Any] = {"name": self.name, "seed": self.seed, "keep": self.keep}
        variants = []
        settings = {**self.settings, **varied}
        remark = f"\nThis is with {label_of(varied)}." if varied else ""
        with as_usage_problem(Passwords(settings), remark):
            scenarios = read_scenarios(file, settings=settings)
        loads = tuple(map(Run, self.images.values()))
        for written, document in scenarios:
            scenario = attrs.evolve(written, image_loads=loads)
            with as_usage_problem(passwords_of(scenario), remark), document.located():
                experiment = plan(scenario, file, simulate=self.simulate, **flags)
            command = " ".join([experiment.command, *map(shlex.quote, self._image_flags)])
            experiment = attrs.evolve(experiment, command=command)
            variants.append(Variant(self._labels(varied, scenario), experiment, document))
        return variants

    @property
    def _image_flags(self) -> list[str]:
        return [word for image in self.images for word in ("--load-image", image)]

    def _labels(self, varied: Mapping[str, str], scenario: Scenario) -> dict[str, str]:
        """Format the varied values for display, replacing passwords with numbered placeholders."""
        shown = dict(shown_parameters(scenario)) if varied else {}
        return {
            name: shown[name].replace(HIDDEN, f"[hidden {self.vary[name].index(value) + 1}]")
            for name, value in varied.items()
        }

    @property
    def _compares(self) -> bool:
        return bool(self.vary or self.repeat)

    def _run_guarded(self, job: _Job) -> Result:
        """Run one scenario, turning an internal error into a result so that the rest still run."""
        passwords = passwords_of(*(each.experiment.scenario for each in job.variants))
        try:
            with as_usage_problem(passwords), job.document.located():
                if self._compares:
                    return self._compare(job)
                return self._sweep(job, self.seeds) if self.seeds else self._run_one(job)
        except (UsageProblem, BrokenPipeError):
            raise
        except Exception as error:
            return self._show_error(job, passwords.hide_in_message(problem_of(error)))

    def _show_error(self, job: _Job, problem: str) -> Result:
        print(f"error: {problem}", file=sys.stderr)
        if self.as_json:
            name, result = job.experiment.scenario.name, Result.ERROR
            fields = {"name": name, "result": result, "exitCode": result.exit_code}
            print(json.dumps({**fields, "reason": problem}, indent=2))
        return Result.ERROR

    def _run_one(self, job: _Job) -> Result:
        outcome = run_and_show(job.experiment, job.report, as_json=self.as_json, names_report=True)
        if outcome.is_interrupted:
            raise KeyboardInterrupt
        return outcome.verdict.result

    def _compare(self, job: _Job) -> Result:
        first, count = job.experiment.seed, self.repeat or 1
        words = ["k8slite", "chaos", "run", job.file, *self._image_flags]
        words += ["--simulate"] if self.simulate else ["--name", self.name] if self.name else []
        for name, value in shown_parameters(job.experiment.scenario):
            words += ["--set", f"{name}={value}"] if name in self.settings else []
        for name in self.vary:
            values = dict.fromkeys(each.settings[name] for each in job.variants)
            words += ["--vary", f"{name}={','.join(values)}"]
        if self.seeds:
            first = self.seeds.start
            count = len(self.seeds)
        return Comparison(
            variants=job.variants,
            seeds=[(first + number) % 2**63 for number in range(count)],
            command=shlex.join([*words, "--repeat", str(count), "--seed", str(first)]),
            report=job.report,
            as_json=self.as_json,
            jobs=self.jobs,
        ).run()

    def _sweep(self, job: _Job, seeds: range) -> Result:
        from k8slite.lab.experiments.sweep import Sweep

        return Sweep(job.experiment, seeds, job.report, self.as_json, self.jobs).run()


def run_and_show(
    experiment: Experiment,
    report: Path | None,
    *,
    as_json: bool = False,
    names_report: bool = False,
    show: Callable[[Verdict], str] = show_verdict,
) -> Outcome:
    """Run an experiment with its progress on standard error, and print its verdict.

    Its cluster is deleted only afterwards, so that nobody waits for that.
    """
    series = Series(is_single=True)
    try:
        outcome = run_with_progress(experiment, report, series)
        if as_json:
            more = {"report": outcome.report and str(outcome.report), "cluster": outcome.cluster}
            print(json.dumps({**outcome.verdict.to_json(), **more}, indent=2), flush=True)
            return outcome
        print(f"\n{show(outcome.verdict)}")
        if experiment.is_new and outcome.cluster:
            print(f"The cluster is kept. To delete it: k8slite down --name {outcome.cluster}")
        if names_report and outcome.report:
            print(f"Report: {outcome.report.absolute()}")
        sys.stdout.flush()
        return outcome
    finally:
        close_with_progress(series)


def _make_directory(path: Path | None, experiment: Experiment) -> None:
    if path is None:
        return
    try:
        path.mkdir(parents=True, exist_ok=True)
        tempfile.TemporaryFile(dir=path).close()
        check_report(path, (load.name for load in experiment.scenario.load or ()))
    except ForeignFile as error:
        raise UsageProblem(f"--report: {error}") from None
    except FileExistsError:
        raise UsageProblem(f"--report {path}: this is a file, not a directory") from None
    except OSError as error:
        raise UsageProblem(f"--report {path}: cannot write there: {error.strerror}") from None
