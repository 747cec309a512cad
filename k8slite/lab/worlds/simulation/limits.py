"""Rejects scenario features that cannot be simulated, before anything starts."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from k8slite.cluster.options.description import KEYS
from k8slite.grammar.fields import Invalid, Key
from k8slite.lab.base.command_field import NOT_SIMULATED
from k8slite.lab.checkers.conditions.command import CommandProbe
from k8slite.lab.checkers.conditions.http import HttpProbe
from k8slite.lab.faults.kinds.network import NetworkFault
from k8slite.lab.faults.mesh import ChaosMesh
from k8slite.lab.faults.values import Fault, Platform
from k8slite.lab.faults.vocabulary import targets_of
from k8slite.lab.scenario.addresses import addresses_in
from k8slite.lab.scenario.references import check_targets
from k8slite.lab.scenario.steps import Inject, Maintenance, Run, WaitUntil, walk
from k8slite.lab.scenario.values import Scenario, WantedCluster
from k8slite.lab.targets.apps import App
from k8slite.lab.targets.notation import (
    CONTROL_ROLES,
    LeaseHolder,
    Named,
    Role,
    Target,
    Zone,
    parts_of,
)
from k8slite.lab.targets.pods import Pods
from k8slite.lab.targets.resolution import Process, Snapshot
from k8slite.lab.workloads.workload import Abilities
from k8slite.lab.world import NO_SERVICES
from k8slite.lab.worlds.simulation.config import ClusterConfig

NODES_MAX: Final = 250
SIMULATED: Final = (
    "control_planes", "nodes", "zones", "fast", "realistic", "runtime", "proxy", "isolated_nodes",
    "allow_egress",
)  # fmt: skip
"""The options of a cluster that a simulation has, or that do not matter to it."""
REMEDY: Final = "leave it out, or run without --simulate"
NO_POD_TRAFFIC: Final = (
    "simulated pods run no programs: they only answer the `http` load and probes, which come from "
    "nodes, so there is no traffic between these ends"
)
COMPONENT_LEASES: Final = ("kube-scheduler", "kube-controller-manager")


def config_of(cluster: WantedCluster) -> ClusterConfig:
    """The simulated counterpart of a cluster. Its runtime and its kind of proxy do not matter."""
    return ClusterConfig.like_up(
        control_planes=cluster.control_planes,
        nodes=cluster.node_count,
        zones=cluster.zones,
        fast=cluster.fast,
    )


def check(scenario: Scenario) -> None:
    """Raise Invalid, with the path in the file, for the first thing that cannot be simulated."""
    for name, value in scenario.cluster.options.items():
        if name not in SIMULATED or isinstance(value, tuple):
            what = "settings of single nodes" if name == "nodes" else "such option"
            raise Invalid(f"a simulation has no {what}: {REMEDY}", "spec", "cluster", KEYS[name])
    if scenario.cluster.node_count > NODES_MAX:
        raise Invalid(f"a simulation has at most {NODES_MAX} nodes", "spec", "cluster", "nodes")
    services = scenario.cluster.node_count > 0 and scenario.cluster.proxy != "none"
    scenario.check_loads(Abilities(simulated=True, services=services), f": {REMEDY}")
    for path, _ in addresses_in(scenario):
        raise Invalid(f"a simulation has no virtual addresses: {REMEDY}", *path)
    for path, part in _parts(scenario):
        if reason := _why_not(part, scenario.cluster):
            raise Invalid(reason if "--simulate" in reason else f"{reason}: {REMEDY}", *path)
    check_targets(scenario, _snapshot_of(config_of(scenario.cluster)))


def _parts(scenario: Scenario) -> Iterator[tuple[tuple[Key, ...], object]]:
    lists = {"setup": scenario.setup, "apps": scenario.apps, "expect": scenario.expect}
    for key, parts in lists.items():
        for index, part in enumerate(parts):
            yield ("spec", key, index), part.until if isinstance(part, WaitUntil) else part
    for path, step in walk(scenario.steps, "spec", "steps"):
        yield path, step.until if isinstance(step, WaitUntil) else step


def _why_not(part: object, cluster: WantedCluster) -> str:
    if isinstance(part, Run | CommandProbe):
        return NOT_SIMULATED
    if isinstance(part, Maintenance):
        return "maintenance needs real processes"
    if isinstance(part, App) and part.leader and (part.leader.exec or part.leader.http):
        return "simulated pods run no programs, so they cannot be asked whether they lead"
    if isinstance(part, HttpProbe) and part.url:
        return "a simulation reaches no URL, only its own Services"
    if isinstance(part, HttpProbe) and (part.contains or part.status not in (None, 200)):
        return "simulated pods run no programs: each answers with the status 200 and its name"
    if isinstance(part, HttpProbe) and (not cluster.node_count or cluster.proxy == "none"):
        return NO_SERVICES
    if isinstance(part, Inject):
        platform = Platform("simulation", cluster.control_planes)
        return part.fault.why_not(platform) or _why_not_target(part.fault)
    return ""


def _why_not_target(fault: Fault) -> str:
    if isinstance(fault, ChaosMesh):
        return NO_POD_TRAFFIC if fault.manifest.fault.peers else ""
    for target in targets_of(fault):
        if isinstance(target, LeaseHolder) and not _is_of_component(target):
            return f"simulated pods run no programs, so nothing holds {target}"
    if not isinstance(fault, NetworkFault):
        return ""
    if not (fault.is_divided or fault.peers):
        return ""
    targets = targets_of(fault)
    has_nodes = any(_is_node(each) or isinstance(each, Zone) for each in targets)
    near = [*parts_of(fault.target)]
    far = [*parts_of(fault.peers)]
    ends = [targets] if fault.is_divided else [near, far]
    only_pods = any(all(isinstance(each, Pods) for each in end) for end in ends)
    return NO_POD_TRAFFIC if only_pods and not has_nodes else ""


def _is_node(target: Target) -> bool:
    return isinstance(target, Named | Role) and target.role == "node"


def _is_of_component(lease: LeaseHolder) -> bool:
    is_elected = lease.namespace == "kube-system" and lease.name in COMPONENT_LEASES
    return is_elected or lease.namespace == "kube-node-lease"


def _snapshot_of(config: ClusterConfig) -> Snapshot:
    """The components of a cluster that has not started, with the first of each role leading."""
    processes = [
        Process(f"{role}-{number}", role, "", config.zone_of(number), leading=number == 1)
        for role in CONTROL_ROLES
        for number in range(1, config.apiservers + 1)
    ]
    processes += [
        Process(f"{role}-{number}", role, f"node-{number}", config.zone_of(number))
        for role in ("kubelet", "proxy")
        for number in range(1, config.nodes + 1)
    ]
    return Snapshot(tuple(processes))
