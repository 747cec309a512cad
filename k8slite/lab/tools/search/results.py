"""Holds the saved state of a search, and computes the verdict over one or more shards."""

from __future__ import annotations

import os
import shlex
from collections import Counter
from collections.abc import Iterator, Sequence
from functools import cached_property
from typing import Any, Final, NamedTuple

import attrs

from k8slite.cluster.health.reasons import listed
from k8slite.lab.journal.egress_records import EgressBlocked, describe_blocked
from k8slite.lab.journal.leniency import Leniency, leniency_caveat, leniency_notes
from k8slite.lab.journal.verdict import Check, Result, Subject, Verdict, Violation
from k8slite.lab.tools.search.coverage import Coverage
from k8slite.lab.tools.search.fault_kinds import KINDS
from k8slite.lab.tools.search.findings import (
    finding_notes,
    finding_sentence,
    finding_words,
    is_known,
)
from k8slite.lab.tools.search.planned_fault import PlannedFault
from k8slite.lab.tools.search.point_map import FAILURE_MODES, PointMap
from k8slite.lab.tools.search.scope import Scope
from k8slite.lab.tools.search.shrinker import Failure
from k8slite.lab.tools.search.trials import Trial, Use
from raftkv.base.version import VERSION
from raftkv.base.words import pluralize

VOLUMES, LOGS = "volumes", "logs"
ROLE_ORDER: Final = (
    "leader", "follower", "any", "same", "followers", "minority", "majority", "all", "halves",
    "bridge", "ring",
)  # fmt: skip


@attrs.frozen(kw_only=True)
class Part:
    """The state that one process saves in `search.json`: a whole search, or one shard."""

    name: str
    identity: str
    """A digest of the scenario and flags. Only parts with the same digest can be merged."""
    seed: int = 0
    shard: tuple[int, int] = (1, 1)
    unit: str = "trial"
    """`seed` for `chaos run --seeds`, whose trials have no schedules."""
    is_simulated: bool = False
    subject: str = "k8slite's control plane"
    """The name of the system under test, for messages."""
    left_out: tuple[str, ...] = ()
    """What was not tried or not checked, each with the reason."""
    trials: tuple[Trial, ...] = ()
    failure: Failure | None = None
    file: str = ""
    """The name of the scenario that repeats the failure, in the part's directory."""
    flags: str = ""
    """The flags that `chaos run` needs to run `file`."""
    problem: str = ""
    """Why the search could not go on."""
    is_finished: bool = False
    further: tuple[Failure, ...] = ()
    """The failures that `--keep-going` has found after the first."""
    repeated: tuple[PlannedFault, ...] = ()
    """Faults that reproduced a failure which was already known."""
    scope: Scope = attrs.Factory(Scope)
    sequel: str = ""
    """The command that continues the search until all crash points are covered."""
    earlier_runs: int = 0
    """The number of runs inherited from a finished search. They do not count towards limits."""
    cluster: str = ""
    """The kind of cluster, for readers: `identity` covers it. Empty in files of 1.9 and older."""

    @property
    def findings(self) -> tuple[Failure, ...]:
        return (self.failure, *self.further) if self.failure else ()


def finding_name(index: int) -> str:
    """Return the name of a finding's directory, which is also the stem of its scenario file."""
    return f"failure-{index + 1}" if index else "failure"


class Finding(NamedTuple):
    """A failure and the location of its files. For `chaos run --seeds`, `failure` is None."""

    part: Part
    place: str
    name: str
    failure: Failure | None

    @property
    def file(self) -> str:
        """The path of the scenario that repeats it, or ""."""
        return f"{self.place}/{self.name}".removeprefix("./") if self.name else ""

    @property
    def private_files(self) -> list[str]:
        """The directories that hold the saved volumes and logs of its pods."""
        places = (f"{self.file.removesuffix('.yaml')}/{name}" for name in (VOLUMES, LOGS))
        return [each for each in places if self.file and os.path.isdir(each)]

    @property
    def command(self) -> str:
        command = f"k8slite chaos run {shlex.quote(self.file)} {self.part.flags}"
        return command.strip() if self.file else ""

    @property
    def headline(self) -> str:
        if self.failure is None:
            first = next(each for each in self.part.trials if each.result is Result.FAIL)
            return f"{self.part.unit} {first.number} fails: {first.reason}"
        return finding_words(self.part.subject, self.failure, self.part.is_simulated)

    @property
    def sentence(self) -> str:
        """The headline without the `remarks`."""
        return finding_sentence(self.part.subject, self.failure) if self.failure else self.headline

    @property
    def remarks(self) -> list[tuple[str, str]]:
        notes = finding_notes(self.failure, self.part.is_simulated) if self.failure else ()
        return [("note", text) for text in notes]


