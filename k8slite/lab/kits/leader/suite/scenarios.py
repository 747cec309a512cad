"""Builds the scenario of each leader test. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final, NamedTuple

import attrs

from k8slite.grammar.fields import duration_text
from k8slite.lab.faults.kinds.leases import DELAY_SECONDS_MAX
from k8slite.lab.journal.leadership.elections import failover_limit
from k8slite.lab.kits.leader.standbys import BACKOFF_SECONDS_MAX
from k8slite.lab.objects.draining import controller_of
from k8slite.lab.suites.shared.contract import SuiteTest
from k8slite.lab.targets.pods import PodInfo

QUESTIONS: Final = {
    "crash": "Does a pod take over in time when the leader dies?",
    "node": "Does a pod take over in time when the leader's node dies?",
    "freeze": "Does the former leader stop after it wakes up, and can it lead again?",
    "partition": "Cut off from the API, does the leader stop before its Lease expires?",
    "renewal": "If only its renewals stall, does the leader stop before its Lease expires?",
    "slow-api": "How slow may the API get before the leader gives up?",
    "rollout": "Does an update finish, and how long does nobody lead?",
    "control-plane": "Does work resume after the store's leader dies, and after an API outage?",
}
DECIDED_BY_FAULT: Final = ("crash", "node")
"""In the other tests, a second bug often shows only after the first fault has ended."""
NEED_WORK: Final = ("freeze", "partition", "renewal", "control-plane")
"""The tests whose question is about the leader's work, and not only about the election."""
APP: Final = "controller"
LEADER: Final = f"leader:{APP}"
LEADER_NODE: Final = f"leader-node:{APP}"
BASELINE_SECONDS: Final = 7.0
"""How long the pods are watched before a fault, to learn what the leader and standbys write."""
STANDBY_AGE_MAX: Final = 30.0
"""Some standbys give up after one Lease duration, so they get that long, up to this limit."""
RECOVERY_SECONDS: Final = 60.0
"""Enough for the back-offs of a restarted container and of client-go's watches."""
QUICK_START_SECONDS: Final = 10.0
"""The usual limits leave room for a process that starts within this time."""
LATENCY_STEPS: Final = ((0.1, 1 / 3), (0.2, 1.0), (0.3, 1.0), (0.5, 1.0))
"""The latency and the length of each step of `slow-api`, as shares of the Lease's duration."""
LATENCY_SHARE_MIN: Final = 0.2
"""A leader must survive this step. client-go's requests time out at a third of its Lease."""
SHORT_FAULTS: Final = ("store-failover", "api-restart", "last-api-restart", "api-stall")
OUTAGE: Final = "api-outage"
LAST_CRASH: Final = "crash-after-outage"

Step = dict[str, Any]


@attrs.frozen(kw_only=True)
class Options:
    """The flags that shape the scenarios."""

    work: str = ""
    logs: str = ""
    max_failover: float | None = None
    max_overlap: float | None = None
    max_work_gap: float | None = None
    may_delete_pods: bool = False
    """Whether the cluster is temporary, so that nothing of value is in its pods."""


@attrs.frozen
class Replicas:
    """The competing pods, with their label selector and their workloads as NAMESPACE/NAME."""

    workload: str
    selector: str = ""
    pods: Sequence[PodInfo] = ()

    @property
    def namespace(self) -> str:
        return self.workload.partition("/")[0]

    @property
    def selection(self) -> str:
        return f"{self.namespace}/{self.selector}"


@attrs.frozen(kw_only=True)
class Controller:
    """The controller under test and its surroundings."""

    replicas: Replicas
    lease: str
    lease_seconds: float
    nodes: int
    control_planes: int
    why_no_rollout: str = ""
    runtime: str = "oci"
    retry_seconds: float = 0.0
    other_leases: Mapping[str, float] = attrs.field(factory=dict)
    """The duration of each further Lease that its pods hold."""
    plane_numbers: tuple[int, ...] = ()
    """The numbers of the control planes, by default from 1."""
    start_seconds: float = 0.0
    """How long its processes were seen to need before they take part in the election."""
    has_duration: bool = True
    """Whether the Lease stated `lease_seconds`. Otherwise that is only our default."""

    @property
    def slow_start(self) -> float:
        """How much longer than usual to wait for a new process."""
        return 0.0 if self.start_seconds <= QUICK_START_SECONDS else 1.5 * self.start_seconds

    @property
    def standbys(self) -> int:
        return len(self.replicas.pods) - 1

    @property
    def uses_host_network(self) -> bool:
        return any(pod.obj["spec"].get("hostNetwork") for pod in self.replicas.pods)


