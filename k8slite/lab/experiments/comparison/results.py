"""Groups a comparison's runs by configuration, and summarizes each metric (pure)."""

from __future__ import annotations

import bisect
import collections
import statistics
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final, NamedTuple

import attrs

from k8slite.lab.experiments.comparison.figures import METRICS, Figure
from k8slite.lab.journal.verdict import GRAVEST_FIRST, Check, Result, Subject, Verdict, overall
from raftkv.base.version import VERSION

NOT_RUN: Final = "not run"


def label_of(settings: Mapping[str, str]) -> str:
    """The label of a configuration, such as `replicas=3 sync=on`."""
    return " ".join(map("=".join, settings.items()))


def without_verdict(name: str, seed: int, result: Result, why: str, command: str = "") -> Verdict:
    """Build a placeholder verdict for a run that left no journal to check."""
    check = Check("run", result, why, group="run", subject=Subject.RUN)
    return Verdict(name, [check], seed=seed, command=command)


@attrs.frozen
class Run:
    """One run of a configuration."""

    verdict: Verdict
    figures: Mapping[Figure, float | None] = attrs.field(factory=dict)
    report: str | None = None
    """The path of its report.html, from the comparison's directory."""
    is_starved: bool = False
    """Whether the machine lacked CPUs, so that its times are too long."""


class Spread(NamedTuple):
    """The median and range of one metric across the runs that measured it."""

    median: float
    """The median. Of an even number of runs, it is the worse of the middle two."""
    low: float
    high: float
    measured: int


@attrs.frozen
class Configuration:
    """One combination of parameter values, and its completed runs."""

    settings: Mapping[str, str]
    seeds: Sequence[int]
    """The seeds of all its planned runs."""
    runs: list[Run] = attrs.field(factory=list)

    def add(self, run: Run) -> None:
        """Add a run in the order of the seeds, since parallel runs finish in any order."""
        bisect.insort(self.runs, run, key=lambda other: other.verdict.seed or 0)

    @property
    def counts(self) -> dict[str, int]:
        """How many runs had each result, the worst first."""
        results = collections.Counter(run.verdict.result for run in self.runs)
        counts = {result.value: results[result] for result in GRAVEST_FIRST}
        counts[NOT_RUN] = len(self.seeds) - len(self.runs)
        return {word: count for word, count in counts.items() if count}

    @property
    def result(self) -> Result:
        """The worst result of any run. An unfinished run counts as inconclusive."""
        results = [run.verdict.result for run in self.runs]
        if NOT_RUN in self.counts:
            results.append(Result.INCONCLUSIVE)
        return overall(results).result

    @property
    def troubles(self) -> list[Verdict]:
        """The first verdict for each result other than a pass, most severe first."""
        first = {run.verdict.result: run.verdict for run in reversed(self.runs)}
        return [first[each] for each in GRAVEST_FIRST if each in first and each is not Result.PASS]

    def spread(self, figure: Figure) -> Spread | None:
        """The median and the range of a figure; None if no run measured it."""
        values = [value for run in self.runs if (value := run.figures.get(figure)) is not None]
        if not values:
            return None
        is_share = METRICS[figure.metric].unit == "share"
        median = statistics.median_low if is_share else statistics.median_high
        return Spread(median(values), min(values), max(values), len(values))

    def spread_text(self, figure: Figure) -> str:
        """A figure's range, such as "120ms to 160ms, in 2 of 3 runs"; "" if all runs agree."""
        if (spread := self.spread(figure)) is None:
            return ""
        low, high = figure.show(spread.low), figure.show(spread.high)
        parts = [f"{low} to {high}"] if low != high else []
        if spread.measured < len(self.runs):
            parts.append(f"in {spread.measured} of {len(self.runs)} runs")
        return ", ".join(parts)


