"""Computes how much of a ResourceQuota objects use. Pure.

Defines which resource names an object counts for and how much, which objects a quota's scopes
match, and the messages of refusals. Used by the API server, which charges quotas, and by the
controller, which recounts them. Amounts are quantities as text, so that "1Gi" remains binary.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from k8slite.api import meta
from k8slite.api.helpers.qos import BEST_EFFORT, qos_class
from k8slite.api.kinds import Kind
from k8slite.api.meta import Obj
from k8slite.api.values import quantity

Amounts = dict[str, str]
COUNT = "count/"
CLASS_MARK = ".storageclass.storage.k8s.io/"
_SERVICES = ("services", "services.loadbalancers", "services.nodeports")
_OBJECTS = ("configmaps", "secrets", "replicationcontrollers", "resourcequotas")
_COMPUTE = ("cpu", "memory", "ephemeral-storage")
_DEMANDED = ("cpu", "memory", "requests.cpu", "requests.memory", "limits.cpu", "limits.memory")
_TERMINAL = ("Succeeded", "Failed")
NEVER = float("inf")


def plain_kind(resource: str) -> str:
    """Return the kind whose objects a resource name counts, as "pods" or "deployments.apps"."""
    if resource.startswith(COUNT):
        return resource.removeprefix(COUNT)
    if resource in _SERVICES:
        return "services"
    if resource in _OBJECTS:
        return resource
    if resource in ("persistentvolumeclaims", "requests.storage") or CLASS_MARK in resource:
        return "persistentvolumeclaims"
    return "pods"


def usage(kind: Kind, obj: Obj, now: float = 0.0) -> Amounts:
    """Return the usage of one object at this time (wall clock)."""
    taken: Amounts = {COUNT + kind.resource: "1"}
    match kind.resource:
        case "pods":
            taken |= _of_pod(obj) if now <= given_up_at(obj) else {}
        case "services":
            taken |= _of_service(obj["spec"])
        case "persistentvolumeclaims":
            taken |= _of_claim(obj)
        case resource if resource in _OBJECTS:
            taken[resource] = "1"
    return taken


def added(total: Amounts, more: Mapping[str, str]) -> Amounts:
    """Add up resource amounts by name."""
    result = dict(total)
    for name, amount in more.items():
        result[name] = quantity.add(result[name], amount) if name in result else amount
    return result


def grown(after: Mapping[str, str], before: Mapping[str, str]) -> Amounts:
    """Return how much each amount has increased, omitting those that have not."""
    grew: Amounts = {}
    for name, amount in after.items():
        more = quantity.subtract(amount, before.get(name, "0"))
        if quantity.parse(more) > 0:
            grew[name] = more
    return grew


def exceeded(hard: Mapping[str, str], used: Mapping[str, str], more: Mapping[str, str]) -> str:
    """Return why `more` exceeds the quota, or "" if it does not."""
    over = sorted(
        name
        for name, amount in more.items()
        if quantity.parse(quantity.add(used.get(name, "0"), amount)) > quantity.parse(hard[name])
    )
    if not over:
        return ""
    parts = (("requested", more), ("used", used), ("limited", hard))
    return ", ".join(
        f"{word}: " + ",".join(f"{name}={amounts.get(name, '0')}" for name in over)
        for word, amounts in parts
    )


def missing_requests(pod: Obj, resources: Iterable[str]) -> str:
    """Return why containers lack requests or limits for quota resources, or "" if they do not."""
    spec = pod["spec"]
    given_for_all = spec.get("resources") or {}
    silent: dict[str, list[str]] = {}
    for container in [*(spec.get("initContainers") or ()), *(spec.get("containers") or ())]:
        declared = container.get("resources") or {}
        for resource in resources:
            if resource not in _DEMANDED:
                continue
            part, _, what = resource.rpartition(".")
            part = part or "requests"
            if what in (declared.get(part) or {}) or what in (given_for_all.get(part) or {}):
                continue
            silent.setdefault(resource, []).append(container["name"])
    told = (f"{resource} for: {','.join(sorted(names))}" for resource, names in silent.items())
    return f"must specify {'; '.join(sorted(told))}" if silent else ""


# --- scopes -------------------------------------------------------------------------------------


def selects(quota: Obj, kind: Kind, obj: Obj) -> bool:
    """Return whether the quota's scopes match the object. Without scopes, all match."""
    return all(in_scope(term, kind, obj) for term in scopes_of(quota))


def scopes_of(quota: Obj) -> list[Obj]:
    """Return the scopes as selector terms, from either field."""
    spec = quota["spec"]
    declared = [{"scopeName": scope, "operator": "Exists"} for scope in spec.get("scopes") or ()]
    return [*declared, *((spec.get("scopeSelector") or {}).get("matchExpressions") or ())]


def in_scope(term: Obj, kind: Kind, obj: Obj) -> bool:
    scope = term["scopeName"]
    operator = term.get("operator", "Exists")
    if scope == "VolumeAttributesClass":
        if kind.resource != "persistentvolumeclaims":
            return False
        return any(_compare(operator, name, term) for name in attributes_classes(obj) or ("",))
    if kind.resource != "pods":
        return False
    spec = obj["spec"]
    match scope:
        case "Terminating":
            return spec.get("activeDeadlineSeconds") is not None
        case "NotTerminating":
            return spec.get("activeDeadlineSeconds") is None
        case "BestEffort":
            return qos_class(obj) == BEST_EFFORT
        case "NotBestEffort":
            return qos_class(obj) != BEST_EFFORT
        case "PriorityClass":
            return _compare(operator, spec.get("priorityClassName") or "", term)
        case "CrossNamespacePodAffinity":
            return _reaches_out(spec.get("affinity") or {})
    return False


