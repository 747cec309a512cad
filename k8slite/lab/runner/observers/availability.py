"""Records the endpoints of Services, and the events in pods' lives that can explain an outage."""

from __future__ import annotations

import math
import re
from collections import deque
from collections.abc import Collection
from typing import Final

from k8slite.api import meta
from k8slite.api.meta import Obj
from k8slite.api.selectors import from_object
from k8slite.lab.journal import FaultStarted, JournalWriter, LogLine, Record, Step
from k8slite.lab.journal import service_records as r
from k8slite.lab.journal.fault_records import MAINTENANCE, CommandTimedOut
from k8slite.lab.objects.blockers import PREEMPTION
from k8slite.lab.objects.draining import is_drained
from k8slite.lab.objects.servers import (
    has_data_volume,
    is_probed,
    is_wrapped_in_shell,
    job_of,
    probes_of,
    program_of,
    servers_of,
    spread_rules_of,
)
from k8slite.lab.objects.states import why_unschedulable
from k8slite.lab.runner.observers.pods import PodObserver, containers_of
from k8slite.lab.targets.places import nodes_to_hit
from k8slite.lab.targets.pods import PodInfo
from k8slite.lab.targets.system_pods import why_no_target
from k8slite.lab.targets.tasks import DRAIN
from raftkv.base.host import Address

SERVICE_NAME: Final = "kubernetes.io/service-name"
SLICES: Final = {"labels": f"{SERVICE_NAME} notin (kubernetes,kube-dns),{SERVICE_NAME}"}
ZONE: Final = "topology.kubernetes.io/zone"
HEADLESS: Final = "service.kubernetes.io/headless"
REFUSAL: Final = re.compile("disruption budget|more than one PodDisruptionBudget")
"""How kubectl reports that the API has refused an eviction."""
NAMED_MAX: Final = 100
SIBLINGS_MAX: Final = 20


