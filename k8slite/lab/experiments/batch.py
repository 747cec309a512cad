"""The flags of `k8slite chaos run`, and the jobs that they make of its files."""

from __future__ import annotations

import contextlib
import itertools
import json
import math
import re
import shlex
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, Final

import attrs

from k8slite.cluster.state.layout import NoSuchCluster
from k8slite.grammar.documents import BadFile, Document
from k8slite.lab.experiments.comparison.results import label_of
from k8slite.lab.experiments.comparison.variants import Variant
from k8slite.lab.experiments.experiment import (
    Experiment,
    directory_names,
    plan,
)
from k8slite.lab.journal.secrets.hiding import Passwords
from k8slite.lab.journal.secrets.passwords import HIDDEN
from k8slite.lab.report.results.summary import printable
from k8slite.lab.scenario.files import read_scenarios
from k8slite.lab.scenario.passwords import passwords_of, shown_parameters
from k8slite.lab.scenario.steps import Run
from k8slite.lab.scenario.values import Scenario
from raftkv.base.words import pluralize

COMBINATIONS_MAX: Final = 1000
RUNS_MAX: Final = 10_000
QUOTED_LINE: Final = re.compile(r"(?m)^ *\d+ \| .*")


class UsageProblem(Exception):
    """Raised for an invalid file or flag. The message is shown to the user."""


@attrs.frozen
class Job:
    """One scenario of a file, with the directory of its report."""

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
    """The flags of one `k8slite chaos run`."""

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
        jobs = self.jobs_for(files)
        if self.as_json:
            for job in jobs:
                fields = {"file": job.document.file, "name": job.experiment.scenario.name}
                print(json.dumps({**fields, "valid": True, "configurations": len(job.variants)}))
            return 0
        for job in jobs:
            each = f" in {pluralize(len(job.variants), 'configuration')}" if self.vary else ""
            name = job.experiment.scenario.name
            print(printable(f"{job.document.file}: scenario {name} is valid{each}"))
        return 0

    def jobs_for(self, files: Sequence[str]) -> list[Job]:
        """Read and validate the scenario files. Raises UsageProblem."""
        count = math.prod(map(len, self.vary.values()))
        runs = count * (self.seeds.stop - self.seeds.start if self.seeds else self.repeat or 1)
        if self.compares and (count > COMBINATIONS_MAX or runs > RUNS_MAX):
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
            Job(*pair, self.report / name if self.report and len(planned) > 1 else self.report)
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
            command = " ".join([experiment.command, *map(shlex.quote, self.image_flags)])
            experiment = attrs.evolve(experiment, command=command)
            variants.append(Variant(self._labels(varied, scenario), experiment, document))
        return variants

    @property
    def image_flags(self) -> list[str]:
        return [word for image in self.images for word in ("--load-image", image)]

    def _labels(self, varied: Mapping[str, str], scenario: Scenario) -> dict[str, str]:
        """Format the varied values for display, replacing passwords with numbered placeholders."""
        shown = dict(shown_parameters(scenario)) if varied else {}
        return {
            name: shown[name].replace(HIDDEN, f"[hidden {self.vary[name].index(value) + 1}]")
            for name, value in varied.items()
        }

    @property
    def compares(self) -> bool:
        return bool(self.vary or self.repeat)