@attrs.frozen(slots=False)
class SearchResult:
    """The result of a search. It is truthy if the search finished and found no failure."""

    parts: tuple[Part, ...]
    places: tuple[str, ...]
    """The directory of each part."""
    is_one_shard: bool = False
    """If true, the other shards are not reported as missing."""

    def __bool__(self) -> bool:
        return self.result is Result.PASS

    def __repr__(self) -> str:
        return f"<{self.name}: {self.result}: {self.headline}>"

    @property
    def name(self) -> str:
        """The name of the scenario that was searched."""
        return self.parts[0].name

    @property
    def trials(self) -> list[Trial]:
        """The trials of all shards in numerical order, excluding surveys and baseline runs."""
        trials = (trial for part in self.parts for trial in part.trials)
        is_seeds = self.parts[0].unit == "seed"
        return sorted(
            (e for e in trials if e.use is Use.TRIAL or is_seeds),
            key=lambda e: e.number,
        )

    @property
    def counts(self) -> Counter[Result]:
        """How many trials had each result."""
        return Counter(trial.result for trial in self.trials)

    @property
    def failing(self) -> tuple[Part, str] | None:
        """The part with the smallest failure, and its directory."""

        def size(pair: tuple[Part, str]) -> int:
            return len(pair[0].failure.best.schedule.faults) if pair[0].failure else 0

        pairs = zip(self.parts, self.places, strict=True)
        failed = (p for p in pairs if any(each.result is Result.FAIL for each in p[0].trials))
        return min(failed, key=size, default=None)

    @property
    def findings(self) -> list[Finding]:
        """The distinct failures of all parts, beginning with the first one of `failing`."""
        if self.failing is None:
            return []
        first = self.failing[0]
        found = [Finding(*self.failing, first.file, first.failure)]
        for part, place in zip(self.parts, self.places, strict=True):
            for index, failure in enumerate(part.findings):
                others = [e.failure for e in found if e.failure and e.part is not part]
                if failure is not first.failure and not is_known(failure.best, others):
                    found.append(Finding(part, place, f"{finding_name(index)}.yaml", failure))
        return found

    @property
    def file(self) -> str | None:
        """The path of the scenario that repeats the first failure."""
        return (self.findings[0].file or None) if self.failing else None

    @property
    def command(self) -> str:
        """The command that repeats the first failure, or ""."""
        return self.findings[0].command if self.failing else ""

    @property
    def missing(self) -> list[int]:
        """The numbers of the shards whose results are missing."""
        present = {part.shard[0] for part in self.parts}
        return [n for n in range(1, self.parts[0].shard[1] + 1) if n not in present]

    @property
    def result(self) -> Result:
        """FAIL for a finding, PASS for a finished search with none, else INCONCLUSIVE or ERROR."""
        if self.failing:
            return Result.FAIL
        if any(part.problem and part.trials[-1].result is Result.ERROR for part in self.parts):
            return Result.ERROR
        return Result.INCONCLUSIVE if next(self._inconclusive_reasons(), "") else Result.PASS

    @property
    def exit_code(self) -> int:
        """The exit code of `k8slite chaos search` for this result."""
        return self.result.exit_code

    def _inconclusive_reasons(self) -> Iterator[str]:
        total, unit = self.parts[0].shard[1], self.parts[0].unit
        yield from (part.problem for part in self.parts if part.problem)
        if self.missing and not self.is_one_shard:
            verb = "is" if len(self.missing) == 1 else "are"
            yield f"of {total} shards, {listed([*map(str, self.missing)])} {verb} missing"
        for part in self.parts:
            if not part.is_finished:
                which = f"shard {part.shard[0]}" if total > 1 else "the search"
                yield f"{which} was interrupted; rerun its command to resume"
        unclear = [trial for trial in self.trials if trial.result is not Result.PASS]
        if self.counts[Result.PASS]:  # unreached points are reported as coverage instead
            unclear = [trial for trial in unclear if not trial.has_missed_points]
        is_mostly_unclear = len(unclear) > len(self.trials) / 2
        # Each seed is a scenario that the user wrote, so each must pass.
        if unclear and (unit == "seed" or is_mostly_unclear):
            count = f"{len(unclear):,} of {pluralize(len(self.trials), unit)}"
            last = unclear[-1]
            yield f"{count} had no conclusive result, such as {unit} {last.number}: {last.reason}"
        if not self.trials and unit == "trial":
            errors = (e.reason for p in self.parts for e in p.trials if e.result is Result.ERROR)
            yield f"no fault was tried: {next(errors, 'increase --for')}"
        if any(part.scope.until_covered for part in self.parts):
            if not self.coverage.is_complete:
                yield "not all crash points are covered"
            elif not self.coverage.tried:
                yield "no crash point could be tested; see the list under Not tested"

    @property
    def sentence(self) -> str:
        """The result in a few words."""
        if self.failing:
            return self.findings[0].sentence
        passed = self.counts[Result.PASS]
        doubt = next(self._inconclusive_reasons(), "")
        if doubt and not passed:
            return doubt
        return f"no failure in {pluralize(passed, self.parts[0].unit)}"

    @property
    def remarks(self) -> list[tuple[str, str]]:
        """What follows the `sentence`, each with its label."""
        if self.failing:
            return [*self.findings[0].remarks, *self.egress_remarks]
        notes = [("note", text) for text in leniency_notes(self.leniencies)]
        sequel = [("to continue", self.sequel)] if self.trials and self.sequel else []
        return [*self._extent(), *notes, *sequel]

    def _extent(self) -> Iterator[tuple[str, str]]:
        """Yield the remarks on how far a search without findings got."""
        passed = self.counts[Result.PASS]
        doubt = next(self._inconclusive_reasons(), "")
        if doubt and passed:
            yield "but", doubt
        if not doubt and passed < len(self.trials):
            yield "note", f"{len(self.trials) - passed:,} more had no conclusive result"
        if self.trials and str(self.coverage):
            yield "note", str(self.coverage)
        yield from self.egress_remarks

    @property
    def egress_remarks(self) -> list[tuple[str, str]]:
        """The remark on the destinations that the clusters of the runs have blocked, if any."""
        runs = (run for part in self.parts for run in part.trials)
        blocked = dict.fromkeys(each for run in runs for each in run.blocked_egress)
        records = [
            EgressBlocked(0.0, sender, to, allowed=allowed) for sender, to, allowed in blocked
        ]
        return [("note", describe_blocked(records))] if records else []

    @property
    def headline(self) -> str:
        """The sentence and the remarks on one line, for JSON and logs."""
        if self.failing:
            return self.findings[0].headline
        text = self.sentence
        for label, remark in self._extent():
            text += f", but {remark}" if label == "but" else f"; {remark}"
        if self.leniencies:
            text += f"; but {leniency_caveat(self.leniencies)}"
        return f"{text}. To continue: {self.sequel}" if self.trials and self.sequel else text

    @property
    def leniencies(self) -> list[Leniency]:
        """How the cluster spared the user's software in the trials that passed."""
        passed = (trial for trial in self.trials if trial.result is Result.PASS)
        return list(dict.fromkeys(each for trial in passed for each in trial.leniencies))

    @cached_property
    def coverage(self) -> Coverage:
        """Which of the possible faults at crash points were tried."""
        first = self.parts[0]
        return Coverage.of(self.points(), first.scope, first.shard if self.is_one_shard else (1, 1))

    @property
    def sequel(self) -> str:
        """The command that covers the remaining points, or ""."""
        if self.failing or self.coverage.is_complete:
            return ""
        return "; ".join(part.sequel for part in self.parts if part.sequel and not part.problem)

    def covered(self) -> dict[str, dict[str, int]]:
        """Count the faults that took effect in conclusive trials, by kind and role."""
        counts: Counter[tuple[str, str]] = Counter()
        for trial in self.trials:
            if trial.result in (Result.PASS, Result.FAIL):
                pairs = zip(trial.schedule.faults, trial.seen, strict=False)
                counts.update((e.task or e.kind, e.aim) for e, seen in pairs if seen.took_effect)
        covered: dict[str, dict[str, int]] = {}
        for kind, role in sorted(counts, key=lambda key: (key[0], ROLE_ORDER.index(key[1]))):
            covered.setdefault(kind, {})[role] = counts[kind, role]
        return covered

    def points(self) -> PointMap:
        """Return the applications' crash points with the results at each."""
        failures = (each.proven() for part in self.parts for each in part.findings)
        schedules = [each.best.schedule for each in failures if each.best is not each.first]
        causes = [fault for each in schedules for fault in each.faults]
        causes += [fault for part in self.parts for fault in part.repeated]
        trials = (each for part in self.parts for each in part.trials)
        return PointMap.of(trials, causes, self.parts[0].scope)

    @property
    def elections(self) -> int:
        """How often a leader was seen to change."""
        return sum(len(trial.failovers) for trial in self.trials)

    @property
    def left_out(self) -> list[str]:
        """What the search did not try or check, each with the reason."""
        return list(dict.fromkeys(text for part in self.parts for text in part.left_out))

    @property
    def seconds(self) -> float:
        """The total search time of all shards, excluding shrinking."""
        return sum(trial.elapsed for part in self.parts for trial in part.trials)

    @property
    def trials_per_minute(self) -> float:
        """The speed of one shard."""
        return 60 * len(self.trials) / (sum(each.elapsed for each in self.trials) or 1.0)

    def verdict(self) -> Verdict:
        """Convert the result to a `Verdict` for JUnit. Inconclusive trials appear as skipped."""
        unit = self.parts[0].unit
        violation = Violation(0.0, self.headline, repeat=self.command) if self.failing else None
        checks = [Check("search", self.result, self.headline, (), violation, subject=Subject.RUN)]
        for number, each in enumerate(self.findings[1:], 2):
            violation = Violation(0.0, each.headline, repeat=each.command)
            checks.append(Check(f"finding {number}", Result.FAIL, each.headline, (), violation))
        for trial in self.trials:
            is_clear = trial.result in (Result.PASS, Result.FAIL)
            text = "; ".join(
                filter(None, (trial.reason, trial.schedule.words(trial.pods, trial.seen)))
            )
            result = trial.result if is_clear else Result.SKIPPED
            checks.append(Check(f"{unit} {trial.number}", result, text))
        world = "simulation" if self.parts[0].is_simulated else "processes"
        return Verdict(self.name, checks, (), self.seconds, world, self.parts[0].seed)

    def to_json(self) -> dict[str, Any]:
        """Return the document that `-o json` prints."""
        failure = self.failing[0].failure if self.failing else None
        return {
            "k8slite": VERSION,
            "name": self.name,
            "result": self.result.value,
            "exitCode": self.exit_code,
            "headline": self.headline,
            "seed": self.parts[0].seed,
            "shards": [part.shard[0] for part in self.parts],
            "missingShards": self.missing,
            "trials": [_trial_json(trial) for trial in self.trials],
            "covered": self.covered(),
            "elections": self.elections,
            "leftOut": self.left_out,
            "leniencies": [each.to_json() for each in self.leniencies],
            "file": self.file,
            "command": self.command,
            "failure": failure and _failure_json(failure),
            "findings": [
                {
                    "headline": e.headline,
                    "file": e.file,
                    "command": e.command,
                    "privateFiles": e.private_files,
                    **_failure_json(e.failure),
                }
                for e in self.findings
                if e.failure
            ],
            "points": list(_points_json(self.points())),
            "coverage": {**self.coverage.to_json(), "command": self.sequel},
        }


