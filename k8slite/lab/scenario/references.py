"""Checks that the parts of a scenario fit each other and the cluster. Pure."""

from __future__ import annotations

import contextlib
import random
from collections.abc import Mapping

from k8slite.grammar.fields import Invalid, at, unknown
from k8slite.lab import checkers as judging
from k8slite.lab.faults.kinds.calls import awaited_moment, may_join_later
from k8slite.lab.faults.values import Fault, resolve
from k8slite.lab.faults.vocabulary import targets_of
from k8slite.lab.scenario.steps import (
    AppCondition,
    Ended,
    FailedOver,
    Heal,
    Inject,
    Maintenance,
    Serving,
    WaitUntil,
    walk,
)
from k8slite.lab.scenario.values import Scenario
from k8slite.lab.targets.apps import OF_LEADER, RESERVED, AppPods, require_app
from k8slite.lab.targets.notation import Named, Role, Several, Target, parts_of
from k8slite.lab.targets.pods import Pods
from k8slite.lab.targets.resolution import NoTarget, NotNow, Snapshot, resolve_target
from k8slite.lab.targets.tasks import CLUSTER_TASKS, FORCE_QUORUM, REMOVE, REPLACE
from k8slite.lab.workloads.application.load import ApplicationLoad


def check_references(scenario: Scenario) -> None:
    """Raise Invalid, with a path below `spec`, for a name that stands for nothing."""
    steps = list(walk(scenario.steps, "steps"))
    faults = [step for _, step in steps if isinstance(step, Inject)]
    loads = [word for load in scenario.loads for word in (load.name, load.kind)]
    names = [word for step in faults for word in (step.name, step.fault.kind) if word]
    tasks = [step for _, step in steps if isinstance(step, Maintenance)]
    names += [word for step in tasks for word in (step.name, "maintenance") if word]
    with at("expect"):
        judging.check_references(scenario.expect, dict.fromkeys(loads), dict.fromkeys(names))
    _check_apps(scenario)
    _check_clients(scenario)
    for path, step in steps:
        if isinstance(step, Heal) and step.which != "all" and not any(map(step.ends, faults)):
            words = ["all"]
            for each in faults:
                words += [each.name, each.fault.kind, *map(str, targets_of(each.fault))]
            known = dict.fromkeys(filter(None, words))
            raise Invalid(unknown("fault", step.which, known), *path, "heal")
        if isinstance(step, WaitUntil) and isinstance(step.until, Ended):
            given = [each.name for each in faults] + [each.name for each in tasks]
            if step.until.name not in given:
                problem = unknown("step", step.until.name, list(filter(None, given)))
                raise Invalid(problem, *path, "wait", "until", "ended")
        if isinstance(step, Inject) and step.is_at_first_start:
            with at(*path, step.fault.kind, "target"):
                _check_first_start(step)


def _check_first_start(step: Inject) -> None:
    for target in step.fault.targets():
        is_role = isinstance(target, AppPods) and target.which != "app"
        if is_role or not (isinstance(target, Pods) and target.follows):
            raise Invalid(f"there is no {target} before the first start: aim at app:NAME")


def _check_clients(scenario: Scenario) -> None:
    """Check that each client has an application, and each `client` leader rule a client."""
    loads: dict[str, ApplicationLoad] = {}
    for index, load in enumerate(scenario.loads):
        if isinstance(load, ApplicationLoad):
            with at("load", index, load.kind):
                loads.setdefault(load.app_among(scenario.apps).name, load)
    for index, app in enumerate(scenario.apps):
        if not (app.leader and app.leader.client):
            continue
        with at("apps", index, "leader", "client"):
            if app.name not in loads:
                raise Invalid(f"needs a load of {app.name} with a `client`, which it can ask")
            client = loads[app.name].client
            if client.use and not client.engine.creates_data:
                instead = f"{{database: {client.engine.name}}}"
                raise Invalid(f"the client {client.use} is asked with the rule {instead}")


