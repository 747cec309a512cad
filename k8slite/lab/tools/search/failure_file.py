"""Renders `failure.yaml`, which extends the user's scenario with the failing steps. Pure."""

from __future__ import annotations

import shlex
import textwrap
from collections.abc import Sequence

import attrs

from k8slite.lab.base.table import extended
from k8slite.lab.report.results.summary import printable
from k8slite.lab.scenario.format import ONLY_FINAL, dump, kind_of, mapping_of
from k8slite.lab.scenario.passwords import shown_parameters
from k8slite.lab.scenario.values import Scenario
from k8slite.lab.tools.search.shrinker import Failure
from k8slite.lab.tools.search.trials import Trial


def secret_parameters(scenario: Scenario) -> list[str]:
    """Return the names of parameters that hold passwords, whose values must not be saved."""
    shown = dict(shown_parameters(scenario))
    return [name for name, value in scenario.parameters if shown[name] != value]


def failure_file(
    scenario: Scenario,
    base: str | list[str],
    failure: Failure,
    sentence: str,
    cut: bool,
    warning: str = "",
) -> str:
    """Render a scenario that extends the file `base` with the steps of a failure.

    Pass `cut` if the search skipped some of the scenario's `expect` entries.
    """
    best = failure.proven().best
    return trial_file(scenario, base, best, "failure", [warning, f"{sentence}.", best.reason], cut)


def trial_file(
    scenario: Scenario,
    base: str | list[str],
    trial: Trial,
    suffix: str,
    notes: Sequence[str],
    cut: bool,
) -> str:
    """Render a scenario that reproduces a trial, with `notes` as a comment at the top."""
    secret = secret_parameters(scenario)
    with extended(scenario.extensions):
        document = mapping_of(attrs.evolve(scenario, steps=trial.schedule.steps()))
    spec: dict[str, object] = {"extends": base, "cluster": kind_of(scenario)}
    if scenario.crash_back_off is False:
        spec["crashBackOff"] = False
    spec |= {"seed": trial.seed, "steps": document["spec"]["steps"]}
    if values := {name: value for name, value in scenario.parameters if name not in secret}:
        spec["parameters"] = values
    if cut:
        spec["expect"] = ONLY_FINAL
    notes = [*notes, *(f"Run it with --set {shlex.quote(name)}=..." for name in secret)]
    lines = (line for note in notes for line in textwrap.wrap(printable(note), 98))
    header = "".join(f"# {line}\n" for line in lines)
    metadata = {"name": f"{scenario.name}-{suffix}"}
    return header + dump({**document, "metadata": metadata, "spec": spec})