def plan_tests(
    controller: Controller, options: Options, kinds: Sequence[str]
) -> Iterator[SuiteTest]:
    """Yield the tests of these kinds."""
    rule = {"lease": controller.lease, "logs": options.logs, "busy": bool(options.work)}
    app = {
        "name": APP,
        "pods": controller.replicas.selection,
        "leader": {key: value for key, value in rule.items() if value},
    }
    for kind in (kind for kind in QUESTIONS if kind in kinds):
        if reason := _why_not(kind, controller):
            yield SuiteTest(kind, kind, skipped=reason)
            continue
        usual = failover_limit(controller.lease_seconds, controller.retry_seconds)
        if kind == "rollout" or not controller.standbys:  # only a new process can take over
            usual += controller.slow_start
        expect = list(_time_limits(kind, controller, options, usual))
        if kind == "freeze" and options.max_overlap is not None:
            expect.append({"twoLeaders": {"of": APP, "max": duration_text(options.max_overlap)}})
        if kind == "slow-api":
            faults = [step.name for step in _latency_steps(controller) if step.is_required]
            share = f"{LATENCY_SHARE_MIN:.0%}"
            expect.append({"leaderSurvives": {"of": APP, "faults": faults, "maxLatency": share}})
        if kind == "control-plane":
            faults = [
                name
                for name in SHORT_FAULTS
                if name != "api-restart" or controller.control_planes > 1
            ]
            expect.append({"leaderSurvives": {"of": APP, "faults": faults, "required": False}})
        if kind in NEED_WORK:
            after = {"after": OUTAGE} if kind == "control-plane" else {}
            expect.append({"workSeen": {"of": APP, **after}})
        steps = _Steps(controller, options, max(usual, options.max_failover or 0) + 2)
        recovery = max(RECOVERY_SECONDS, usual + BACKOFF_SECONDS_MAX, options.max_work_gap or 0)
        spec = {
            "description": QUESTIONS[kind],
            "apps": [app],
            "load": [{"command": {"name": "work", "run": options.work}}] if options.work else [],
            "steps": [_wait(BASELINE_SECONDS), *steps.of(kind)],
            "expect": expect,
            "recoveryTimeout": duration_text(recovery + controller.slow_start),
        }
        given: dict[str, Any] = {key: value for key, value in spec.items() if value}
        if kind != "control-plane":
            given["backgroundLoad"] = False
        test = SuiteTest(kind, kind, given, caveats=tuple(_caveats(kind, controller)))
        needs_ha = kind == "control-plane"
        yield attrs.evolve(test, needs_ha=needs_ha, may_end_early=kind in DECIDED_BY_FAULT)


def _time_limits(
    kind: str, controller: Controller, options: Options, usual: float
) -> Iterator[Step]:
    # Nobody can lead while the API is down, or while the only replica cannot renew.
    if kind == "slow-api" or (kind in ("renewal", "control-plane") and not controller.standbys):
        return
    window = {"window": {"fault": LAST_CRASH}} if kind == "control-plane" else {}
    yield {"failover": {"of": APP, "max": duration_text(options.max_failover or usual), **window}}
    if options.max_work_gap:
        yield {"workGap": {"of": APP, "max": duration_text(options.max_work_gap), **window}}


def _caveats(kind: str, controller: Controller) -> Iterator[str]:
    if not controller.has_duration:
        assumed = duration_text(controller.lease_seconds)
        yield f"the Lease stated no duration, so this test was planned for {assumed}"
    if kind == "node":
        yield "the node returned right after the takeover, without waiting to become NotReady"


class _LatencyStep(NamedTuple):
    name: str
    latency: float
    seconds: float
    is_required: bool


def _latency_steps(controller: Controller) -> list[_LatencyStep]:
    """Plan the steps of `slow-api`. A long Lease gets only the latencies that we can inject."""
    lease = controller.lease_seconds
    steps: dict[float, _LatencyStep] = {}
    for share, length in LATENCY_STEPS:
        latency = min(round(share * lease, 1), DELAY_SECONDS_MAX)
        is_required = share <= LATENCY_SHARE_MIN
        if is_required or latency not in steps:
            name = f"latency-{round(latency * 1000)}ms"
            steps[latency] = _LatencyStep(name, latency, length * lease, is_required)
    return list(steps.values())


def _why_not(kind: str, controller: Controller) -> str:
    if kind == "rollout":
        return controller.why_no_rollout
    if kind == "node" and controller.nodes < 2:
        return "the cluster has only one node: create it with --nodes 3"
    if kind in ("freeze", "partition") and not controller.standbys:
        return "a single replica has no standby that could take over: run two"
    if kind == "partition" and controller.runtime == "process":
        return "pods are plain processes, without their own network: see `k8slite doctor`"
    nodes = {pod.node for pod in controller.replicas.pods}
    if kind == "partition" and controller.uses_host_network and len(nodes) < 2:
        return "with hostNetwork, the whole node is cut off, and no standby runs on another node"
    return ""