def attributes_classes(claim: Obj) -> list[str]:
    """Return the desired, current and target VolumeAttributesClass of a claim or volume."""
    status = claim.get("status") or {}
    names = (
        claim["spec"].get("volumeAttributesClassName"),
        status.get("currentVolumeAttributesClassName"),
        (status.get("modifyVolumeStatus") or {}).get("targetVolumeAttributesClassName"),
    )
    return list(dict.fromkeys(filter(None, names)))


def _compare(operator: str, value: str, term: Obj) -> bool:
    match operator:
        case "In":
            return value in (term.get("values") or ())
        case "NotIn":
            return value not in (term.get("values") or ())
        case "DoesNotExist":
            return not value
    return bool(value)


def _reaches_out(affinity: Obj) -> bool:
    """Return whether an affinity term refers to other namespaces."""
    for side in ("podAffinity", "podAntiAffinity"):
        rules = affinity.get(side) or {}
        terms = [*(rules.get("requiredDuringSchedulingIgnoredDuringExecution") or ())]
        for preferred in rules.get("preferredDuringSchedulingIgnoredDuringExecution") or ():
            terms.append(preferred["podAffinityTerm"])
        if any(t.get("namespaces") or t.get("namespaceSelector") is not None for t in terms):
            return True
    return False


# --- kinds --------------------------------------------------------------------------------------


def _of_pod(pod: Obj) -> Amounts:
    """Return a pod's quota usage. A finished pod counts only towards the object count."""
    if (pod.get("status") or {}).get("phase") in _TERMINAL:
        return {}
    taken: Amounts = {"pods": "1"}
    for part in ("requests", "limits"):
        for resource, amount in pod_total(pod["spec"], part).items():
            if part == "requests":
                taken[f"requests.{resource}"] = amount
                if resource in _COMPUTE or resource.startswith("hugepages-"):
                    taken[resource] = amount
            elif resource in _COMPUTE:
                taken[f"limits.{resource}"] = amount
    return taken


def given_up_at(pod: Obj) -> float:
    """Return when a terminating pod stops counting against quota.

    That is one more grace period after its deletion time, since its node may never confirm.
    """
    metadata = pod["metadata"]
    grace = metadata.get("deletionGracePeriodSeconds")
    if not metadata.get("deletionTimestamp") or grace is None:
        return NEVER
    return meta.parse_time(metadata["deletionTimestamp"]) + float(grace)


def pod_total(spec: Obj, part: str) -> Amounts:
    """Return the pod-level resources, or else those of its containers, plus the overhead."""
    total = container_total(spec, part) | ((spec.get("resources") or {}).get(part) or {})
    overhead = spec.get("overhead") or {}
    if part == "limits":  # overhead is only added to existing limits
        overhead = {name: amount for name, amount in overhead.items() if name in total}
    return added(total, overhead)


def container_total(spec: Obj, part: str) -> Amounts:
    """Return the sum over containers and sidecars, or the largest init container if it
    needs more.
    """

    def declared(container: Obj) -> Amounts:
        return dict((container.get("resources") or {}).get(part) or {})

    total: Amounts = {}
    for container in spec.get("containers") or ():
        total = added(total, declared(container))
    sidecars: Amounts = {}
    peak: Amounts = {}
    for container in spec.get("initContainers") or ():
        wanted = added(declared(container), sidecars)
        if container.get("restartPolicy") == "Always":
            sidecars = wanted
        peak = _at_least(peak, wanted)
    return _at_least(added(total, sidecars), peak)


def _at_least(total: Amounts, least: Amounts) -> Amounts:
    result = dict(total)
    for name, amount in least.items():
        if name not in result or quantity.parse(amount) > quantity.parse(result[name]):
            result[name] = amount
    return result


def _of_service(spec: Obj) -> Amounts:
    type_ = spec.get("type", "ClusterIP")
    ports = len(spec.get("ports") or ())
    taken: Amounts = {"services": "1"}
    if type_ == "LoadBalancer":
        taken["services.loadbalancers"] = "1"
        if spec.get("allocateLoadBalancerNodePorts") is False:
            ports = sum(bool(port.get("nodePort")) for port in spec.get("ports") or ())
    if type_ in ("NodePort", "LoadBalancer"):
        taken["services.nodeports"] = str(ports)
    return taken


def _of_claim(claim: Obj) -> Amounts:
    spec = claim["spec"]
    taken: Amounts = {"persistentvolumeclaims": "1"}
    storage = ((spec.get("resources") or {}).get("requests") or {}).get("storage")
    allocated = ((claim.get("status") or {}).get("allocatedResources") or {}).get("storage")
    if storage and allocated:  # after a failed expansion, the request may have been lowered
        storage = max(storage, allocated, key=quantity.parse)
    named = meta.annotations(claim).get("volume.beta.kubernetes.io/storage-class", "")
    storage_class = named or spec.get("storageClassName")
    if storage:
        taken["requests.storage"] = storage
    if storage_class:
        taken[f"{storage_class}{CLASS_MARK}persistentvolumeclaims"] = "1"
        if storage:
            taken[f"{storage_class}{CLASS_MARK}requests.storage"] = storage
    return taken
