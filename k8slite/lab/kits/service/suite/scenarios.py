"""Builds the scenario of each service test. Pure."""

from __future__ import annotations

import math
from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import Any, Final

import attrs

from k8slite.api import meta
from k8slite.api.meta import Obj
from k8slite.api.selectors import from_object
from k8slite.cluster.settings.timings import Timings
from k8slite.grammar.fields import Invalid, duration_text, unknown
from k8slite.lab.checkers.fixes.scheduling import HOSTNAME, SEPARATING_KEYS, ZONE, tighten
from k8slite.lab.checkers.windows import PROPAGATION_SECONDS
from k8slite.lab.kits.service.suite import waits
from k8slite.lab.objects.draining import controller_of, is_drained, unprotected
from k8slite.lab.objects.hooks import is_recreated, upgrade_caveat
from k8slite.lab.objects.replacement import min_ready_seconds
from k8slite.lab.objects.servers import has_ephemeral_data, spread_rules_of
from k8slite.lab.scenario.steps import NOTICED, RESTARTED
from k8slite.lab.suites.shared.contract import SuiteTest
from k8slite.lab.targets.pods import PodInfo
from k8slite.lab.workloads.http import HttpLoad
from k8slite.lab.workloads.table import LOAD

QUESTIONS: Final = {
    "crash": "Does the service stay up when one pod crashes?",
    "node": "Does the service serve again once Kubernetes has noticed the loss of a node?",
    "zone": "Does the service serve again once Kubernetes has noticed the loss of a zone?",
    "dependency": "Does the service recover, without restarts, from an outage of a dependency?",
    "drain": "Does draining the nodes in turn drop requests, or never finish?",
    "rollout": "Does a rolling update drop requests?",
}
"""The tests in their order on a shared cluster. Those that move pods come last, so that the others
find the pods where the user's manifests have put them."""
APP: Final = "service"
MEASURED_SECONDS: Final = 7.0
PROPAGATION_DELAY: Final = 2.0
"""Long enough for many requests, and well below the usual preStop sleep of 5 seconds."""
REPLACEMENT_DELAY: Final = 10.0
"""How late a drain lets unprotected pods start again. Many images take longer to pull."""
UNDELAYED_PROXY: Final = (
    "the pods have no preStop hook, and this cluster cannot slow a proxy that watches the "
    "endpoints itself: add a preStop sleep, or test in containers and without --upstream"
)
RACING_CONNECTIONS: Final = 15
"""How many new connections must meet a terminating pod, if each has an even chance to miss it."""
ROUNDS_MAX: Final = 3
RECOVERY_SECONDS: Final = 120.0
STRAY_ERRORS: Final = "5%"
"""After a node loss, conntrack still sends a few of the pods' own connections to dead pods."""
NO_ERRORS: Final = {"load": "http", "max": "0%"}


def unenforced_spread(pods: Sequence[PodInfo], place: str) -> str:
    """Return a caveat unless a rule keeps these pods from sharing one `node` or `zone`."""
    keys = SEPARATING_KEYS[place]
    selectors = [pod.obj["spec"].get("nodeSelector", {}) for pod in pods]
    is_pinned = any(len({labels.get(key) for labels in selectors} - {None}) > 1 for key in keys)
    if is_pinned or any(key in keys for pod in pods for key in _enforced_keys(pod, pods)):
        return ""
    rules = (rule for pod in pods for rule in spread_rules_of(pod.obj))
    fix = tighten(rules, place) or (
        "add a topology spread constraint with DoNotSchedule, or required pod anti-affinity, "
        f"on {keys[0]}"
    )
    return (
        "nothing enforces the placement that this relied on, so all replicas may share one "
        f"{place}: {fix}"
    )


