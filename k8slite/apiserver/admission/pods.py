"""Plugins for pods: service account, priority, tolerations, runtime class, topology, resize."""

from __future__ import annotations

from k8slite.api.helpers.quota import pod_total
from k8slite.api.kinds import KIND, NODES, PRIORITY_CLASSES, RUNTIME_CLASSES, SERVICE_ACCOUNTS
from k8slite.api.meta import Obj, shown_name
from k8slite.api.status import ApiError, forbidden, plain_internal
from k8slite.api.values import quantity
from k8slite.apiserver.identity import lasting_name
from k8slite.apiserver.request.call import Call
from k8slite.apiserver.watching.entry import Entry

TOKEN_PATH = "/var/run/secrets/kubernetes.io/serviceaccount"
TOKEN_SECONDS = 3607
MIRROR = "kubernetes.io/config.mirror"
_TOPOLOGY = ("topology.kubernetes.io/region", "topology.kubernetes.io/zone")
_TAINTS = ("node.kubernetes.io/not-ready", "node.kubernetes.io/unreachable")


async def _look_up(call: Call, kind_name: str, namespace: str, name: str) -> Entry | None:
    """Find an object by name. If it is not in the watch cache, look again after an update."""
    cache = call.context.watch_cache.cache(KIND[kind_name])
    found = cache.get(namespace, name)
    if found is None:
        await call.context.watch_cache.wait_fresh()
        found = cache.get(namespace, name)
    return found


async def service_account(call: Call, new: Obj, old: Obj | None) -> None:
    """Set the service account, which must exist, and mount its token. Raises ApiError 403."""
    if old is not None:
        return
    metadata = new["metadata"]
    spec = new.setdefault("spec", {})
    if MIRROR in (metadata.get("annotations") or {}):
        return
    name = spec.get("serviceAccountName") or spec.get("serviceAccount") or "default"
    spec["serviceAccountName"] = spec["serviceAccount"] = name
    account = await account_of(call, new)
    wanted = spec.get("automountServiceAccountToken")
    if wanted is None:
        wanted = account.get("automountServiceAccountToken", True)
    if wanted:
        _mount_token(call, spec)
    if not spec.get("imagePullSecrets") and account.get("imagePullSecrets"):
        spec["imagePullSecrets"] = account["imagePullSecrets"]


async def account_of(call: Call, pod: Obj) -> Obj:
    """Return the pod's service account. Raises ApiError 403 if there is none."""
    name = pod["spec"].get("serviceAccountName", "")
    entry = await _look_up(call, SERVICE_ACCOUNTS.resource, call.namespace, name)
    if entry is None:
        message = (
            f"error looking up service account {call.namespace}/{name}: "
            f'serviceaccount "{name}" not found'
        )
        raise forbidden(call.kind, shown_name(pod), message)
    return entry.parsed()


def _mount_token(call: Call, spec: Obj) -> None:
    """Mount token, CA certificate and namespace into containers that mount nothing there."""
    volumes = spec.setdefault("volumes", [])
    names = (each.get("name", "")[:63] for each in volumes)  # not yet validated, and copied below
    volume = next((name for name in names if name.startswith("kube-api-access-")), "")
    used = False
    account = f"{call.namespace}/{spec.get('serviceAccountName', '')}"
    name = volume or lasting_name("kube-api-access-", account)  # the same for all of its pods
    for container in [*(spec.get("initContainers") or ()), *(spec.get("containers") or ())]:
        mounts = container.setdefault("volumeMounts", [])
        if any(mount.get("mountPath") == TOKEN_PATH for mount in mounts):
            continue
        mounts.append({"name": name, "readOnly": True, "mountPath": TOKEN_PATH})
        used = True
    if used and not volume:
        volumes.append({"name": name, "projected": _token_sources()})
    if not volumes:
        del spec["volumes"]


def _token_sources() -> Obj:
    namespace = {"apiVersion": "v1", "fieldPath": "metadata.namespace"}
    return {
        "sources": [
            {"serviceAccountToken": {"expirationSeconds": TOKEN_SECONDS, "path": "token"}},
            {
                "configMap": {
                    "name": "kube-root-ca.crt",
                    "items": [{"key": "ca.crt", "path": "ca.crt"}],
                }
            },
            {"downwardAPI": {"items": [{"path": "namespace", "fieldRef": namespace}]}},
        ],
        "defaultMode": 420,
    }


