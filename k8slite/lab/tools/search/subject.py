"""Works out which faults a scenario and its cluster allow, and why the others are skipped."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Any, Final, NamedTuple

import attrs

from k8slite.cluster.distribution import distribution_of
from k8slite.grammar.fields import Invalid, unknown
from k8slite.lab.base.user_code import is_ours
from k8slite.lab.experiments.capacity import clusters_max, mentions, why_alone
from k8slite.lab.experiments.experiment import Experiment
from k8slite.lab.faults.vocabulary import FAULTS
from k8slite.lab.scenario.steps import Inject, Maintenance, Manifests, Run
from k8slite.lab.scenario.values import Scenario
from k8slite.lab.targets.tasks import KUBERNETES_TASKS, ROUTINE_TASKS
from k8slite.lab.tools.search.fault_kinds import CRASHES, DISK_KINDS, FAIR, IO_ERROR, KINDS, TRACE
from k8slite.lab.tools.search.planned_fault import CONTROL_GROUPS, PlannedFault, Stage
from k8slite.lab.tools.search.scope import Scope, skips
from k8slite.lab.tools.search.space import Group, Space, roles_of
from k8slite.lab.tools.search.trials import Trial
from k8slite.lab.worlds.processes import clusters

JOBS_MAX: Final = 4
"""The default limit on parallel trials."""
DATA_VOLUMES: Final = (
    "volumeClaimTemplates",
    "persistentVolumeClaim",
    "ephemeral",
    "emptyDir",
    "hostPath",
    "csi",
    "nfs",
)
ALSO_FAIR: Final = (IO_ERROR, *KUBERNETES_TASKS, *ROUTINE_TASKS)
"""What `--faults fair` includes besides the faults at random times."""
PLAIN_PROCESSES: Final = (
    "anything that needs containers: pods run as plain processes here and share the host's files "
    "and ports; `k8slite doctor` explains how to enable containers"
)


class SystemUnderTest(NamedTuple):
    """The system that a search tests, with the possible faults and the reasons for any gaps."""

    space: Space
    name: str
    """The name used in messages, such as `db`."""
    needs_disks: bool
    left_out: tuple[str, ...]


def asked_kinds(words: Sequence[str]) -> list[str]:
    """Expand the values of `--faults` to fault kinds and tasks. Raises Invalid."""
    plug_ins = [kind for kind, cls in FAULTS.items() if not is_ours(cls)]
    known = dict.fromkeys([*KINDS, *ALSO_FAIR, *plug_ins])
    for word in words:
        if word not in ("fair", *known):
            raise Invalid(unknown("fault", word, ["fair", *known]))
    fair = {*FAIR, *ALSO_FAIR}.difference(plug_ins) if "fair" in words else set()
    return [kind for kind in known if kind in words or kind in fair]


def subject_of(
    experiment: Experiment, kinds: Sequence[str], spares_majority: bool, points: bool = True
) -> SystemUnderTest:
    """Build the search space from a scenario and those `kinds` that its cluster supports."""
    scenario = experiment.scenario
    abilities = _Abilities(experiment, kinds)
    groups = [abilities.with_tasks(abilities.with_faults(each)) for each in _groups(experiment)]
    if points and scenario.apps:
        groups = [abilities.with_points(each) for each in groups]
    refused, needs_disks = abilities.refused, abilities.needs_disks
    unused = (kind for kind in refused if not any(kind in group.kinds for group in groups))
    left_out = [f"{kind}: {refused[kind]}" for kind in unused]
    offered = (IO_ERROR, *KUBERNETES_TASKS) if scenario.apps else ROUTINE_TASKS
    if unasked := [kind for kind in (*KINDS, *offered) if kind not in kinds]:
        left_out.append(f"{', '.join(unasked)}: not selected by --faults")
    if scenario.apps and not points:
        left_out.append("crash points: disabled by --no-points")
    if scenario.apps and experiment.spec and experiment.spec.runtime == "process":
        left_out.append(PLAIN_PROCESSES)
    loaded = [app.name for app in scenario.apps if _is_loaded(scenario, app.name)]
    name = " and ".join(loaded or [app.name for app in scenario.apps]) or "the application"
    return SystemUnderTest(
        Space(tuple(groups), spares_majority), name, needs_disks, tuple(left_out)
    )


def steps_of(space: Space) -> list[Inject | Maintenance]:
    """Return an example of each kind of fault and task that the search may use."""
    steps: list[Inject | Maintenance] = []
    for group in space.groups:
        steps += [_example(kind, group) for kind in group.kinds]
        app = "" if group.name in CONTROL_GROUPS else group.name
        steps += [Maintenance(task=task, app=app) for task in (*group.tasks, *group.routines)]
    return steps


def _example(kind: str, group: Group) -> Inject:
    options = _options_of(kind)
    return PlannedFault(id=1, kind=kind, group=group.name, role="any", options=options).step()


def without_disks(subject: SystemUnderTest, why: str) -> SystemUnderTest:
    """Remove the disk faults, after the host turned out not to support them."""
    groups = subject.space.groups
    lost = [kind for kind in DISK_KINDS if any(kind in group.kinds for group in groups)]
    subject = subject._replace(needs_disks=False)
    return _reduced(subject, [each.without(lost) for each in groups], f"{', '.join(lost)}: {why}")


def without_refused_traces(subject: SystemUnderTest, trials: Sequence[Trial]) -> SystemUnderTest:
    """Remove the crash point faults of each application that could not be traced."""
    groups = {group.name: group for group in subject.space.groups}
    traced = {trace.group for trial in trials for trace in trial.traced if trace.points}
    for fault, seen in ((e.schedule.faults[0], e.seen[0]) for e in trials if e.seen):
        is_refused = fault.kind == TRACE and fault.stage is Stage.LOAD and not seen.took_effect
        if is_refused and fault.group not in traced and groups[fault.group].point_kinds:
            groups[fault.group] = attrs.evolve(groups[fault.group], point_kinds=())
            subject = _reduced(
                subject, [*groups.values()], f"crash points of {fault.group}: {seen.evidence}"
            )
    return subject


def _reduced(subject: SystemUnderTest, groups: Sequence[Group], why: str) -> SystemUnderTest:
    space = attrs.evolve(subject.space, groups=tuple(groups))
    return subject._replace(space=space, left_out=(why, *subject.left_out))


@attrs.define
class _Abilities:
    """Checks which of the requested faults and tasks an experiment's cluster supports."""

    _experiment: Experiment
    _asked: Sequence[str]
    refused: dict[str, str] = attrs.Factory(dict)
    """The reason for each fault or task that is not supported."""
    needs_disks: bool = False

    def with_faults(self, group: Group) -> Group:
        timed = [kind for kind in self._asked if kind in KINDS or _is_plug_in(kind)]
        kinds = tuple(kind for kind in timed if self._allows(kind, group, kind))
        options = tuple((kind, _options_of(kind)) for kind in kinds if _is_plug_in(kind))
        return attrs.evolve(group, kinds=kinds, options=options)

    def with_points(self, group: Group) -> Group:
        kinds = [kind for kind in CRASHES if kind in group.kinds]
        if IO_ERROR in self._asked and not _is_plug_in(IO_ERROR):
            kinds.append(IO_ERROR)
        if not kinds or _is_plug_in(TRACE) or not self._allows(TRACE, group, "crash points"):
            return group
        if not _may_have_volumes(self._experiment):
            self.refused["crash points"] = "no pod in the setup has a data volume"
            return group
        return attrs.evolve(group, point_kinds=tuple(kinds))

    def with_tasks(self, group: Group) -> Group:
        spec, apps = self._experiment.spec, self._experiment.scenario.apps
        asked = [each for each in self._asked if not _is_plug_in(each)]
        if spec is None:
            self.refused["maintenance"] = "not supported with --simulate"
            return group
        for app in (each for each in apps if each.name == group.name):
            return attrs.evolve(
                group,
                tasks=tuple(task.name for task in app.maintenance),
                tasks_in_pods=tuple(task.name for task in app.maintenance if task.exec),
                routines=tuple(e for e in KUBERNETES_TASKS if e in asked and not app.task(e)),
            )
        if not (self._experiment.is_new and spec.raft_members):
            self.refused["maintenance"] = "needs a cluster that the search creates, with raftkv"
            return group
        if reason := distribution_of(spec).why_not("it"):
            self.refused["maintenance"] = reason
            return group
        tasks = tuple(each for each in ROUTINE_TASKS if each in asked)
        return attrs.evolve(group, routines=tasks) if group.name == "raft" else group

    def _allows(self, kind: str, group: Group, what: str) -> bool:
        try:
            probe = _checked(self._experiment, _example(kind, group))
        except Invalid as error:
            self.refused.setdefault(what, error.message)
            return False
        self.needs_disks |= self._experiment.spec is not None and clusters.wants_disks(probe)
        return True


