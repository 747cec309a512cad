"""Runs every configuration with every seed, then saves and prints the results."""

from __future__ import annotations

import contextlib
import json
import math
import shutil
import sys
import time
from collections.abc import Generator, Mapping, Sequence
from pathlib import Path
from typing import NamedTuple

import attrs

from k8slite.grammar.documents import Document
from k8slite.lab.base.termination import terminating_like_ctrl_c
from k8slite.lab.checkers.starvation import was_starved
from k8slite.lab.experiments.comparison.figures import figures_of
from k8slite.lab.experiments.comparison.page import comparison_page
from k8slite.lab.experiments.comparison.results import (
    Configuration,
    Results,
    Run,
    label_of,
    without_verdict,
)
from k8slite.lab.experiments.comparison.table import show_results
from k8slite.lab.experiments.experiment import Experiment, directory_names, problem_of
from k8slite.lab.experiments.progress import (
    close_with_progress,
    run_with_progress,
    say,
    several,
    show,
)
from k8slite.lab.journal.verdict import Result
from k8slite.lab.report.directory import report_files
from k8slite.lab.report.results import write_junit
from k8slite.lab.scenario.passwords import passwords_of
from k8slite.lab.worlds.processes.series import Series
from raftkv.base.cli.progress import bar

__all__ = ["Comparison", "Variant"]


class Variant(NamedTuple):
    """A scenario with one combination of the varied values."""

    settings: Mapping[str, str]
    """The varied values as they are shown, which is without passwords."""
    experiment: Experiment
    document: Document


class _Task(NamedTuple):
    variant: Variant
    seed: int
    directory: str
    """The directory of the run's report, relative to that of the comparison."""
    configuration: Configuration

    @property
    def text(self) -> str:
        return ", ".join(filter(None, (label_of(self.variant.settings), f"seed {self.seed}")))

    def erred(self, problem: str) -> Run:
        experiment = self.variant.experiment.with_seed(self.seed)
        name, command = experiment.scenario.name, experiment.command
        problem = passwords_of(experiment.scenario).hide(problem)
        return Run(without_verdict(name, self.seed, Result.ERROR, problem, command))


@attrs.frozen(kw_only=True)
class Comparison:
    """The variants of one scenario, each with the same seeds.

    `report` gets report.html and junit.xml for all runs, and a directory for each of them.
    """

    variants: Sequence[Variant]
    seeds: Sequence[int]
    command: str = ""
    report: Path | None = None
    as_json: bool = False

    def run(self) -> Result:
        """Run all variants, print the table, and return the worst result. Raises OSError.

        After Ctrl-C, it prints what has run and then raises KeyboardInterrupt.
        """
        first = self.variants[0].experiment
        results = Results(
            name=first.scenario.name,
            description=passwords_of(first.scenario).hide(first.scenario.description),
            is_simulated=first.spec is None,
            command=self.command,
            configurations=[Configuration(each.settings, self.seeds) for each in self.variants],
        )
        sizes = several(len(self.variants), "configuration"), several(len(self.seeds), "run")
        hint = "" if self.report else "; add --report DIR to get an HTML report"
        say(f"{results.name}: {sizes[0]}, {sizes[1]} of each{hint}")
        self._write(results)  # or one that is killed would seem to have the last one's results
        with terminating_like_ctrl_c(), contextlib.ExitStack() as stack:
            series = Series()
            stack.callback(close_with_progress, series)
            try:
                self._run_all(results, series)
            finally:
                show("")
                self._write(results)
                self._print(results)
        return results.result

    def _tasks(self, results: Results) -> list[_Task]:
        """List the runs seed by seed, so that changing machine load affects all variants alike."""
        labels = [
            "_".join(map("-".join, each.settings.items())) or "runs" for each in self.variants
        ]
        rows = list(
            zip(self.variants, directory_names(labels), results.configurations, strict=True)
        )
        return [
            _Task(variant, seed, f"{directory}/seed-{seed}", configuration)
            for seed in self.seeds
            for variant, directory, configuration in rows
        ]

    def _run_all(self, results: Results, series: Series) -> None:
        tasks = self._tasks(results)
        began = time.monotonic()
        real = (self._run(task, series) for task in tasks)
        runs = self._simulate(tasks) if results.is_simulated else real
        with contextlib.closing(runs):
            for number, (task, run) in enumerate(zip(tasks, runs, strict=True), 1):
                if run is None:
                    raise KeyboardInterrupt
                task.configuration.runs.append(run)
                result = run.verdict.result
                why = "" if result is Result.PASS else f" {run.verdict.reason}"
                say(f"[{number}/{len(tasks)}] {task.text}: {result.upper()}{why}")
                spent = time.monotonic() - began
                share = number / len(tasks)
                show(bar(share, spent, spent / share))
                if not results.is_simulated:
                    self._write(results)

    def _simulate(self, tasks: Sequence[_Task]) -> Generator[Run | None, None, None]:
        """Run the simulations on all cores. If a worker is killed, only its own run is lost."""
        from k8slite.lab.worlds.simulation.workers import WorkerFailed, in_parallel
        from k8slite.lab.worlds.simulation.world import warm_up

        warm_up()
        done = 0
        while done < len(tasks):
            try:
                with contextlib.closing(in_parallel(self._run, tasks[done:])) as runs:
                    for run in runs:
                        yield run
                        done += 1
            except WorkerFailed as error:
                yield tasks[done].erred(str(error))
                done += 1

    def _run(self, task: _Task, series: Series | None = None) -> Run | None:
        """Execute one run, or return None if it is interrupted.

        An error becomes the run's result, so that the remaining runs continue.
        """
        report = self.report and self.report / task.directory
        try:
            with task.variant.document.located():
                experiment = task.variant.experiment.with_seed(task.seed)
                if experiment.spec is None:
                    outcome = experiment.run(report)
                else:
                    outcome = run_with_progress(experiment, report, series)
            if outcome.is_interrupted:
                return None
            figures = figures_of(outcome.journal, outcome.verdict)
        except KeyboardInterrupt:
            return None
        except Exception as error:
            return task.erred(problem_of(error))
        page = f"{task.directory}/report.html" if report else None
        return Run(outcome.verdict, figures, page, was_starved(outcome.journal))

    def _write(self, results: Results) -> None:
        if self.report is not None:
            write_junit(list(results.verdicts()), self.report)
            report_files(self.report).write("report.html", comparison_page(results))

    def _print(self, results: Results) -> None:
        page = self.report and self.report / "report.html"
        if self.as_json:
            print(json.dumps({**results.to_json(), "report": page and str(page)}, indent=2))
        else:
            width = shutil.get_terminal_size().columns if sys.stdout.isatty() else math.inf
            print(f"\n{show_results(results, width)}")
            if page:
                print(f"Report: {page.absolute()}")
        sys.stdout.flush()