def _check_apps(scenario: Scenario) -> None:
    """Check the applications that steps and checks name."""
    apps = {app.name: app for app in scenario.apps}
    earlier: dict[str, Inject] = {}
    for path, step in walk(scenario.steps, "steps"):
        if isinstance(step, WaitUntil) and isinstance(step.until, AppCondition):
            with at(*path, "wait", "until", step.until.kind):
                if not isinstance(step.until, FailedOver):
                    needs_leader = not isinstance(step.until, Serving)
                    require_app(apps, step.until.app, needs_leader=needs_leader)
                elif step.until.app not in RESERVED:
                    require_app(apps, step.until.app, needs_leader=True, others=RESERVED)
        targets = step.fault.targets() if isinstance(step, Inject) else []
        if isinstance(step, Maintenance):
            targets = list(parts_of(step.target))
            with at(*path, "maintenance"):
                if step.app_among(scenario.apps) is None and step.task in CLUSTER_TASKS:
                    _check_control_planes(step, earlier)
                    targets = [part for part in targets if not _is_hit(part)]
        for target in targets:
            if isinstance(target, AppPods):
                with at(*path):
                    if target.which == "hit":
                        _check_hit(target.app, earlier)
                    else:
                        require_app(apps, target.app, needs_leader=target.which in OF_LEADER)
        if isinstance(step, Inject) and step.name:
            earlier[step.name] = step
    for index, entry in enumerate(scenario.expect):
        with at("expect", index, entry.kind):
            entry.check_apps(apps)


def _is_hit(target: Target) -> bool:
    return isinstance(target, AppPods) and target.which == "hit"


def _check_control_planes(step: Maintenance, earlier: Mapping[str, Inject]) -> None:
    """Check the target of a task that changes k8slite's own control plane."""
    is_forced = step.task == FORCE_QUORUM
    if is_forced and isinstance(step.target, Role | Several):
        raise Invalid(
            "must be a control plane by its name: the survivor, such as raftkv-1", "target"
        )
    if step.task not in (REMOVE, REPLACE, FORCE_QUORUM):
        return  # released scenarios may give the other tasks a target, which has no effect
    for part in parts_of(step.target):
        match part:
            case Named(role="control-plane" | "raftkv"):
                pass
            case Role(role="control-plane" | "raftkv", which="leader" | "follower"):
                pass
            case AppPods(which="hit", app=name):
                _check_hit(name, earlier, are_pods=False)
            case _:
                examples = "control-plane-1, raft-leader or raft-follower"
                raise Invalid(f"must be a control plane, such as {examples}", "target")


def _check_hit(name: str, earlier: Mapping[str, Inject], *, are_pods: bool = True) -> None:
    """Check the target `hit:NAME` against the named faults above it."""
    if name not in earlier:
        hint = f" Give an earlier fault `name: {name}`."
        raise Invalid(unknown("earlier step", name, earlier) + hint)
    if not are_pods and all(isinstance(part, Pods) for part in earlier[name].fault.targets()):
        raise Invalid(f"must be a control plane, but the step {name} is not aimed at any", "target")
    if are_pods and not earlier[name].fault.aims_at_pods:
        raise Invalid(f"hit:{name} stands for pods, but the step {name} is not aimed at any")


def check_targets(scenario: Scenario, snapshot: Snapshot) -> None:
    """Raise Invalid for a fault that a cluster with these components can never have."""
    count = len({process.control_plane for process in snapshot.processes} - {""})
    if count and count < scenario.min_control_planes:
        least = scenario.min_control_planes
        raise Invalid(
            f"this scenario needs at least {least} control planes, but the cluster has {count}. "
            f"To add some to a running cluster, use `k8slite scale --control-planes {least}`",
            "spec",
            "minControlPlanes",
        )
    for path, step in walk(scenario.steps, "spec", "steps"):
        if isinstance(step, Inject):
            try:
                with contextlib.suppress(NotNow):
                    _resolve_now(step.fault, snapshot)
            except NoTarget as error:
                raise Invalid(str(error), *path, step.fault.kind, "target") from None


def _resolve_now(fault: Fault, snapshot: Snapshot) -> None:
    if not awaited_moment(fault):
        resolve(fault, snapshot, random.Random(0))
        return
    for target in fault.targets():
        if not may_join_later(target):
            resolve_target(target, snapshot, random.Random(0))
