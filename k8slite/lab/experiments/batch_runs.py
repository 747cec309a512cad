"""Runs the jobs of `k8slite chaos run`, and prints their verdicts."""

from __future__ import annotations

import contextlib
import io
import json
import shlex
import sys
import tempfile
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import NamedTuple

from k8slite.lab.experiments.batch import Batch, Job, UsageProblem, as_usage_problem
from k8slite.lab.experiments.capacity import Admission
from k8slite.lab.experiments.comparison.run import Comparison
from k8slite.lab.experiments.events import Event
from k8slite.lab.experiments.experiment import (
    Experiment,
    Outcome,
    problem_of,
)
from k8slite.lab.experiments.pool import Pool, WorkerFailed
from k8slite.lab.experiments.progress import (
    close_with_progress,
    run_with_progress,
    show_event,
)
from k8slite.lab.journal.verdict import Result, Verdict, overall
from k8slite.lab.report.directory import check_report
from k8slite.lab.report.results import show_verdict
from k8slite.lab.report.results.summary import printable
from k8slite.lab.scenario.passwords import passwords_of, shown_parameters
from k8slite.lab.worlds.processes.series import Series
from raftkv.base.own_files import ForeignFile


class _Report(NamedTuple):
    result: Result
    output: str


def run_batch(batch: Batch, files: Sequence[str]) -> int:
    """Run all scenarios, and return the exit code of the worst result.

    Raises UsageProblem, before the first one starts if the mistake can be seen then.
    """
    jobs = batch.jobs_for(files)
    for job in jobs:
        _make_directory(job.report, job.experiment)
    results: dict[int, Result] = {}
    try:
        for index, result in _run_all(batch, jobs):
            results[index] = result
    except KeyboardInterrupt:
        return overall(results.values(), is_interrupted=True).exit_code
    if len(jobs) > 1 and not batch.as_json:
        for index, job in enumerate(jobs):
            print(f"{results[index].upper():14}{printable(job.experiment.scenario.name)}")
    return overall(results.values()).exit_code


def _run_all(batch: Batch, jobs: Sequence[Job]) -> Iterator[tuple[int, Result]]:
    """Run the scenarios, and yield the index and the result of each as it ends."""
    # A sweep or a comparison needs the parallelism for its own runs.
    limit = 1 if batch.seeds or batch.compares else min(batch.jobs or 1, len(jobs))

    def perform(index: int, series: Series) -> _Report | UsageProblem:
        """Hold back a worker's standard output, so that verdicts do not interleave."""
        held = io.StringIO()
        try:
            with contextlib.redirect_stdout(held if limit > 1 else sys.stdout):
                return _Report(_run_guarded(batch, jobs[index]), held.getvalue())
        except UsageProblem as problem:
            return problem

    def on_event(index: int, event: Event) -> None:
        show_event(event, jobs[index].experiment.scenario.name)

    pool = Pool(perform, batch.simulate, on_event=on_event, prefers_terminal=True)
    # A run in this process handles signals itself.
    with pool if limit > 1 else contextlib.closing(pool):
        for index, report in pool.run(range(len(jobs)), Admission(limit)):
            if isinstance(report, UsageProblem):
                raise report
            if isinstance(report, WorkerFailed):
                yield index, _show_error(batch, jobs[index], str(report))
            else:
                print(report.output, end="", flush=True)
                yield index, report.result


def _run_guarded(batch: Batch, job: Job) -> Result:
    """Run one scenario, turning an internal error into a result so that the rest still run."""
    passwords = passwords_of(*(each.experiment.scenario for each in job.variants))
    try:
        with as_usage_problem(passwords), job.document.located():
            if batch.compares:
                return _compare(batch, job)
            return _sweep(batch, job, batch.seeds) if batch.seeds else _run_one(batch, job)
    except (UsageProblem, BrokenPipeError):
        raise
    except Exception as error:
        return _show_error(batch, job, passwords.hide_in_message(problem_of(error)))


def _show_error(batch: Batch, job: Job, problem: str) -> Result:
    print(f"error: {problem}", file=sys.stderr)
    if batch.as_json:
        name, result = job.experiment.scenario.name, Result.ERROR
        fields = {"name": name, "result": result, "exitCode": result.exit_code}
        print(json.dumps({**fields, "reason": problem}, indent=2))
    return Result.ERROR


def _run_one(batch: Batch, job: Job) -> Result:
    outcome = run_and_show(job.experiment, job.report, as_json=batch.as_json, names_report=True)
    if outcome.is_interrupted:
        raise KeyboardInterrupt
    return outcome.verdict.result


def _compare(batch: Batch, job: Job) -> Result:
    first, count = job.experiment.seed, batch.repeat or 1
    words = ["k8slite", "chaos", "run", job.file, *batch.image_flags]
    words += ["--simulate"] if batch.simulate else ["--name", batch.name] if batch.name else []
    for name, value in shown_parameters(job.experiment.scenario):
        words += ["--set", f"{name}={value}"] if name in batch.settings else []
    for name in batch.vary:
        values = dict.fromkeys(each.settings[name] for each in job.variants)
        words += ["--vary", f"{name}={','.join(values)}"]
    if batch.seeds:
        first = batch.seeds.start
        count = len(batch.seeds)
    return Comparison(
        variants=job.variants,
        seeds=[(first + number) % 2**63 for number in range(count)],
        command=shlex.join([*words, "--repeat", str(count), "--seed", str(first)]),
        report=job.report,
        as_json=batch.as_json,
        jobs=batch.jobs,
    ).run()


def _sweep(batch: Batch, job: Job, seeds: range) -> Result:
    from k8slite.lab.experiments.sweep import Sweep

    return Sweep(job.experiment, seeds, job.report, batch.as_json, batch.jobs).run()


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