def _enforced_keys(pod: PodInfo, pods: Sequence[PodInfo]) -> Iterator[str]:
    """Yield the topology keys by which the scheduler must separate a pod from another."""
    spec = pod.obj["spec"]
    if controller_of(pod).get("kind") == "DaemonSet":
        yield ZONE
    ports = (port for container in spec["containers"] for port in container.get("ports", ()))
    if any(port.get("hostPort") for port in ports):
        yield HOSTNAME
    repulsion = spec.get("affinity", {}).get("podAntiAffinity", {})
    for term in repulsion.get("requiredDuringSchedulingIgnoredDuringExecution", ()):
        if _count(term.get("labelSelector"), [other for other in pods if other != pod]):
            yield term["topologyKey"]
    for rule in spec.get("topologySpreadConstraints", ()):
        is_binding = _count(rule.get("labelSelector"), pods) > rule["maxSkew"]
        if is_binding and rule["whenUnsatisfiable"] == "DoNotSchedule":
            yield rule["topologyKey"]


def _count(selector: Obj | None, pods: Sequence[PodInfo]) -> int:
    return sum(from_object(selector).matches(pod.labels) for pod in pods)


@attrs.frozen
class Backends:
    """A Service, as NAMESPACE/NAME, with its label selector and its pods."""

    service: str
    selector: str = ""
    pods: Sequence[PodInfo] = ()
    has_ended_pods: bool = False
    """Whether the selector also matches pods that have ended, such as evicted ones."""

    @property
    def namespace(self) -> str:
        return self.service.partition("/")[0]

    @property
    def selection(self) -> str:
        return f"{self.namespace}/{self.selector}"


@attrs.frozen(kw_only=True)
class Deployed:
    """The Service under test and its surroundings."""

    own: Backends
    dependencies: Sequence[Backends] = ()
    proxy: Backends | None = None
    """The Service of --via, unless it is a dependency too. No test hits its pods."""
    zones: Mapping[str, str]
    """The zone of each schedulable node."""
    timings: Timings
    why_no_rollout: str = ""
    rolled: Mapping[str, str] = attrs.field(factory=dict)
    """For each dependency that is a Deployment with several replicas, why not to roll it, or ""."""
    workloads: Sequence[Obj] = ()
    budgets: Sequence[Obj] = ()
    """The PodDisruptionBudgets of all namespaces."""
    neighbors: Sequence[PodInfo] = ()
    """The other pods that a drain of all nodes would evict."""
    hooks: Sequence[Obj] = ()
    """The cluster's workloads that are Helm hooks."""
    skipped: Sequence[Obj] = ()
    """The objects of the manifests that the test cluster cannot serve."""
    lone_node: str = ""
    """The node that the `node` test would kill, if the `zone` test would kill only that node."""
    job_problem: str = ""
    """Names a Job that would take requests during a real upgrade. The tests never rerun a Job."""
    keeps_data: bool = False
    """Whether the cluster is the user's, so that the data in its pods may matter."""
    has_pod_network: bool = True
    """False if pods are plain processes, whose probes no partition affects."""
    is_upstream: bool = False

    @property
    def can_delay_endpoints(self) -> bool:
        """Kubernetes' own controllers cannot, and the userspace proxy would retry the requests."""
        return self.has_pod_network and not self.is_upstream

    def workloads_of(self, pods: Sequence[PodInfo]) -> list[Obj]:
        """Return the workloads whose templates have the labels of these pods."""
        found = []
        for workload in (*self.workloads, *self.hooks):
            labels = workload["spec"].get("template", {}).get("metadata", {}).get("labels")
            if labels and any(labels.items() <= pod.labels.items() for pod in pods):
                found.append(workload)
        return found


def why_not_deleted(pod: PodInfo, *, keeps_data: bool) -> str:
    """Say why a pod must not be deleted just to get a new one, or return ""."""
    if not controller_of(pod) or controller_of(pod)["kind"] == "Job":
        return "nothing is sure to replace its pod"
    if keeps_data and has_ephemeral_data(pod.obj):
        return "deleting its pod would delete its data"
    return ""


@attrs.frozen(kw_only=True)
class Demands:
    """How hard the tests are."""

    propagation_delay: float = PROPAGATION_DELAY
    optional: Collection[str] = ()
    """The dependencies without which no request may fail."""