def _is_plug_in(kind: str) -> bool:
    return kind in FAULTS and not is_ours(FAULTS[kind])


def _options_of(kind: str) -> tuple[tuple[str, Any], ...]:
    """Return a fault's required options, including `target` if it cannot be aimed at a group."""
    cls = FAULTS[kind]
    options = dict(FAULTS[kind].example)
    if "target" not in attrs.fields_dict(cls):
        options["target"] = None
    elif _is_plug_in(kind) and cls.roles:
        options.setdefault("target", f"{cls.roles[0]}-any")
    return tuple(options.items())


def _may_have_volumes(experiment: Experiment) -> bool:
    """Whether any pod may have a data volume. Only plain manifests can rule that out."""
    setup = experiment.scenario.setup
    objects = [obj for each in setup if isinstance(each, Manifests) for obj in each.objects]
    has_others = not experiment.is_new or any(isinstance(each, Run) for each in setup)
    has_operator = any(each["kind"] == "CustomResourceDefinition" for each in objects)
    return has_others or has_operator or mentions(objects, DATA_VOLUMES)


def survey_gaps(trials: Sequence[Trial]) -> Iterator[str]:
    """Describe what surveys could not observe, and which tasks had no effect."""
    for trial in trials:
        for trace in trial.traced:
            for way in trace.unseen:
                yield f"crash points of {trace.group}: its writes through {way} cannot be traced"
        for fault, seen in zip(trial.schedule.faults, trial.seen, strict=False):
            is_alone = fault.task and len(trial.schedule.faults) == 1
            if not seen.took_effect and (is_alone or fault.kind == TRACE):
                yield f"{fault.task or 'crash points'} of {fault.group}: {seen.evidence}"
    traces = [trace for trial in trials for trace in trial.traced]
    for group in {each.group for each in traces} - {each.group for each in traces if each.points}:
        yield f"crash points of {group}: no changes to files on a volume were observed"


