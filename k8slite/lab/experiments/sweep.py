"""Implements `k8slite chaos run --seeds`: simulates many seeds and shrinks the first failure."""

from __future__ import annotations

import collections
import contextlib
import itertools
import json
import os
import shlex
import sys
import time
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any

import attrs

from k8slite.lab.experiments.capacity import cores
from k8slite.lab.experiments.experiment import Experiment, directory_names
from k8slite.lab.experiments.progress import say, show
from k8slite.lab.experiments.shrinking import faults_of, shrink
from k8slite.lab.experiments.simulating import in_parallel
from k8slite.lab.faults.vocabulary import describe
from k8slite.lab.journal.leniency import Leniency, leniency_caveat, leniency_notes
from k8slite.lab.journal.verdict import GRAVEST_FIRST, Result, Verdict, overall
from k8slite.lab.report.directory import report_files
from k8slite.lab.report.results import show_verdict, write_junit
from k8slite.lab.report.results.summary import printable, printable_command, remark_lines
from k8slite.lab.scenario.format import dump, mapping_of
from k8slite.lab.scenario.passwords import passwords_of
from k8slite.lab.scenario.steps import expand
from k8slite.lab.scenario.values import Scenario
from k8slite.lab.worlds.simulation.world import warm_up
from raftkv.base.cli.progress import bar
from raftkv.base.words import pluralize


@attrs.frozen
class Shrunk:
    """The smallest failing variant of a scenario, and the file that it was written to."""

    scenario: Scenario
    verdict: Verdict
    file: Path
    faults_before: int
    runs: int

    @property
    def faults(self) -> list[str]:
        return [describe(step.fault) for step in faults_of(self.scenario.steps)]

    @property
    def command(self) -> str:
        return shlex.join(["k8slite", "chaos", "run", str(self.file), "--simulate"])