def plan_tests(
    deployed: Deployed,
    load: Mapping[str, Any],
    kinds: Sequence[str],
    demands: Demands | None = None,
) -> Iterator[SuiteTest]:
    """Yield the tests of these kinds. `load` has the options of their `http` load."""
    planner = _Planner(deployed, load, demands or Demands())
    for kind in (kind for kind in QUESTIONS if kind in kinds):
        if kind == "dependency":
            yield from planner.dependency_tests()
        elif reason := _why_not(kind, deployed, deployed.own):
            yield SuiteTest(kind, kind, skipped=reason)
        elif kind == "crash":
            yield planner.crash_test()
        elif kind in ("drain", "rollout"):
            yield planner.maintenance_test(kind)
        elif not (deployed.lone_node and {"node", "zone"} <= {*kinds}):
            yield planner.loss_test(kind, [kind])
        elif kind == "node":
            yield planner.loss_test(kind, ["node", "zone"])
        else:
            reason = f"it would repeat the node test: {deployed.lone_node} is alone in its zone"
            yield SuiteTest(kind, kind, skipped=reason)
    if "dependency" in kinds or "rollout" in kinds:
        yield from planner.dependency_rollouts()


def selected(tests: Sequence[SuiteTest], words: Sequence[str]) -> list[SuiteTest]:
    """Return the tests that --only selects by kind or by name. Raises Invalid."""
    names = [test.name for test in tests]
    for word in words:
        if word not in QUESTIONS and word not in names:
            raise Invalid(f"--only: {unknown('test', word, names)}")

    def is_selected(test: SuiteTest) -> bool:
        is_of_dependency = test.name != test.kind and "dependency" in words
        return test.name in words or test.kind in words or is_of_dependency

    return list(filter(is_selected, tests))


def _why_not(kind: str, deployed: Deployed, victim: Backends) -> str:
    if kind == "rollout":
        return deployed.why_no_rollout
    if kind in ("node", "drain") and len(deployed.zones) < 2:
        return "the cluster has only one schedulable node: create it with --nodes 3"
    if kind == "drain":
        is_evicted = any(map(is_drained, victim.pods))
        return "" if is_evicted else "a drain evicts neither DaemonSet pods nor bare pods"
    if kind == "zone" and len(set(deployed.zones.values())) < 2:
        return "the cluster has only one zone: create it with --zones 3"
    if not victim.pods:
        return f"{victim.service} has no pods in this cluster that could be stopped"
    if kind == "dependency" and any(pod in deployed.own.pods for pod in victim.pods):
        return f"{victim.service} is served by the same pods"
    mortal = (pod for pod in victim.pods if pod.obj["spec"].get("restartPolicy") == "Never")
    return next(
        (f"{pod.name} would not come back: its restartPolicy is Never" for pod in mortal), ""
    )