def _labels(trial: Trial) -> Sequence[str]:
    # A plugin's fault cannot be parsed unless the plugin is loaded.
    faults = trial.schedule.faults
    return [e.step().fault.label() if e.kind in KINDS or e.point else e.label for e in faults]


def _points_json(points: PointMap) -> Iterator[dict[str, Any]]:
    for group in points.groups:
        for point, sites in points.points(group).items():
            outcomes = ((each, points.outcome(sites, each)) for each in FAILURE_MODES)
            yield {
                "app": group,
                **attrs.asdict(point),
                "occasions": [str(each.occasion) for each in sites],
                "files": points.files[sites[0]],
                "crashed": points.was_crashed(sites),
                "faults": {str(each): result.value for each, result in outcomes if result},
            }


def _trial_json(trial: Trial) -> dict[str, Any]:
    return {
        "number": trial.number,
        "seed": trial.seed,
        "result": trial.result.value,
        "reason": trial.reason,
        "seconds": trial.seconds,
        "faults": _labels(trial),
        "phases": attrs.asdict(trial.phases),
    }


def _failure_json(failure: Failure) -> dict[str, Any]:
    failure = failure.proven()
    failed, runs = failure.rate()
    return {
        "trial": failure.first.number,
        "foundBy": failure.first.use.value,
        "hadData": failure.best.had_data,
        "check": failure.first.kinds[0].check,
        "cause": failure.first.kinds[0].cause or None,
        "reason": failure.best.reason,
        "faults": _labels(failure.best),
        "faultsBefore": len(failure.first.schedule.faults),
        "failedRuns": failed,
        "runs": runs,
        "minimal": failure.is_minimal,
        "calls": [attrs.asdict(each) for each in failure.best.calls],
        "logged": list(failure.best.logged),
        "attempts": [_trial_json(each) for each in failure.attempts],
    }