class AvailabilityObserver:
    """Turns the changes of EndpointSlices, budgets, nodes and pods into records."""

    def __init__(self, journal: JournalWriter, pods: PodObserver) -> None:
        self._journal, self._pods = journal, pods
        self._slices: dict[str, dict[str, set[str]]] = {}
        """The ready pods, by Service and by slice."""
        self._ready: dict[str, list[str]] = {}
        self._budgets: dict[str, Obj] = {}
        self._ports: dict[str, set[int]] = {}
        """The ports at which each pod has been an endpoint."""
        self._cordoned: dict[str, float] = {}
        """Until when each node was cordoned."""
        self._draining: Collection[str] = ()
        """The pods that the latest maintenance task evicts, if it is a drain."""
        self._refused = -math.inf
        """When a command last hung in a drain, or printed that a budget forbids an eviction."""
        self._zones: dict[str, str] = {}
        self._siblings: dict[str, deque[str]] = {}
        self._owners: dict[str | Address, str] = {}
        """The latest pod with each IP, and for pods in a node's network, with each IP and port."""
        self._exclusive_claims: set[str] = set()
        self._unready_endpoints: set[tuple[str, str]] = set()

    def pod_at(self, address: Address) -> str | None:
        """The pod that has this address, or had it last."""
        return self._owners.get(address.host) or self._owners.get(address)

    def saw_claim(self, old: Obj | None, claim: Obj, deleted: bool) -> None:
        if deleted or any(mode.endswith("Many") for mode in claim["spec"]["accessModes"]):
            self._exclusive_claims.discard(meta.key(claim))
        else:
            self._exclusive_claims.add(meta.key(claim))

    def saw_slice(self, old: Obj | None, obj: Obj, deleted: bool) -> None:
        namespace = meta.namespace(obj)
        service = f"{namespace}/{meta.labels(obj).get(SERVICE_NAME)}"
        slices = self._slices.setdefault(service, {})
        ports = {each.get("port") for each in obj.get("ports") or ()}
        # A pod that lacks the named target ports is listed without ports, and gets no traffic.
        endpoints = obj.get("endpoints") if ports or HEADLESS in meta.labels(obj) else ()
        slices[meta.name(obj)] = {
            f"{namespace}/{each.get('targetRef', {}).get('name') or each['addresses'][0]}"
            for each in endpoints or ()
            if each.get("conditions", {}).get("ready") is not False
        }
        for key in sorted(slices[meta.name(obj)]):
            self._saw_endpoint(key, ports)
        for endpoint in endpoints or ():
            self._note_unready(service, endpoint)
        if deleted:
            del slices[meta.name(obj)]
        ready = sorted(set[str]().union(*slices.values()))
        if ready != self._ready.get(service):
            self._ready[service], named = ready, ready if len(ready) <= NAMED_MAX else []
            known = (self._pods.pods[key] for key in named if key in self._pods.pods)
            unprobed = [meta.key(e) for e in known if not any(map(is_probed, self._servers(e)))]
            now = self._journal.now()
            self._journal.write(r.ServiceEndpoints(now, service, len(ready), named, unprobed))

    def _note_unready(self, service: str, endpoint: Obj) -> None:
        conditions = endpoint.get("conditions", {})
        is_unready = conditions.get("serving") is False or conditions.get("terminating")
        if is_unready and conditions.get("ready") and "targetRef" in endpoint:
            pod = f"{service.partition('/')[0]}/{endpoint['targetRef'].get('name')}"
            if (service, pod) not in self._unready_endpoints:
                self._unready_endpoints.add((service, pod))
                self._journal.write(r.UnreadyEndpoint(self._journal.now(), service, pod))

    def _saw_endpoint(self, key: str, ports: set[int]) -> None:
        known = self._ports.setdefault(key, set())
        is_new = not ports <= known
        known.update(ports)
        if not is_new or not (pod := self._pods.pods.get(key)):
            return
        if pod["spec"].get("hostNetwork"):
            self._owners.update((Address(ip, port), key) for ip in _ips_of(pod) for port in ports)
        self._journal.write(self._settings_of(pod))

    def _settings_of(self, pod: Obj) -> r.PodSettings:
        controller = meta.controller_of(pod) or {}
        owner = controller.get("kind", "")
        sources = (v.get("persistentVolumeClaim") for v in pod["spec"].get("volumes") or ())
        claims = (source["claimName"] for source in sources if source)
        return r.PodSettings(
            self._journal.now(),
            meta.key(pod),
            owner=owner,
            owner_name=controller.get("name", ""),
            probes=probes_of(pod),
            spread=list(spread_rules_of(pod)),
            programs=[(c["name"], program_of(c)) for c in pod["spec"]["containers"]],
            stateless=owner != "StatefulSet" and not has_data_volume(pod),
            servers=[container["name"] for container in self._servers(pod)],
            shells=[c["name"] for c in pod["spec"]["containers"] if is_wrapped_in_shell(c)],
            claims=[
                claim
                for claim in claims
                if f"{meta.namespace(pod)}/{claim}" in self._exclusive_claims
                and not claim.endswith(f"-{meta.name(pod)}")  # a StatefulSet's pod has its own
            ],
        )

    def saw_budget(self, old: Obj | None, budget: Obj, deleted: bool) -> None:
        self._budgets[meta.key(budget)] = budget
        if deleted:
            del self._budgets[meta.key(budget)]

    def saw_node(self, old: Obj | None, node: Obj, deleted: bool) -> None:
        self._zones[meta.name(node)] = meta.labels(node).get(ZONE, "")
        if deleted:
            del self._zones[meta.name(node)]
        if _is_cordoned(node):
            self._cordoned[meta.name(node)] = math.inf
        elif old and _is_cordoned(old):
            self._cordoned[meta.name(node)] = self._journal.now()

    def saw_pod(self, old: Obj | None, pod: Obj, deleted: bool) -> None:
        key = meta.key(pod)
        has_ended = (pod.get("status") or {}).get("phase") in ("Succeeded", "Failed")
        if not (deleted or has_ended or pod["spec"].get("hostNetwork")):
            self._owners.update(dict.fromkeys(_ips_of(pod), key))
        if why_no_target(pod):
            return
        t = self._journal.now()
        write = self._journal.write
        old = old if old and meta.uid(old) == meta.uid(pod) else None
        siblings = self._siblings.setdefault(_workload_of(pod), deque(maxlen=SIBLINGS_MAX))
        if (text := why_unschedulable(pod)) and not (old and why_unschedulable(old)):
            write(r.Unschedulable(t, key, PREEMPTION.sub("", text), tuple(siblings)))
        if old is None:
            siblings.append(key)
            write(self._settings_of(pod))
            return
        if meta.deleting(pod) and not meta.deleting(old):
            write(self._termination_of(pod))
        if meta.deleting(pod):
            self._note_stop(old, pod)
        if deleted:
            self._ports.pop(key, None)
        before = {each["name"]: each.get("restartCount", 0) for each in containers_of(old)}
        for each in containers_of(pod):
            if each.get("restartCount", 0) > before.get(each["name"], 0):
                ended = each.get("lastState", {}).get("terminated", {})
                how = ended.get("exitCode", 0), ended.get("reason", "")
                write(r.ContainerRestarted(t, key, each["name"], *how))

    def _termination_of(self, pod: Obj) -> r.PodTerminating:
        hooks = (server.get("lifecycle", {}).get("preStop") for server in self._servers(pod))
        reason = (meta.get_condition(pod, "DisruptionTarget") or {}).get("reason")
        grace = pod["spec"].get("terminationGracePeriodSeconds", 0)
        is_evicted = reason == "EvictionByEvictionAPI"
        nearby = [b for b in self._budgets.values() if meta.namespace(b) == meta.namespace(pod)]
        idle = (budget for budget in nearby if not self._selected_by(budget))
        return r.PodTerminating(
            self._journal.now(),
            meta.key(pod),
            pre_stop=any(hooks),
            evicted=is_evicted,
            budgets=[meta.name(budget) for budget in self._budgets_of(pod)],
            forced=pod["metadata"].get("deletionGracePeriodSeconds", grace) < grace,
            idle_budgets=tuple(map(meta.name, idle)) if is_evicted else (),
        )

    def _servers(self, pod: Obj) -> list[Obj]:
        return servers_of(pod, self._ports.get(meta.key(pod), ()))

    def _note_stop(self, old: Obj, pod: Obj) -> None:
        """Record that a terminating pod has stopped serving, even if a sidecar still runs."""
        names = {each["name"] for each in self._servers(pod)}
        before, now = (
            [each.get("state", {}) for each in containers_of(version) if each["name"] in names]
            for version in (old, pod)
        )
        if any("running" in each for each in before) and not any("running" in e for e in now):
            code = max((each.get("terminated", {}).get("exitCode", 0) for each in now), default=0)
            self._journal.write(r.PodStopped(self._journal.now(), meta.key(pod), code))

    def saw_record(self, record: Record) -> None:
        """After a failed drain, ours or kubectl's, record the budgets that stood in its way."""
        if type(record) is FaultStarted and record.is_maintenance:
            self._draining = record.targets if record.task == DRAIN else ()
        elif type(record) is CommandTimedOut and record.drains:  # it has left no output
            self._refused = max(self._refused, record.t)
        elif type(record) is LogLine and record.source == "command":
            self._refused = record.t if REFUSAL.search(record.text) else self._refused
        elif type(record) is Step and record.error:
            for pod in self._left_by(record):
                budgets = self._budgets_of(pod)
                for budget in budgets:
                    if len(budgets) > 1 or not budget.get("status", {}).get("disruptionsAllowed"):
                        self._journal.write(self._blockage(record.end, pod, budget))

    def _blockage(self, t: float, pod: Obj, budget: Obj) -> r.DrainBlocked:
        status = budget.get("status", {})
        condition = meta.get_condition(budget, "DisruptionAllowed") or {}
        selected = self._selected_by(budget)
        active = (other for other in PodInfo.of(selected) if not other.has_ended)
        return r.DrainBlocked(
            t,
            meta.key(pod),
            meta.name(budget),
            healthy=status.get("currentHealthy", 0),
            required=status.get("desiredHealthy", 0),
            text=condition.get("message", "") if condition.get("reason") == "SyncFailed" else "",
            jobs=sorted(set(map(job_of, selected)) - {""}),
            unready=[other.key for other in active if not meta.condition_is(other.obj, "Ready")],
            has_allowance=budget["spec"].get("maxUnavailable") not in (None, 0, "0%"),
            overlaps=[meta.name(other) for other in self._budgets_of(pod) if other is not budget],
        )

    def _left_by(self, step: Step) -> list[Obj]:
        """The pods that a failed step has tried to evict in vain."""
        nodes = {node for node, until in self._cordoned.items() if until >= step.t}
        pods = PodInfo.of([pod for pod in self._pods.pods.values() if not meta.deleting(pod)])
        left = [pod for pod in pods if pod.node in nodes and is_drained(pod)]
        if step.kind == MAINTENANCE:
            return [pod.obj for pod in left if pod.key in self._draining]
        # kubectl also gives up for other reasons.
        return [pod.obj for pod in left] if self._refused >= step.t else []

    def nodes_to_hit(self, pods: Collection[str], *, whole_zone: bool) -> list[str]:
        """Choose the node or zone with most of these pods, and return its nodes."""

        def nodes_of(keys: Collection[str]) -> list[str]:
            known = (self._pods.pods[key] for key in keys if key in self._pods.pods)
            return [pod["spec"].get("nodeName", "") for pod in known if not meta.deleting(pod)]

        services = map(nodes_of, self._ready.values())
        return nodes_to_hit(self._zones, nodes_of(pods), services, whole_zone=whole_zone)

    def _budgets_of(self, pod: Obj) -> list[Obj]:
        return [budget for budget in self._budgets.values() if _selects(budget, pod)]

    def _selected_by(self, budget: Obj) -> list[Obj]:
        return [pod for pod in self._pods.pods.values() if _selects(budget, pod)]


def _selects(budget: Obj, pod: Obj) -> bool:
    selector = from_object(budget.get("spec", {}).get("selector"))
    return meta.namespace(budget) == meta.namespace(pod) and selector.matches(meta.labels(pod))


def _ips_of(pod: Obj) -> list[str]:
    return [entry["ip"] for entry in (pod.get("status") or {}).get("podIPs") or ()]


def _is_cordoned(node: Obj) -> bool:
    return bool(node.get("spec", {}).get("unschedulable"))


def _workload_of(pod: Obj) -> str:
    """Return a key that the pods of a workload share, also across a Deployment's revisions."""
    stem = pod["metadata"].get("generateName") or meta.name(pod)
    revision = meta.labels(pod).get("pod-template-hash", "")
    return f"{meta.namespace(pod)}/{stem.removesuffix(f'{revision}-')}"