@attrs.frozen
class _Planner:
    deployed: Deployed
    load: Mapping[str, Any]
    demands: Demands

    @property
    def _http(self) -> HttpLoad:
        http: HttpLoad = LOAD.read({"http": {"service": self.deployed.own.service, **self.load}})
        return http

    def _test(
        self, kind: str, steps: list[Any], expect: list[Any], *caveats: str, recovery: float = 0.0
    ) -> SuiteTest:
        own = self.deployed.own
        recovery = recovery or max(RECOVERY_SECONDS, waits.start_seconds(own.pods))
        load = dict(self.load)
        if kind == "drain" and self.deployed.dependencies:  # it stops unrelated Services too
            load["dependsOn"] = [other.service for other in self.deployed.dependencies]
        spec = {
            "description": QUESTIONS[kind],
            "apps": [{"name": APP, "pods": own.selection}],
            "load": [{"http": load}],
            "backgroundLoad": False,
            "steps": [{"wait": "2s"}, *steps],
            "recoveryTimeout": duration_text(recovery + self._http.timeout),
            "expect": [*expect, *_untested([_missing_scale_down(self.deployed)])],
        }
        return SuiteTest(kind, kind, spec, caveats=tuple(filter(None, caveats)))

    def crash_test(self) -> SuiteTest:
        seconds = self.deployed.timings.container_poll + PROPAGATION_SECONDS + MEASURED_SECONDS
        noticed = {"errors": {**NO_ERRORS, "window": "noticed"}}
        restart = {"errors": {"name": "restart", **NO_ERRORS, "window": "after"}}
        return self._test("crash", [_kill(f"any:{APP}", seconds)], [noticed, restart])

    def loss_test(self, kind: str, stands_for: Sequence[str]) -> SuiteTest:
        timings = self.deployed.timings
        # The controller sees the last heartbeat up to a period late, and the silence as well.
        detection = timings.node_grace + 2 * timings.node_monitor
        steps = [
            {"kill": {"target": f"{kind}-of:{APP}", "for": "inf"}},
            _until(NOTICED, detection),
            {"wait": duration_text(PROPAGATION_SECONDS + MEASURED_SECONDS)},
            {"heal": "all"},
        ]
        serves = {"errors": {**NO_ERRORS, "window": "noticed", "max": STRAY_ERRORS}}
        caveats = (unenforced_spread(self.deployed.own.pods, place) for place in stands_for)
        return attrs.evolve(self._test(kind, steps, [serves], *caveats), may_end_early=True)

    def maintenance_test(self, kind: str) -> SuiteTest:
        deployed = self.deployed
        delay = self.demands.propagation_delay
        evicted = deployed.own.pods
        task: dict[str, Any] = {"task": "rolling-restart", "mustFinish": True}
        caveats = [upgrade_caveat(deployed.workloads_of(evicted))]
        gaps = [deployed.job_problem, upgrade_caveat(self._recreated_hooks())]
        if kind == "drain":
            task = {"task": "drain", "allNodes": True}
            task["replacementDelay"] = duration_text(REPLACEMENT_DELAY)
            caveats = []
            gaps = list(self._spared_dependencies())
            if deployed.keeps_data:  # other pods of a user's cluster are not ours to evict
                task["appOnly"] = True
                caveats.append(_spared_text(deployed))
            else:
                evicted = [*evicted, *deployed.neighbors]
                task["wholeCluster"] = True  # a dependency may be alone on its node
                if deployed.proxy:
                    task["spare"] = f"pods:{deployed.proxy.selection}"
                    caveats.append(_spared_proxy_text(deployed.proxy, deployed))
        per_pod = waits.grace_seconds(evicted) + waits.start_seconds(evicted)
        per_pod += min_ready_seconds(deployed.workloads)
        task["propagationDelay"] = duration_text(delay)
        task["timeout"] = duration_text(max(RECOVERY_SECONDS, per_pod * len(evicted)))
        if not delay:
            caveats.append("without a propagation delay, a missing preStop sleep may pass")
        elif self._may_outrun_delay() and deployed.can_delay_endpoints:
            task["delayEndpoints"] = True
        elif self._may_outrun_delay() and not _has_pre_stop_hook(deployed.own):
            gaps.append(UNDELAYED_PROXY)
        steps = [{"maintenance": dict(task)} for _ in range(self._rounds())]
        expect = [{"errors": dict(NO_ERRORS)}, *_untested(gaps)]
        caveats = [text for text in caveats if text not in gaps]
        return attrs.evolve(self._test(kind, steps, expect, *caveats), propagation_delay=delay)

    def _required(self) -> list[Backends]:
        others = self.deployed.dependencies
        return [other for other in others if other.service not in self.demands.optional]

    def _recreated_hooks(self) -> list[Obj]:
        """The workloads that the service needs, and that `helm upgrade` would delete first."""
        pods = [pod for each in (self.deployed.own, *self._required()) for pod in each.pods]
        return list(filter(is_recreated, self.deployed.workloads_of(pods)))

    def _spared_dependencies(self) -> Iterator[str]:
        """Describe each required dependency that a real drain would stop, and ours must spare."""
        deployed = self.deployed
        for other in self._required():
            if not all(map(controller_of, other.pods)):
                yield (
                    f"the drain spared a pod of {other.service}, which a real drain would delete "
                    "for good: run it in a Deployment or a StatefulSet"
                )
            spared = [pod for pod in other.pods if pod in deployed.neighbors]
            if deployed.keeps_data and unprotected(spared, deployed.budgets):
                yield (
                    f"the drain spared {other.service}, which no PodDisruptionBudget protects: "
                    "add one, or test in a temporary cluster with -f"
                )

    def _may_outrun_delay(self) -> bool:
        """Whether a proxy that watches the endpoints itself could hide that a pod stops early."""
        own = self.deployed.own
        may_stop_early = waits.sleep_seconds(own.pods) <= self.demands.propagation_delay
        return bool(self._http.via) and may_stop_early and own not in self.deployed.dependencies

    def _rounds(self) -> int:
        """How often to replace the pods, so that even a slow load cannot miss the race."""
        delay = self.demands.propagation_delay
        if not delay or waits.sleep_seconds(self.deployed.own.pods) > delay:
            return 1
        new_connections = delay * self._http.rate / 2
        return min(ROUNDS_MAX, math.ceil(RACING_CONNECTIONS / new_connections))

    def dependency_tests(self) -> Iterator[SuiteTest]:
        kind = "dependency"
        deployed = self.deployed
        if not deployed.dependencies:
            reason = "name the Services that it needs with --depends-on"
            yield SuiteTest(kind, kind, skipped=reason)
        planned: dict[tuple[frozenset[PodInfo], bool], str] = {}
        for victim in deployed.dependencies:
            name = f"{kind}-{self._label(victim)}"
            is_optional = victim.service in self.demands.optional
            first = planned.setdefault((frozenset(victim.pods), is_optional), name)
            if reason := _why_not(kind, deployed, victim):
                yield SuiteTest(name, kind, skipped=reason)
            elif first != name:
                yield SuiteTest(name, kind, skipped=f"it would repeat {first}, on the same pods")
            else:
                yield attrs.evolve(self._dependency_test(victim, is_optional), name=name)

    def _label(self, dependency: Backends) -> str:
        return dependency.service.removeprefix(f"{self.deployed.own.namespace}/").replace("/", ".")

    def dependency_rollouts(self) -> Iterator[SuiteTest]:
        """Plan the `rollout` test for the pods of each dependency, under the same load."""
        covered = set(self.deployed.own.pods)
        for victim in self.deployed.dependencies:
            reason = self.deployed.rolled.get(victim.service)
            if reason is None or covered.issuperset(victim.pods):
                continue
            covered.update(victim.pods)
            name = f"rollout-{self._label(victim)}"
            if reason:
                yield SuiteTest(name, "rollout", skipped=reason)
            else:
                planner = attrs.evolve(self, deployed=attrs.evolve(self.deployed, own=victim))
                yield attrs.evolve(planner.maintenance_test("rollout"), name=name)

    def _dependency_test(self, victim: Backends, is_optional: bool) -> SuiteTest:
        """The dependency crashes and restarts. Then it goes silent, and is replaced."""
        own = self.deployed.own
        target = f"pods:{victim.selection}"
        needed = waits.outage_seconds(own.pods)
        crash = min(needed, waits.OUTAGE_SECONDS_MAX)
        # The crash has shown what readiness probes do, and they fail only an optional dependency.
        silence = waits.outage_seconds(own.pods, crash, with_readiness=is_optional)
        silence = min(silence, waits.OUTAGE_SECONDS_MAX)
        if is_optional:  # a request that hangs must time out before the dependency is back
            silence = max(silence, self._http.timeout + waits.EFFECT_SECONDS)
        caveats = []
        gaps = []
        if waits.outage_seconds(own.pods, with_readiness=is_optional) > crash:
            gaps.append(
                f"an outage of {duration_text(crash)} is too short to trip all probes: "
                "write this test to a file with --save, and lengthen its faults"
            )
        steps = [_kill(target, crash), {"wait": duration_text(crash)}, _until_back(victim)]
        if any(pod.obj["spec"].get("hostNetwork") for pod in victim.pods):
            caveats.append(f"{victim.service} uses the host network, so it only crashed")
        else:
            # No real partition comes between a kubelet and its pods, so their probes still pass.
            peers = {"peers": "pods:*/"} if self.deployed.has_pod_network else {}
            steps += [
                _until(
                    {"object": _ready(own)}, waits.ready_seconds(own.pods) + waits.EFFECT_SECONDS
                ),
                {"wait": "5s"},  # for the connection pools to fill again
                {"partition": {"target": target, **peers, "allowIdle": True}},
                {"wait": duration_text(silence)},
            ]
            keeps_data = self.deployed.keeps_data
            reasons = (why_not_deleted(pod, keeps_data=keeps_data) for pod in victim.pods)
            if reason := next(filter(None, reasons), ""):
                caveats.append(f"{victim.service} kept its address, because {reason}")
            else:
                # The partition outlasts the pods, so their last FIN or RST never arrives.
                steps.append({"maintenance": {"task": "delete-pods", "target": target}})
            steps += [{"heal": "partition"}, _until_back(victim)]
        if restarting := waits.restart_seconds(own.pods):
            # A probe that hung may still fail, and the container then has its grace period.
            steps += [{"wait": duration_text(MEASURED_SECONDS)}, _until(RESTARTED, restarting)]
        recovery = waits.RECONNECT_SECONDS + waits.ready_seconds(own.pods)
        expect = [
            *([{"errors": dict(NO_ERRORS)}] if is_optional else []),
            {"restarts": {"of": APP, "max": 0}},
            {"object": {"name": "ready", **_ready(own), "within": duration_text(recovery)}},
            *_untested(gaps),
        ]
        test = self._test("dependency", steps, expect, *caveats, recovery=recovery)
        return attrs.evolve(test, may_end_early=True)