@attrs.frozen
class _Steps:
    _controller: Controller
    _options: Options
    _patience: float
    """How long to wait for a successor. That is just beyond the limit, which then fails."""

    def of(self, kind: str) -> list[Step]:
        standbys = self._controller.standbys
        lease = self._controller.lease_seconds
        aging = [_wait(min(lease, STANDBY_AGE_MAX))] if standbys else []
        if kind == "crash" and not standbys:
            return [{"kill": LEADER}, self._successor()]
        if kind == "crash":  # the leader stays down, so that its restart cannot hide a failure
            return [*aging, *self._depose("kill")]
        if kind == "node":
            return [*aging, *self._depose("kill", target=LEADER_NODE)]
        if kind == "freeze":
            # Killing one leader after another leaves the frozen pod no choice but to lead again.
            others = [step for _ in range(standbys) for step in self._depose("kill")]
            return [*self._disturb("pause", 0), _wait(lease * 4 / 3), self._working(), *others]
        # These faults last for a fixed time, so that a quick standby does not change what is seen.
        if kind == "partition":
            target = LEADER_NODE if self._controller.uses_host_network else LEADER
            cut = self._disturb("partition", lease * 3 / 2, target=target, peers="apiserver-all")
            return [*cut, _wait(lease)]
        if kind == "renewal":
            return [*self._disturb("stall-leases", lease * 5 / 3), _wait(lease / 3)]
        if kind == "slow-api":
            return list(self._slow_api())
        if kind == "rollout":
            return [
                {"maintenance": {"task": "rolling-restart", "timeout": self._rollout_timeout()}}
            ]
        return list(self._control_plane())

    def _slow_api(self) -> Iterator[Step]:
        """Slow the Lease writes of all pods. A step may be short, or begin while nobody leads."""
        for step in _latency_steps(self._controller):
            slow = {"name": step.name, "by": duration_text(step.latency), "allowIdle": True}
            yield {"stall-leases": {"target": f"app:{APP}", **slow, "for": "inf"}}
            yield _wait(step.seconds)
            yield {"heal": "all"}

    def _depose(self, fault: str, **options: str) -> list[Step]:
        return [{fault: {"target": LEADER, **options, "for": "inf"}}, self._successor()]

    def _disturb(self, fault: str, seconds: float, **options: str) -> Iterator[Step]:
        """Hit the leader for at least so long, and until all of its Leases could change hands."""
        retry = self._controller.retry_seconds
        others = self._controller.other_leases.values()
        seconds = max([seconds, *(failover_limit(duration, retry) for duration in others)])
        yield {fault: {"target": LEADER, **options, "for": "inf"}}
        if seconds:
            yield _wait(seconds)
        if self._controller.standbys:
            yield self._successor(waited=seconds)
        yield {"heal": "all"}

    def _successor(self, waited: float = 0.0) -> Step:
        timeout = duration_text(max(1.0, round(self._patience - waited, 1)))
        return {"wait": {"until": {"failover": APP}, "timeout": timeout, "orStop": True}}

    def _working(self) -> Step:
        seconds = max(RECOVERY_SECONDS, self._patience + BACKOFF_SECONDS_MAX)
        timeout = duration_text(seconds + self._controller.slow_start)
        return {"wait": {"until": {"working": APP}, "timeout": timeout}}

    def _rollout_timeout(self) -> str:
        specs = (pod.obj["spec"] for pod in self._controller.replicas.pods)
        graces = [spec.get("terminationGracePeriodSeconds", 30) for spec in specs]
        return duration_text(RECOVERY_SECONDS + sum(grace + self._patience for grace in graces))

    def _control_plane(self) -> Iterator[Step]:
        """Yield failures that the leader outlasts, and then an outage that outlasts its Lease.

        A leader that loses its Lease restarts, which would hide a worker that has died. If it
        then leads again, only its crash shows whether a standby would still take over.
        """
        lease = self._controller.lease_seconds
        healthy = {"wait": {"until": "healthy"}}
        yield _wait(BASELINE_SECONDS)  # slow periodic work needs longer to show its period
        yield {"kill": {"name": "store-failover", "target": "raft-leader", "for": "5s"}}
        yield healthy
        numbers = self._controller.plane_numbers or range(1, self._controller.control_planes + 1)
        servers = [f"apiserver-{number}" for number in numbers]
        groups = {"api-restart": servers[:-1], "last-api-restart": servers[-1:]}
        for name, group in groups.items():  # every connection breaks once
            if not group:
                continue
            yield {"kill": {"name": name, "target": ",".join(group), "for": "1s"}}
            yield healthy
        yield {
            "pause": {
                "name": "api-stall",
                "target": "apiserver-all",
                "for": duration_text(lease / 3),
            }
        }
        yield _wait(lease / 3 + 1)
        yield self._working()
        yield {"kill": {"name": OUTAGE, "target": "apiserver-all", "for": duration_text(lease)}}
        if self._controller.standbys:
            yield healthy
            yield self._working()
            yield from self._depose("kill", name=LAST_CRASH)
            pods = self._controller.replicas.pods
            if self._options.may_delete_pods and all(map(controller_of, pods)):
                # The outage has built up a crash back-off, and `crash` tests a restart in place.
                yield {"maintenance": {"task": "delete-pods", "target": f"hit:{LAST_CRASH}"}}


def _wait(seconds: float) -> Step:
    return {"wait": duration_text(round(seconds, 1))}