async def priority(call: Call, new: Obj, old: Obj | None) -> None:
    """Resolve the priority class to its number. Raises ApiError 403."""
    spec = new.setdefault("spec", {})
    if old is not None:
        for key in ("priority", "preemptionPolicy"):
            if spec.get(key) is None and (old.get("spec") or {}).get(key) is not None:
                spec[key] = old["spec"][key]
        return
    name = spec.get("priorityClassName", "")
    chosen: Obj | None = None
    if name:
        entry = await _look_up(call, PRIORITY_CLASSES.resource, "", name)
        if entry is None:
            message = f"no PriorityClass with name {name} was found"
            raise forbidden(call.kind, shown_name(new), message)
        chosen = entry.parsed()
    else:
        chosen = _default_priority(call)
        if chosen:
            spec["priorityClassName"] = chosen["metadata"]["name"]
    value = chosen["value"] if chosen else 0
    policy = (chosen or {}).get("preemptionPolicy", "PreemptLowerPriority")
    if spec.get("priority") is not None and spec["priority"] != value:
        raise forbidden(
            call.kind,
            shown_name(new),
            f"the integer value of priority ({spec['priority']}) must not be provided in pod "
            f"spec; priority admission controller computed {value} from the given PriorityClass "
            "name",
        )
    spec["priority"] = value
    if spec.get("preemptionPolicy") not in (None, policy):
        raise forbidden(
            call.kind,
            shown_name(new),
            f"the string value of PreemptionPolicy ({spec['preemptionPolicy']}) must not be "
            f"provided in pod spec; priority admission controller computed {policy} from the "
            "given PriorityClass name",
        )
    spec["preemptionPolicy"] = policy


def _default_priority(call: Call) -> Obj | None:
    """Return the default PriorityClass; of several, the one with the lowest value."""
    lowest = None
    for entry in call.context.watch_cache.cache(PRIORITY_CLASSES).having("globalDefault", "true"):
        if lowest is None or entry.parsed()["value"] < lowest["value"]:
            lowest = entry.parsed()
    return lowest


async def one_default_priority(call: Call, new: Obj, old: Obj | None) -> None:
    """Refuse a second default PriorityClass. Raises ApiError 403."""
    if not new.get("globalDefault"):
        return
    default = _default_priority(call)
    name = shown_name(new)
    if default and (old is None or default["metadata"]["name"] != name):
        message = (
            f"PriorityClass {default['metadata']['name']} is already marked as default. "
            "Only one default can exist"
        )
        raise forbidden(call.kind, name, message)


async def default_tolerations(call: Call, new: Obj, old: Obj | None) -> None:
    """Add the default tolerations for not-ready and unreachable nodes."""
    spec = new.setdefault("spec", {})
    given = spec.get("tolerations") or []
    for taint in _TAINTS:
        tolerated = any(
            t.get("key") in (taint, None, "") and t.get("effect") in ("NoExecute", None, "")
            for t in given
        )
        if not tolerated:
            given = [
                *given,
                {
                    "key": taint,
                    "operator": "Exists",
                    "effect": "NoExecute",
                    "tolerationSeconds": call.context.config.toleration_seconds,
                },
            ]
    if given:
        spec["tolerations"] = given