@attrs.frozen
class Sweep:
    """A simulated experiment with many seeds.

    `report` gets the files of the seed with the worst result, a junit.xml of all seeds, and the
    shrunk scenario. Without it, that is written to the current directory.
    """

    experiment: Experiment
    seeds: range
    report: Path | None = None
    as_json: bool = False
    jobs: int | None = None
    """How many simulations run at once. The default is one for each usable CPU."""

    def run(self) -> Result:
        """Run all seeds, print the results, and return the worst. Raises Invalid or OSError."""
        return self.perform()[0]

    def perform(self) -> tuple[Result, list[Verdict], Shrunk | None]:
        """Like `run`, but also return each seed's verdict and the shrunk scenario."""
        name, seeds = self.experiment.scenario.name, self.seeds
        count = (seeds.stop - seeds.start - 1) // seeds.step + 1  # `len` overflows for large ranges
        jobs = self.jobs or cores()
        say(f"{name}: simulating {pluralize(count, 'seed')} on {pluralize(jobs, 'core')}")
        warm_up()
        verdicts = self._run_seeds(count)
        worst = overall(verdict.result for verdict in verdicts).result
        gravest = next(verdict for verdict in verdicts if verdict.result is worst)
        assert gravest.seed is not None
        if self.report is not None:
            report_files(self.report).remove("shrunk*.yaml")
            self.experiment.with_seed(gravest.seed).run(self.report)
            named = [attrs.evolve(each, name=f"{name} seed {each.seed}") for each in verdicts]
            write_junit(named, self.report)
        if gravest.result is not Result.PASS and not self.as_json:
            print(f"\nSeed {gravest.seed}:\n{show_verdict(gravest)}\n", flush=True)
        shrunk = self._shrink(gravest) if gravest.result is Result.FAIL else None
        (self._print_json if self.as_json else self._print)(verdicts, gravest, shrunk)
        return gravest.result, verdicts, shrunk

    def _run_seeds(self, count: int) -> list[Verdict]:
        verdicts: list[Verdict] = []
        began = time.monotonic()
        results = in_parallel(self._judge_seed, self.seeds, self.jobs)
        with contextlib.closing(results):
            for verdict in results:
                verdicts.append(verdict)
                if verdict.result is not Result.PASS:
                    say(f"seed {verdict.seed}: {verdict.result.upper()} {verdict.reason}")
                elif not sys.stderr.isatty():
                    say(f"seed {verdict.seed}: pass")
                spent = time.monotonic() - began
                share = len(verdicts) / count
                show(f"{bar(share, spent, spent / share)}  {_counts(verdicts)}")
        show("")
        return verdicts

    def _judge_seed(self, seed: int) -> Verdict:
        return self.experiment.with_seed(seed).run().verdict

    def _shrink(self, failure: Verdict) -> Shrunk:
        """Shrink a failing seed's scenario, and write it. Ctrl-C keeps the best one so far."""
        assert failure.seed is not None
        assert failure.decisive is not None
        experiment = self.experiment.with_seed(failure.seed)
        check = failure.decisive.name
        scenario = experiment.scenario
        steps = expand(scenario.steps, failure.seed)
        best, runs = (attrs.evolve(scenario, seed=failure.seed, steps=steps), failure), 0
        say(f"shrinking seed {failure.seed}, which has {pluralize(len(faults_of(steps)), 'fault')}")

        def judge(candidate: Scenario) -> tuple[Scenario, Verdict]:
            return candidate, attrs.evolve(experiment, scenario=candidate).run().verdict

        def first_failing(candidates: Iterator[Scenario]) -> Scenario | None:
            nonlocal best, runs
            with contextlib.closing(in_parallel(judge, candidates, self.jobs)) as results:
                for candidate, verdict in results:
                    runs += 1
                    show(f"{runs} runs, {pluralize(len(faults_of(best[0].steps)), 'fault')} left")
                    if any(c.name == check and c.result is Result.FAIL for c in verdict.checks):
                        best = candidate, verdict
                        return candidate
            return None

        with contextlib.suppress(KeyboardInterrupt):
            shrink(scenario, failure.seed, first_failing)
        show("")
        return Shrunk(*best, self._write_shrunk(*best), len(faults_of(steps)), runs)

    def _write_shrunk(self, scenario: Scenario, verdict: Verdict) -> Path:
        """Save the shrunk scenario, choosing a name that overwrites none of the user's files."""
        # Simulated pods run no programs, so the scenario fails without its passwords too.
        document = passwords_of(scenario).hide_document(mapping_of(scenario))
        text = f"# With --simulate, this fails: {printable(verdict.reason)}\n{dump(document)}"
        if self.report is not None:
            files = report_files(self.report)
            return files.write(_free_name(self.report, "shrunk", text), text)
        (name,) = directory_names([scenario.name])
        file = Path(_free_name(Path(), f"{name}-shrunk-{scenario.seed}", text))
        file.write_text(text, encoding="utf-8")
        return file

    def _print(self, verdicts: list[Verdict], gravest: Verdict, shrunk: Shrunk | None) -> None:
        if shrunk is not None:
            sizes = f"from {pluralize(shrunk.faults_before, 'fault')} to {len(shrunk.faults)}"
            print(f"Shrunk seed {gravest.seed} {sizes} in {pluralize(shrunk.runs, 'run')}:")
            for text in shrunk.faults or ["it fails without any fault"]:
                print(f"  {printable(text)}")
            print(f"It fails with {printable(shrunk.verdict.reason)}")
            print(f"Repeat it with: {printable_command(shrunk.command)}\n")
        notes = [*_caveats(verdicts), *leniency_notes(_leniencies(verdicts))]
        summary = _counts(verdicts) + remark_lines(("note", text) for text in notes)
        print(f"{gravest.result.upper()} {printable(gravest.name)}: {summary}")
        if self.report is not None:
            print(f"Report of seed {gravest.seed}: {(self.report / 'report.html').absolute()}")
        sys.stdout.flush()

    def _print_json(self, verdicts: list[Verdict], gravest: Verdict, shrunk: Shrunk | None) -> None:
        seeds = [{"seed": v.seed, "result": v.result, "reason": v.reason} for v in verdicts]
        report = self.report and str(self.report / "report.html")
        fields: dict[str, Any] = {**gravest.to_json(), "seeds": seeds, "report": report}
        fields["leniencies"] = [each.to_json() for each in _leniencies(verdicts)]
        caveats = [*gravest.caveats, *_caveats(verdicts), leniency_caveat(_leniencies(verdicts))]
        fields["caveats"] = list(dict.fromkeys(filter(None, caveats)))
        fields["shrunk"] = shrunk and {
            "file": str(shrunk.file),
            "faults": shrunk.faults,
            "reason": shrunk.verdict.reason,
            "command": shrunk.command,
        }
        print(json.dumps(fields, indent=2), flush=True)


def _free_name(directory: Path, stem: str, text: str) -> str:
    """The name of a YAML file that does not exist, or that already has this text."""

    def is_free(path: Path) -> bool:
        return not os.path.lexists(path) or (path.is_file() and path.read_bytes() == text.encode())

    names = (f"{stem}-{n}.yaml" if n > 1 else f"{stem}.yaml" for n in itertools.count(1))
    return next(name for name in names if is_free(directory / name))


def _leniencies(verdicts: Sequence[Verdict]) -> list[Leniency]:
    passed = (each for each in verdicts if each.result is Result.PASS)
    return list(dict.fromkeys(each for verdict in passed for each in verdict.leniencies))


def _caveats(verdicts: Sequence[Verdict]) -> list[str]:
    """What the passes must not hide: the first caveat of each check, and the first flaws."""
    first: dict[str, str] = {}
    for verdict in (each for each in verdicts if each.result is Result.PASS):
        for check in (each for each in verdict.checks if each.caveat):
            first.setdefault(check.name, f"with seed {verdict.seed}, {check.caveat}")
    flawed = [verdict for verdict in verdicts if verdict.result is Result.PASS and verdict.flaws]
    flaws = [
        f"with seed {verdict.seed}, {flaw}" for verdict in flawed[:1] for flaw in verdict.flaws
    ]
    return [*first.values(), *flaws]


def _counts(verdicts: Sequence[Verdict]) -> str:
    counts = collections.Counter(verdict.result for verdict in verdicts)
    parts = [f"{counts[result]} {result}" for result in reversed(GRAVEST_FIRST) if counts[result]]
    return f"{pluralize(len(verdicts), 'seed')}: {', '.join(parts)}"