@attrs.frozen(kw_only=True)
class Results:
    """The results of a comparison so far."""

    name: str
    description: str = ""
    is_simulated: bool = False
    command: str = ""
    configurations: Sequence[Configuration]

    @property
    def runs(self) -> list[Run]:
        return [run for each in self.configurations for run in each.runs]

    @property
    def planned(self) -> int:
        return sum(len(each.seeds) for each in self.configurations)

    @property
    def result(self) -> Result:
        return overall(configuration.result for configuration in self.configurations).result

    @property
    def figures(self) -> list[Figure]:
        """The metrics reported by any run, with application metrics first."""
        return sorted(
            {figure for run in self.runs for figure in run.figures},
            key=lambda f: (
                list(Subject).index(f.subject),
                f.group,
                list(METRICS).index(f.metric),
                f,
            ),
        )

    @property
    def headline(self) -> str:
        """A one-sentence summary of the comparison."""
        if len(self.runs) < self.planned:
            return f"only {len(self.runs)} of {self.planned} runs were finished"
        if len(self.configurations) == 1:
            passed = self.configurations[0].counts.get(Result.PASS, 0)
            return f"{passed} of {self.planned} runs passed"
        good = [each for each in self.configurations if each.result is Result.PASS]
        others = [each for each in self.configurations if each.result is not Result.PASS]
        text = f"{len(good)} of {len(self.configurations)} configurations passed every run"
        for name in self.configurations[0].settings if good and others else ():
            values = dict.fromkeys(each.settings[name] for each in good)
            if all(each.settings[name] not in values for each in others):
                return (
                    f"{text}, {'those' if good[1:] else 'that'} with {name}={' or '.join(values)}"
                )
        return text

    @property
    def caveats(self) -> list[str]:
        """Warnings that limit how far the verdicts and metrics can be trusted."""
        runs = self.runs
        counts = collections.Counter(caveat for run in runs for caveat in run.verdict.caveats)
        counts.update("a busy machine made times longer" for run in runs if run.is_starved)
        return [
            text if count == len(runs) else f"in {count} of {len(runs)} runs, {text}"
            for text, count in counts.items()
        ]

    def verdicts(self) -> Iterator[Verdict]:
        """Yield a uniquely named verdict for each planned run, for the JUnit report."""
        for each in self.configurations:
            finished = {run.verdict.seed for run in each.runs}
            missing = [
                without_verdict(self.name, seed, Result.INCONCLUSIVE, "it was not finished")
                for seed in each.seeds
                if seed not in finished
            ]
            for verdict in (*(run.verdict for run in each.runs), *missing):
                words = (self.name, label_of(each.settings), f"seed {verdict.seed}")
                yield attrs.evolve(verdict, name=" ".join(filter(None, words)))

    def to_json(self) -> dict[str, Any]:
        """Build the output of `-o json`. Times are in seconds; missing measurements are null."""
        is_whole = len(self.runs) == self.planned
        figures = self.figures
        return {
            "name": self.name,
            "result": self.result.value,
            "exitCode": overall([self.result], is_interrupted=not is_whole).exit_code,
            "reason": self.headline,
            "caveats": self.caveats,
            "command": self.command,
            "configurations": [
                {
                    "parameters": dict(each.settings),
                    "result": each.result.value,
                    "counts": each.counts,
                    "figures": [_figure_json(each, figure) for figure in figures],
                    "runs": [_run_json(run) for run in each.runs],
                }
                for each in self.configurations
            ],
            "k8slite": VERSION,
        }


def _figure_json(configuration: Configuration, figure: Figure) -> dict[str, Any]:
    def rounded(value: float | None) -> float | None:
        return value and round(value, 6)

    spread = configuration.spread(figure)
    numbers = map(rounded, spread[:3] if spread else [None] * 3)
    return {
        "name": figure.metric,
        "of": figure.of,
        "unit": METRICS[figure.metric].unit,
        **dict(zip(("median", "min", "max"), numbers, strict=True)),
        "values": [rounded(run.figures.get(figure)) for run in configuration.runs],
    }


def _run_json(run: Run) -> dict[str, Any]:
    verdict = run.verdict
    facts = {"seed": verdict.seed, "result": verdict.result.value, "reason": verdict.reason}
    leniencies = [each.to_json() for each in verdict.leniencies]
    return {**facts, "command": verdict.command, "report": run.report, "leniencies": leniencies}