def _untested(gaps: Sequence[str]) -> list[dict[str, str]]:
    """Return the entries of `expect` that keep a test with these gaps from passing."""
    return [{"untested": text} for text in gaps if text]


def _missing_scale_down(deployed: Deployed) -> str:
    """Describe a skipped KEDA object that would take away replicas on which the tests rely."""
    own = deployed.own
    workloads = set(map(meta.key, deployed.workloads_of(own.pods))) if own.pods[1:] else set()
    for scaler in (obj for obj in deployed.skipped if obj["kind"] == "ScaledObject"):
        match scaler.get("spec"):  # no schema has validated it
            case {"scaleTargetRef": {"name": str(name)}, **spec} if meta.make_key(
                meta.namespace(scaler), name
            ) in workloads and spec.get("minReplicaCount") in (None, 0, 1):
                return (
                    f"the ScaledObject {meta.name(scaler)} was skipped, but KEDA may leave only "
                    f"one of the {len(own.pods)} replicas: set its minReplicaCount to at least 2"
                )
    return ""


def _has_pre_stop_hook(backends: Backends) -> bool:
    containers = (container for pod in backends.pods for container in pod.obj["spec"]["containers"])
    return any("preStop" in container.get("lifecycle", ()) for container in containers)


def _spared_text(deployed: Deployed) -> str:
    """Say which pods a real drain would have evicted too, naming dependencies first."""
    if not deployed.neighbors:
        return ""
    needed = [
        other.service for other in deployed.dependencies if {*other.pods} & {*deployed.neighbors}
    ]
    which = f", including those of {', '.join(needed)}" if needed else ""
    return (
        f"the drain spared {len(deployed.neighbors)} of the other pods{which}; "
        "to evict them too, test in a temporary cluster with -f"
    )


def _spared_proxy_text(proxy: Backends, deployed: Deployed) -> str:
    if {*proxy.pods}.isdisjoint(deployed.neighbors):
        return ""
    return f"the drain spared the proxy; to evict it too, add --depends-on {proxy.service}"


def _kill(target: str, seconds: float) -> dict[str, Any]:
    return {"kill": {"target": target, "for": duration_text(seconds)}}


def _ready(backends: Backends) -> dict[str, Any]:
    pods = {"ref": "pods", "namespace": backends.namespace, "selector": backends.selector}
    count = {"count": len(backends.pods)} if backends.has_ended_pods else {}
    return {**pods, "condition": "Ready", **count}


def _until(condition: Mapping[str, Any] | str, seconds: float) -> dict[str, Any]:
    return {"wait": {"until": condition, "timeout": duration_text(seconds), "required": False}}


def _until_back(dependency: Backends) -> dict[str, Any]:
    count = len(dependency.pods)  # a StatefulSet creates its pods one after another
    seconds = max(RECOVERY_SECONDS, count * waits.start_seconds(dependency.pods))
    return _until({"object": {**_ready(dependency), "count": count}}, seconds)
