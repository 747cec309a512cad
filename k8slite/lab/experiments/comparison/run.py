"""Runs every configuration with every seed, then saves and prints the results."""

from __future__ import annotations

import json
import math
import shutil
import sys
import time
from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple

import attrs

from k8slite.lab.checkers.starvation import was_starved
from k8slite.lab.experiments.capacity import Admission, cores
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
from k8slite.lab.experiments.comparison.variants import Variant
from k8slite.lab.experiments.experiment import directory_names, problem_of
from k8slite.lab.experiments.pool import Pool, WorkerFailed
from k8slite.lab.experiments.progress import run_with_progress, say, show, show_event
from k8slite.lab.journal.verdict import Result
from k8slite.lab.report.directory import report_files
from k8slite.lab.report.results import write_junit
from k8slite.lab.scenario.passwords import passwords_of
from k8slite.lab.worlds.processes.series import Series
from raftkv.base.cli.progress import bar
from raftkv.base.words import pluralize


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
        problem = passwords_of(experiment.scenario).hide_in_message(problem)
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
    jobs: int | None = None
    """How many runs overlap. By default only simulations do, since real runs measure time."""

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
        sizes = pluralize(len(self.variants), "configuration"), pluralize(len(self.seeds), "run")
        hint = "" if self.report else "; add --report DIR to get an HTML report"
        say(f"{results.name}: {sizes[0]}, {sizes[1]} of each{hint}")
        self._write(results)  # or one that is killed would seem to have the last one's results
        tasks = self._tasks(results)
        with self._pool(tasks, results.is_simulated) as pool:
            try:
                self._run_all(pool, tasks, results)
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

    def _pool(self, tasks: Sequence[_Task], is_simulated: bool) -> Pool[int, Run | None]:
        """Make a pool whose jobs are indexes into `tasks`, which cannot be pickled."""
        if is_simulated:
            from k8slite.lab.worlds.simulation.world import warm_up

            warm_up()
        return Pool(
            lambda index, series: self._run(tasks[index], series),
            is_simulated=is_simulated,
            open_series=None if is_simulated else Series,
            on_event=lambda index, event: show_event(event, tasks[index].text),
            prefers_terminal=not is_simulated,
        )

    def _run_all(
        self, pool: Pool[int, Run | None], tasks: Sequence[_Task], results: Results
    ) -> None:
        began = time.monotonic()
        admission = Admission(self.jobs or (cores() if results.is_simulated else 1))
        for number, (index, run) in enumerate(pool.run(range(len(tasks)), admission), 1):
            task = tasks[index]
            if run is None:
                raise KeyboardInterrupt
            if isinstance(run, WorkerFailed):
                run = task.erred(str(run))
            task.configuration.add(run)
            result = run.verdict.result
            why = "" if result is Result.PASS else f" {run.verdict.reason}"
            say(f"[{number}/{len(tasks)}] {task.text}: {result.upper()}{why}")
            spent = time.monotonic() - began
            share = number / len(tasks)
            show(bar(share, spent, spent / share))
            if not results.is_simulated:
                self._write(results)

    def _run(self, task: _Task, series: Series) -> Run | None:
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
