"""Finds out what a search can do to a scenario, and says what it leaves out."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from typing import Final, NamedTuple

import attrs

from k8slite.grammar.fields import Invalid
from k8slite.lab.checkers import Checker
from k8slite.lab.checkers.windows import Expectation
from k8slite.lab.experiments.experiment import Experiment
from k8slite.lab.faults.vocabulary import FAULTS
from k8slite.lab.scenario.steps import Inject
from k8slite.lab.scenario.values import Scenario
from k8slite.lab.search.generator import KINDS, Group, Space, roles_of
from k8slite.lab.search.schedule import PlannedFault
from k8slite.lab.worlds.processes import clusters
from k8slite.lab.worlds.simulation.workers import cores

__all__ = ["Subject", "holds_under_any_faults", "jobs_of", "limits_of", "subject_of"]

JOBS_MAX: Final = 4
"""Each cluster takes about half a gigabyte, so more are the user's decision."""
SHARED: Final = re.compile("hostPath|hostPort|hostNetwork")


class Subject(NamedTuple):
    """What a search works on."""

    space: Space
    name: str
    """For sentences, such as `db`."""
    needs_disks: bool
    left_out: tuple[str, ...]


def holds_under_any_faults(checker: Checker) -> bool:
    """Whether an entry of `expect` is about the end of a run, and not about times or windows."""
    is_about_end = not isinstance(checker, Expectation) or checker.window == "after"
    return is_about_end and not checker.timed and checker.kind != "outage"


def subject_of(experiment: Experiment, kinds: Sequence[str], spares_majority: bool) -> Subject:
    """The groups of a scenario, each with those of the `kinds` that its cluster can do to it."""
    scenario = experiment.scenario
    groups, refused, needs_disks = [], dict[str, str](), False
    for group in _groups(experiment):
        possible = []
        for kind in kinds:
            options = tuple(FAULTS[kind].example.items())
            fault = PlannedFault(id=1, kind=kind, group=group.name, role="any", options=options)
            try:
                probe = _checked(experiment, fault.step())
            except Invalid as error:
                refused.setdefault(kind, error.message)
                continue
            possible.append(kind)
            needs_disks |= experiment.spec is not None and clusters.wants_disks(probe)
        groups.append(attrs.evolve(group, kinds=tuple(possible)))
    unused = (kind for kind in refused if not any(kind in group.kinds for group in groups))
    left_out = [f"{kind}: {refused[kind]}" for kind in unused]
    if unasked := [kind for kind in KINDS if kind not in kinds]:
        left_out.append(f"{', '.join(unasked)}: --faults does not ask for them")
    loaded = [app.name for app in scenario.apps if _is_loaded(scenario, app.name)]
    name = " and ".join(loaded or [app.name for app in scenario.apps]) or "the application"
    return Subject(Space(tuple(groups), spares_majority), name, needs_disks, tuple(left_out))


def jobs_of(experiment: Experiment) -> int:
    """How many trials may run at once. One, if they could meet in this machine's files or ports."""
    spec, scenario = experiment.spec, experiment.scenario
    if spec is None or not experiment.is_new or spec.publish or spec.etcd_servers:
        return 1
    is_confined = spec.runtime == "oci" or not scenario.setup
    if not is_confined or scenario.cluster.options.get("port") or SHARED.search(str(scenario)):
        return 1
    return min(cores() + 1, JOBS_MAX)


def limits_of(space: Space, sizes: dict[str, int]) -> Iterator[str]:
    """What cannot be tried because a group is too small, or its leader is unknown."""
    for group in space.groups:
        sized = attrs.evolve(group, size=sizes.get(group.name, group.size))
        if spared := [k for k in group.kinds if not roles_of(k, sized, space.spares_majority)]:
            why = f"it has no minority among {sized.size}; --spare-none hits it all the same"
            yield f"{', '.join(spared)} on {group.name}: {why}"
        if group.name in sizes and sized.size > 1 and not group.has_leader:
            yield f"the leader of {group.name}: `apps` does not say how to find it"


def _checked(experiment: Experiment, step: Inject) -> Scenario:
    """The scenario with only this step. Raises Invalid if its cluster cannot do it."""
    probe = attrs.evolve(experiment.scenario, steps=(step,))
    if experiment.spec is not None:
        clusters.check(probe, experiment.spec)
    else:
        from k8slite.lab.worlds import simulation

        simulation.check(probe)
    return probe


def _groups(experiment: Experiment) -> Iterator[Group]:
    scenario = experiment.scenario
    for app in scenario.apps:
        yield Group(app.name, (), 1, bool(app.leader), 2 if _is_loaded(scenario, app.name) else 1)
    if not scenario.apps:
        size = (experiment.spec or scenario.cluster).control_planes
        yield Group("raft", (), size, has_leader=True, weight=12)
        yield Group("apiserver", (), size, weight=2)
        yield Group("scheduler", (), size, has_leader=True, weight=0.5)
        yield Group("controller-manager", (), size, has_leader=True, weight=0.5)


def _is_loaded(scenario: Scenario, app: str) -> bool:
    return any(getattr(load, "app", None) in (app, "") for load in scenario.loads)
