"""Defines the cases of the fault matrix, with their scenarios and results. Pure.

Each scenario scales up a Deployment during its fault, which exercises the watches of the controller
manager, the scheduler and a kubelet. The fault lasts until the new pod runs, every node has had
time to renew its Lease, and a leader that could not renew would have stepped down. With `long`, it
lasts until every Lease at risk would have expired. If the fault can silence a kubelet's watch, the
new pod must be created during the fault, but need only run after it.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Final, NamedTuple

from attrs import frozen

from k8slite.cluster.settings.timings import FAST, REALISTIC, Timings
from k8slite.lab.faults.values import TargetedFault
from k8slite.lab.faults.vocabulary import BUILT_IN

TIMINGS: Final = {"default": REALISTIC, "fast": FAST}
_KINDS: Final = {
    cls.kind: cls
    for cls in BUILT_IN
    if issubclass(cls, TargetedFault) and "simulation" not in cls.unavailable
}
FAULTS: Final = (*_KINDS, "partition-store")
"""Each kind of fault that can be simulated, with its defaults. `partition-store` cuts an API server
off from the store only."""
REPLICAS: Final = 2
CONTROL_PLANE: Final = ("raft", "apiserver", "scheduler", "controller-manager")


class Target(NamedTuple):
    """The components of one control plane to hit, and whether they are the leaders.

    The API server that is hit is always the one that the other components are using.
    """

    roles: tuple[str, ...]
    leads: bool


TARGETS: Final = {
    "raft-leader": Target(("raft",), leads=True),
    "raft-follower": Target(("raft",), leads=False),
    "apiserver": Target(("apiserver",), leads=False),
    "scheduler-leader": Target(("scheduler",), leads=True),
    "scheduler-standby": Target(("scheduler",), leads=False),
    "controller-manager-leader": Target(("controller-manager",), leads=True),
    "controller-manager-standby": Target(("controller-manager",), leads=False),
    "control-plane-with-leaders": Target(CONTROL_PLANE, leads=True),
    "control-plane-without-leaders": Target(CONTROL_PLANE, leads=False),
}


class Case(NamedTuple):
    """One cell of the matrix: a key of TIMINGS, a key of TARGETS, and one of FAULTS."""

    timings: str
    target: str
    fault: str

    @property
    def is_possible(self) -> bool:
        roles = TARGETS[self.target].roles
        if self.fault == "partition-store":
            return roles == ("apiserver",)
        can_hit = _KINDS[self.fault].roles
        return not can_hit or ("raftkv" in can_hit and "raft" in roles)

    def step(self, hit: Sequence[str]) -> dict[str, Any]:
        """Build the scenario step that injects the fault into these components."""
        if self.fault == "partition-store":
            return {"partition": {"target": hit, "peers": "raft-all"}}
        kind = _KINDS[self.fault]
        target = [each for each in hit if not kind.roles or each.startswith("raft")]
        return {self.fault: {**(kind.matrix_options or kind.example), "target": target}}

    def scenario(self, hit: Sequence[str], delay: float, *, long: bool) -> dict[str, Any]:
        """Build the `spec` of the case's scenario, whose fault starts after `delay` seconds."""
        timings, replicas = self.table, REPLICAS + 1

        def wait_for(field: str) -> dict[str, Any]:
            count = {"ref": "deployment/web", "jsonPath": f".status.{field}", "equals": replicas}
            return {"wait": {"until": {"object": count}, "timeout": f"{self._scaling_seconds:g}s"}}

        scaled = wait_for("replicas" if self._silences_watches else "readyReplicas")
        scale = {"sequence": [{"apply": deployment(replicas)}, scaled]}
        # The return of a component must do no harm either.
        after = timings.recovery if long else 2 * timings.raft_election
        lasts = f"{self._fault_seconds(long):g}s"
        limits: dict[str, Any] = {
            "pods": replicas,
            "recovery": f"{timings.recovery:g}s",
            "renewal": lasts,
        }
        limits["keepsLeaders"] = timings.protections.any_apiserver
        return {
            "load": [
                {"api": {"rate": 9, "reads": "0%", "keys": 9, "timeout": "2s"}},
                {"node-leases": {"rate": 2, "timeout": "2s"}},
            ],
            "steps": [
                {"wait": f"{delay:.3f}s"},
                self.step(hit),
                {"parallel": [scale, {"wait": lasts}]},
                {"heal": "all"},
                wait_for("readyReplicas"),
                {"wait": f"{after:g}s"},
            ],
            "expect": [{"undisturbed": limits}],
        }

    def _fault_seconds(self, long: bool) -> float:
        timings = self.table
        renewed = timings.node_lease_renew + timings.recovery + 1
        least = max(timings.election[1], timings.node_grace if self.is_slow else renewed)
        if not long:
            return least
        if self.on_request_path or self.target == "controller-manager-leader":
            return max(least, timings.takeover, timings.node_grace + timings.node_monitor)
        return max(least, timings.takeover)

    @property
    def _scaling_seconds(self) -> float:
        """The time in which a new pod must run."""
        takeover = self.table.takeover if TARGETS[self.target].leads else 0
        return 2 * self.table.recovery + takeover + (60 if self.is_slow else 0)

    @property
    def _silences_watches(self) -> bool:
        """Whether an API server may outlive its store member, and keep a kubelet's watch open.

        That kubelet then learns of its new pod only after the fault.
        """
        if self.table.protections.store_failover:
            return False
        if self.fault == "partition-store":
            return True
        hits_only_members = bool(_KINDS[self.fault].roles)
        return hits_only_members or TARGETS[self.target].roles == ("raft",)

    @property
    def is_slow(self) -> bool:
        """Whether the fault slows each request down, instead of making a component fail."""
        return self.fault in _KINDS and _KINDS[self.fault].limits_throughput

    @property
    def table(self) -> Timings:
        return TIMINGS[self.timings]

    @property
    def on_request_path(self) -> bool:
        """Whether API requests pass through the target."""
        return not {"raft", "apiserver"}.isdisjoint(TARGETS[self.target].roles)


def deployment(replicas: int = REPLICAS) -> dict[str, Any]:
    """The Deployment that runs during every fault."""
    labels = {"app": "web"}
    pod = {"metadata": {"labels": labels}, "spec": {"containers": [{"name": "c", "image": "web"}]}}
    spec = {"replicas": replicas, "selector": {"matchLabels": labels}, "template": pod}
    metadata = {"name": "web", "namespace": "default"}
    return {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": metadata, "spec": spec}


def cases() -> list[Case]:
    """All possible cases."""
    every = (Case(a, b, c) for a in TIMINGS for b in TARGETS for c in FAULTS)
    return [case for case in every if case.is_possible]


@frozen
class Result:
    """The outcome of a case: the longest write outage, and the messages of checks not passed."""

    case: Case
    gap_seconds: float
    violations: tuple[str, ...]