async def runtime_class(call: Call, new: Obj, old: Obj | None) -> None:
    """Apply overhead and scheduling of the RuntimeClass. Raises ApiError 403."""
    spec = new.setdefault("spec", {})
    name = spec.get("runtimeClassName")
    pod = shown_name(new)
    if old is not None:
        return
    if name is None:
        return
    if not name:
        raise plain_internal("resource name may not be empty")
    entry = await _look_up(call, RUNTIME_CLASSES.resource, "", name)
    if entry is None:
        raise forbidden(call.kind, pod, f'pod rejected: RuntimeClass "{name}" not found')
    chosen = entry.parsed()
    overhead = (chosen.get("overhead") or {}).get("podFixed")
    if overhead:
        if spec.get("overhead") is not None and not _same(spec["overhead"], overhead):
            message = "Pod's Overhead doesn't match RuntimeClass's defined Overhead"
            raise forbidden(call.kind, pod, f"pod rejected: {message}")
        spec["overhead"] = overhead
    scheduling = chosen.get("scheduling") or {}
    selector = scheduling.get("nodeSelector") or {}
    for key, value in selector.items():
        given = (spec.get("nodeSelector") or {}).get(key, value)
        if given != value:
            message = (
                f"conflict: runtimeClass.scheduling.nodeSelector[{key}] = {value}; "
                f"pod.spec.nodeSelector[{key}] = {given}"
            )
            raise forbidden(call.kind, pod, message)
    if selector:
        spec["nodeSelector"] = {**(spec.get("nodeSelector") or {}), **selector}
    for toleration in scheduling.get("tolerations") or ():
        if toleration not in (spec.get("tolerations") or ()):
            spec["tolerations"] = [*(spec.get("tolerations") or ()), toleration]


def _same(one: dict[str, str], other: dict[str, str]) -> bool:
    """Return whether resources have the same quantities, however they are written."""
    return one.keys() == other.keys() and all(
        quantity.parse(one[key]) == quantity.parse(other[key]) for key in one
    )


async def overhead_has_class(call: Call, new: Obj, old: Obj | None) -> None:
    """Refuse overhead without a RuntimeClass that defines it. Raises ApiError 403."""
    spec = new.get("spec") or {}
    if old is not None or not spec.get("overhead"):
        return
    name = spec.get("runtimeClassName")
    entry = await _look_up(call, RUNTIME_CLASSES.resource, "", name) if name else None
    if entry is None or not (entry.parsed().get("overhead") or {}).get("podFixed"):
        raise forbidden(
            call.kind,
            shown_name(new),
            "pod rejected: Pod Overhead set without corresponding RuntimeClass defined Overhead",
        )


async def topology_labels(call: Call, new: Obj, old: Obj | None) -> None:
    """Add topology labels to pods created for a node. Other pods get them when they are bound."""
    node = (new.get("spec") or {}).get("nodeName")
    if old is None and node:
        found = topology_of(call, node)
        if found:
            metadata = new["metadata"]
            metadata["labels"] = {**found, **(metadata.get("labels") or {})}


def topology_of(call: Call, node: str) -> dict[str, str]:
    """Return the zone and region labels of a node, or {} if it is unknown."""
    entry = call.context.watch_cache.cache(NODES).get("", node)
    labels = entry.parsed()["metadata"].get("labels") or {} if entry is not None else {}
    return {key: labels[key] for key in _TOPOLOGY if key in labels}


async def resize_fits_node(call: Call, new: Obj, old: Obj | None) -> None:
    """Refuse a resize that the pod's node could not grant even if it were empty."""
    node_name = new["spec"].get("nodeName")
    if call.info.subresource != "resize" or not node_name or not old or new["spec"] == old["spec"]:
        return
    entry = await _look_up(call, NODES.resource, "", node_name)
    if entry is None:
        raise forbidden(call.kind, call.info.name, f'node "{node_name}" not found')
    node = entry.parsed()
    system = (node["metadata"].get("labels") or {}).get("kubernetes.io/os", "linux")
    if system != "linux":
        text = f'pod resize is only supported on linux nodes, node "{node_name}" is "{system}"'
        raise _refused_resize(call, "UnsupportedPlatform", text)
    requests = pod_total(new["spec"], "requests")
    allocatable = (node.get("status") or {}).get("allocatable") or {}
    shortages = []
    for resource, measure in (("cpu", quantity.milli_value), ("memory", quantity.value)):
        requested = measure(requests.get(resource, "0"))
        room = measure(allocatable.get(resource, "0"))
        if requested > room:
            shortages.append(f"{resource}, requested: {requested}, allocatable: {room}")
    if shortages and requests != pod_total(old["spec"], "requests"):
        text = f"node didn't have enough allocatable resources: {'; '.join(shortages)}"
        raise _refused_resize(call, "NodeCapacity", text)


def _refused_resize(call: Call, cause: str, text: str) -> ApiError:
    error = forbidden(call.kind, call.info.name, text)
    error.details = {**(error.details or {}), "causes": [{"reason": cause}]}
    return error
