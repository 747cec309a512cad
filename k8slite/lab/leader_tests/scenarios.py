"""Builds the scenario of each leader test. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Any, Final

import attrs

from k8slite.grammar.fields import duration_text
from k8slite.lab.checkers.leader_causes import failover_limit
from k8slite.lab.service_tests.scenarios import Backends, ServiceTest

QUESTIONS: Final = {
    "crash": "Does a pod take over in time when the leader dies?",
    "node": "Does a pod take over in time when the leader's node dies?",
    "freeze": "Does the former leader stop after it wakes up, and can it lead again?",
    "partition": "Cut off from the API, does the leader stop before its successor starts?",
    "rollout": "Does an update finish, and how long does nobody lead?",
    "control-plane": "Does work resume after the store's leader dies, and after an API outage?",
}
APP: Final = "controller"
LEADER: Final = f"leader:{APP}"
BASELINE_SECONDS: Final = 7.0
"""How long the pods are watched before a fault, to learn what the leader and standbys write."""
RECOVERY_SECONDS: Final = 60.0
"""Enough for the back-offs of a restarted container and of client-go's watches."""

Step = dict[str, Any]


@attrs.frozen(kw_only=True)
class Options:
    """The flags that shape the scenarios."""

    work: str = ""
    logs: str = ""
    max_failover: float | None = None
    max_overlap: float | None = None


@attrs.frozen(kw_only=True)
class Controller:
    """The controller under test and its surroundings."""

    replicas: Backends
    """Its pods. The `service` is the namespace and name of their workload."""
    lease: str
    lease_seconds: float
    nodes: int
    control_planes: int
    why_no_rollout: str = ""
    runtime: str = "oci"


def plan_tests(
    controller: Controller, options: Options, kinds: Sequence[str]
) -> Iterator[ServiceTest]:
    """Yield the tests of these kinds."""
    rule = {"lease": controller.lease, "logs": options.logs, "busy": bool(options.work)}
    app = {
        "name": APP,
        "pods": controller.replicas.selection,
        "leader": {key: value for key, value in rule.items() if value},
    }
    usual = failover_limit(controller.lease_seconds)
    for kind in (kind for kind in QUESTIONS if kind in kinds):
        if reason := _why_not(kind, controller):
            yield ServiceTest(kind, kind, skipped=reason)
            continue
        expect = []
        if kind != "control-plane":  # nobody can lead while the API is down
            limit = duration_text(options.max_failover or usual)
            expect.append({"failover": {"of": APP, "max": limit}})
        if kind == "freeze" and options.max_overlap is not None:
            expect.append({"twoLeaders": {"of": APP, "max": duration_text(options.max_overlap)}})
        steps = _Steps(controller, options, max(usual, options.max_failover or 0) + 2)
        spec = {
            "description": QUESTIONS[kind],
            "apps": [app],
            "load": [{"command": {"name": "work", "run": options.work}}] if options.work else [],
            "steps": [_wait(BASELINE_SECONDS), *steps.of(kind)],
            "expect": expect,
            "recoveryTimeout": duration_text(max(RECOVERY_SECONDS, usual)),
        }
        yield ServiceTest(kind, kind, {key: value for key, value in spec.items() if value})


def _why_not(kind: str, controller: Controller) -> str:
    if kind == "rollout":
        return controller.why_no_rollout
    if kind == "node" and controller.nodes < 2:
        return "the cluster has only one node: create it with --nodes 3"
    if kind in ("freeze", "partition") and len(controller.replicas.pods) < 2:
        return "a single replica has no standby that could take over: run two"
    if kind == "partition" and controller.runtime == "process":
        return "pods are plain processes, without their own network: see `k8slite doctor`"
    return ""


@attrs.frozen
class _Steps:
    _controller: Controller
    _options: Options
    _patience: float
    """How long to wait for a successor. That is just beyond the limit, which then fails."""

    def of(self, kind: str) -> list[Step]:
        standbys = len(self._controller.replicas.pods) - 1
        lease = self._controller.lease_seconds
        heal = {"heal": "all"}
        if kind == "crash":
            # With standbys the leader stays down, so that its restart cannot hide their failure.
            return self._depose("kill") if standbys else [{"kill": LEADER}, self._successor()]
        if kind == "node":
            return self._depose("kill", target=f"leader-node:{APP}")
        if kind == "freeze":
            # Killing one leader after another leaves the frozen pod no choice but to lead again.
            others = [step for _ in range(standbys) for step in self._depose("kill")]
            return [*self._depose("pause"), heal, _wait(lease * 4 / 3), self._working(), *others]
        if kind == "partition":
            # Logs show late work during the partition, but API writes only once it is healed.
            hold = [_wait(lease / 2)] if self._options.logs else []
            return [*self._depose("partition", peers="apiserver-all"), *hold, heal, _wait(lease)]
        if kind == "rollout":
            return [
                {"maintenance": {"task": "rolling-restart", "timeout": self._rollout_timeout()}}
            ]
        return list(self._control_plane())

    def _depose(self, fault: str, **options: str) -> list[Step]:
        return [{fault: {"target": LEADER, **options, "for": "inf"}}, self._successor()]

    def _successor(self) -> Step:
        timeout = duration_text(self._patience)
        return {"wait": {"until": {"failover": APP}, "timeout": timeout, "orStop": True}}

    def _working(self) -> Step:
        timeout = duration_text(max(RECOVERY_SECONDS, self._patience))
        return {"wait": {"until": {"working": APP}, "timeout": timeout}}

    def _rollout_timeout(self) -> str:
        specs = (pod.obj["spec"] for pod in self._controller.replicas.pods)
        graces = [spec.get("terminationGracePeriodSeconds", 30) for spec in specs]
        return duration_text(RECOVERY_SECONDS + sum(grace + self._patience for grace in graces))

    def _control_plane(self) -> Iterator[Step]:
        """Yield failures that the leader outlasts, and then an outage that outlasts its Lease.

        A leader that loses its Lease restarts, which would hide a worker that has died.
        """
        lease = self._controller.lease_seconds
        healthy = {"wait": {"until": "healthy"}}
        yield _wait(BASELINE_SECONDS)  # slow periodic work needs longer to show its period
        yield {"kill": {"target": "raft-leader", "for": "5s"}}
        yield healthy
        servers = [f"apiserver-{n + 1}" for n in range(self._controller.control_planes)]
        for group in filter(None, (servers[:-1], servers[-1:])):  # every connection breaks once
            yield {"kill": {"target": ",".join(group), "for": "1s"}}
            yield healthy
        yield {"pause": {"target": "apiserver-all", "for": duration_text(lease / 3)}}
        yield _wait(lease / 3 + 1)
        yield self._working()
        yield {"kill": {"target": "apiserver-all", "for": duration_text(lease)}}


def _wait(seconds: float) -> Step:
    return {"wait": duration_text(round(seconds, 1))}