def skipped(scope: Scope, trials: Sequence[Trial]) -> Iterator[str]:
    """Describe what the user's flags exclude."""
    if scope.until_covered:
        yield "long random and maintenance schedules: --until-covered focuses on crash points"
    if scope.skipped_stages:
        yield f"crash points of {', '.join(scope.skipped_stages)}: excluded by --skip-stages"
    points = [seen.point for trial in trials for trace in trial.traced for seen in trace.points]
    for pattern in scope.skipped_paths:
        remark = "" if any(skips(pattern, each) for each in points) else ", which matched nothing"
        yield f"crash points on {pattern}: excluded by --skip-paths{remark}"


def jobs_of(experiment: Experiment) -> int:
    """Return the limit on parallel trials, which is 1 if they could share host files or ports."""
    if experiment.spec is None or why_alone(experiment):
        return 1
    return min(clusters_max(2, is_upstream=bool(experiment.spec.upstream)), JOBS_MAX)


def limits_of(space: Space, sizes: dict[str, int]) -> Iterator[str]:
    """Describe what cannot be tried because a group is too small or its leader is unknown."""
    for group in space.groups:
        sized = attrs.evolve(group, size=sizes.get(group.name, group.size))
        if spared := [k for k in group.kinds if not roles_of(k, sized, space.spares_majority)]:
            why = f"a group of {sized.size} has no minority; use --spare-none to hit it anyway"
            yield f"{', '.join(spared)} on {group.name}: {why}"
        if group.name in sizes and sized.size > 1 and not group.has_leader:
            yield f"the leader of {group.name}: its entry in `apps` has no `leader` rule"


def _checked(experiment: Experiment, step: Inject) -> Scenario:
    """The scenario with only this step. Raises Invalid if its cluster cannot do it."""
    probe = attrs.evolve(experiment.scenario, steps=(step,))
    if experiment.spec is not None:
        clusters.check(probe, experiment.spec)
    else:
        from k8slite.lab.worlds.simulation import limits

        limits.check(probe)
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
