"""NodeRestriction: kubelets may only write their own node and the pods on it.

The node authorizer (`auth/nodes.py`) has already checked verb and resource.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Final

from cryptography.x509.oid import NameOID

from k8slite.api.helpers.pod_references import references_of
from k8slite.api.kinds import KIND, NODES, PODS
from k8slite.api.meta import Obj
from k8slite.api.status import forbidden, not_found, quote
from k8slite.apiserver.admission.certificates import names_in
from k8slite.apiserver.admission.dynamic.attributes import CREATE, DELETE, UPDATE, Attributes
from k8slite.apiserver.auth import rbac
from k8slite.apiserver.auth.authorize import NODE_PREFIX
from k8slite.apiserver.auth.authorize import NODES as NODE_GROUP

MIRROR = "kubernetes.io/config.mirror"
KUBELET_SIGNERS = (
    "kubernetes.io/kubelet-serving",
    "kubernetes.io/kube-apiserver-client-kubelet",
)
KUBELET_LABELS = frozenset(
    (
        "kubernetes.io/hostname",
        "kubernetes.io/os",
        "kubernetes.io/arch",
        "beta.kubernetes.io/os",
        "beta.kubernetes.io/arch",
        "beta.kubernetes.io/instance-type",
        "node.kubernetes.io/instance-type",
        "topology.kubernetes.io/zone",
        "topology.kubernetes.io/region",
        "failure-domain.beta.kubernetes.io/zone",
        "failure-domain.beta.kubernetes.io/region",
    )
)
KUBELET_DOMAINS = ("kubelet.kubernetes.io", "node.kubernetes.io")
KUBERNETES_DOMAINS = ("kubernetes.io", "k8s.io")
RESTRICTED_DOMAIN = "node-restriction.kubernetes.io"
CLAIM_FIELDS = ("capacity", "conditions", "allocatedResourceStatuses", "allocatedResources")


async def restrict_node(asked: Attributes) -> None:
    """Check a write of a node. Other users are not restricted. Raises ApiError 403."""
    user = asked.call.user
    if not user.name.startswith(NODE_PREFIX) or NODE_GROUP not in user.groups:
        return
    check = CHECKS.get(asked.kind.resource)
    why = check(asked, user.name.removeprefix(NODE_PREFIX)) if check is not None else ""
    if not why and check is _account and asked.subresource == "token":
        why = await _audience(asked)
    if why:
        raise forbidden(asked.kind, asked.name, why)


# Each of these functions returns why the write is refused, or "".


def _pod(asked: Attributes, node: str) -> str:
    match asked.subresource, asked.operation:
        case "", "CREATE":
            return _mirror_pod(asked, node)
        case "", "DELETE":
            if _node_of(asked.old) != node:
                return f'node "{node}" can only delete pods with spec.nodeName set to itself'
        case "status", "UPDATE":
            return _pod_status(asked, node)
        case "eviction", "CREATE":
            if _node_of(_stored_pod(asked, asked.call.info.name)) != node:
                return f"node {node} can only evict pods with spec.nodeName set to itself"
        case "", operation:
            return (
                f'unexpected operation "{operation}", '
                f'node "{node}" can only create and delete mirror pods'
            )
        case subresource, _:
            return (
                f'unexpected pod subresource "{subresource}", '
                "only 'status' and 'eviction' are allowed"
            )
    return ""


def _mirror_pod(asked: Attributes, node: str) -> str:
    pod = asked.new or {}
    metadata, can_only = pod["metadata"], f'node "{node}" can only create'
    if MIRROR not in (metadata.get("annotations") or {}):
        return f'pod does not have "{MIRROR}" annotation, {can_only} mirror pods'
    if _node_of(pod) != node:
        return f"{can_only} pods with spec.nodeName set to itself"
    owners = metadata.get("ownerReferences") or []
    if len(owners) > 1:
        return f"{can_only} pods with a single owner reference set to itself"
    owner = owners[0] if owners else {}
    if [owner.get(field) for field in ("apiVersion", "kind", "name")] != ["v1", "Node", node]:
        return f"{can_only} pods with an owner reference set to itself"
    if not owner.get("controller"):
        return f"{can_only} pods with a controller owner reference set to itself"
    if owner.get("blockOwnerDeletion"):
        return f'node "{node}" must not set blockOwnerDeletion on an owner reference'
    known = asked.call.context.watch_cache.cache(NODES).get("", node)
    if known is None:
        raise not_found(NODES, node)
    uid = known.parsed()["metadata"]["uid"]
    if owner.get("uid") != uid:
        return f"node {node} UID mismatch: expected {owner.get('uid')} got {uid}"
    named = {resource for resource, _ in references_of(pod)}
    if "serviceaccounts" in named:
        return f'node "{node}" can not create pods that reference a service account'
    for resource in ("secrets", "configmaps", "clustertrustbundles", "persistentvolumeclaims"):
        if resource in named:
            return f'node "{node}" can not create pods that reference {resource}'
    if pod["spec"].get("resourceClaims"):
        return f'node "{node}" can not create pods that reference resourceclaims'
    if any("csi" in volume for volume in pod["spec"].get("volumes") or ()):
        return f'node "{node}" can not create pods that reference csidrivers (via CSI volumes)'
    return ""


def _pod_status(asked: Attributes, node: str) -> str:
    if _node_of(asked.old) != node:
        return f'node "{node}" can only update pod status for pods with spec.nodeName set to itself'
    if _changes(asked, "metadata", "labels"):
        return f'node "{node}" cannot update labels through pod status'
    for field, words in (
        ("resourceClaimStatuses", "resource claim statues"),
        ("extendedResourceClaimStatus", "extended resource claim status"),
    ):
        if _changes(asked, "status", field):
            return f'node "{node}" cannot update {words}'
    return ""


def _node(asked: Attributes, node: str) -> str:
    if asked.name != node:
        return f'node "{node}" is not allowed to modify node "{asked.name}"'
    if asked.new is None:
        return ""
    old, new = asked.old or {}, asked.new
    # With an owner that does not exist, a node would be collected, and could register untainted.
    for part, field in (("spec", "taints"), ("metadata", "ownerReferences")):
        if asked.operation == UPDATE and _changes(asked, part, field):
            return f'node "{node}" is not allowed to modify {field}'
    before = (old.get("metadata") or {}).get("labels") or {}
    after = new["metadata"].get("labels") or {}
    changed = {key for key, _ in before.items() ^ after.items()}
    refused = ", ".join(sorted(filter(_is_reserved, changed)))
    if not refused:
        return ""
    if asked.operation == CREATE:
        return f'node "{node}" is not allowed to set the following labels: {refused}'
    return f"is not allowed to modify labels: {refused}"


def _is_reserved(label: str) -> bool:
    """Return whether nodes may not set this label on themselves, since it could attract pods."""
    domain = label.partition("/")[0] if "/" in label else ""
    if _is_below(domain, (RESTRICTED_DOMAIN,)):
        return True
    known = label in KUBELET_LABELS or _is_below(domain, KUBELET_DOMAINS)
    return _is_below(domain, KUBERNETES_DOMAINS) and not known


def _is_below(domain: str, others: tuple[str, ...]) -> bool:
    return any(domain == other or domain.endswith(f".{other}") for other in others)


def _claim(asked: Attributes, node: str) -> str:
    if asked.subresource != "status":
        return "may only update PVC status"
    old, new = (_fixed_part(each or {}) for each in (asked.old, asked.new))
    if old != new:
        return (
            f'node "{node}" is not allowed to update fields other than status.quantity '
            "and status.conditions"
        )
    return ""


def _fixed_part(claim: Obj) -> Obj:
    metadata = {**claim["metadata"]}
    for field in ("resourceVersion", "managedFields"):
        metadata.pop(field, None)
    status = {k: v for k, v in (claim.get("status") or {}).items() if k not in CLAIM_FIELDS}
    return {**claim, "metadata": metadata, "status": status}


def _account(asked: Attributes, node: str) -> str:
    if asked.subresource != "token" or asked.operation != CREATE:
        return ""
    bound = ((asked.new or {}).get("spec") or {}).get("boundObjectRef") or {}
    if (bound.get("apiVersion"), bound.get("kind")) != ("v1", "Pod") or not bound.get("name"):
        return "node requested token not bound to a pod"
    if not bound.get("uid"):
        return "node requested token with a pod binding without a uid"
    pod = _stored_pod(asked, bound["name"])
    if pod["metadata"]["uid"] != bound["uid"]:
        return (
            f"the UID in the bound object reference ({bound['uid']}) does not match the UID in "
            "record. The object might have been deleted and then recreated"
        )
    if _node_of(pod) != node:
        return "node requested token bound to a pod scheduled on a different node"
    return ""


async def _audience(asked: Attributes) -> str:
    """Check that a node requests a token only for an audience that its pod uses or that the node
    was granted.
    """
    call, spec = asked.call, (asked.new or {})["spec"]
    audience, *more = spec.get("audiences") or [""]
    if more:
        return "node may only request 0 or 1 audiences"
    if audience in _audiences_of(asked, _stored_pod(asked, spec["boundObjectRef"]["name"])):
        return ""
    verb = "request-serviceaccounts-token-audience"
    if await call.may(rbac.Attributes(verb, "", audience, "", asked.namespace, asked.name)):
        return ""
    return (
        f"audience {quote(audience)} not found in pod spec volume, {call.user.name} is not "
        "authorized to request tokens for this audience"
    )


def _audiences_of(asked: Attributes, pod: Obj) -> Iterator[str]:
    """Return the audiences that a pod's projected tokens and CSI drivers ask for."""

    def spec_of(resource: str, name: str, namespace: str = "") -> Obj:
        entry = asked.call.context.watch_cache.cache(KIND[resource]).get(namespace, name)
        return {} if entry is None else entry.peek().get("spec") or {}

    volumes = [*(pod["spec"].get("volumes") or ())]
    for resource, name in references_of(pod):
        if resource == "persistentvolumeclaims":
            claim = spec_of(resource, name, asked.namespace)
            volumes.append(spec_of("persistentvolumes", claim.get("volumeName", "")))
    for volume in volumes:
        for source in (volume.get("projected") or {}).get("sources") or ():
            if "serviceAccountToken" in source:
                yield source["serviceAccountToken"].get("audience", "")
        if "csi" in volume:
            driver = spec_of("csidrivers.storage.k8s.io", volume["csi"]["driver"])
            yield from (each.get("audience", "") for each in driver.get("tokenRequests") or ())


def _lease(asked: Attributes, node: str) -> str:
    if asked.namespace != "kube-node-lease":
        return 'can only access leases in the "kube-node-lease" system namespace'
    if asked.name != node:
        return "can only access node lease with the same name as the requesting node"
    return ""


def _csi_node(asked: Attributes, node: str) -> str:
    if asked.name != node:
        return "can only access CSINode with the same name as the requesting node"
    return ""


def _slice(asked: Attributes, node: str) -> str:
    verb = {CREATE: "create", DELETE: "delete"}.get(asked.operation)
    if verb and _node_of(asked.new or asked.old) != node:
        return f"can only {verb} ResourceSlice with the same NodeName as the requesting node"
    return ""


def _certificate(asked: Attributes, node: str) -> str:
    request, user = asked.new or {}, f"{NODE_PREFIX}{node}"
    if asked.operation != CREATE or request["spec"].get("signerName") not in KUBELET_SIGNERS:
        return ""
    if names_in(request, NameOID.COMMON_NAME) != [user]:
        return f"can only create a node CSR with CN={user}"
    return ""


CHECKS: dict[str, Callable[[Attributes, str], str]] = {
    "pods": _pod,
    "nodes": _node,
    "persistentvolumeclaims": _claim,
    "serviceaccounts": _account,
    "leases.coordination.k8s.io": _lease,
    "csinodes.storage.k8s.io": _csi_node,
    "resourceslices.resource.k8s.io": _slice,
    "certificatesigningrequests.certificates.k8s.io": _certificate,
}


def _changes(asked: Attributes, part: str, field: str) -> bool:
    old, new = (((each or {}).get(part) or {}).get(field) for each in (asked.old, asked.new))
    return (old or None) != (new or None)


def _node_of(obj: Obj | None) -> str:
    return str(((obj or {}).get("spec") or {}).get("nodeName") or "")


def _stored_pod(asked: Attributes, name: str) -> Obj:
    """Look up a pod in the watch cache. Raises ApiError 404 if it is missing."""
    entry = asked.call.context.watch_cache.cache(PODS).get(asked.namespace, name)
    if entry is None:
        raise not_found(PODS, name)
    return entry.parsed()


NODE_RESTRICTION: Final = "NodeRestriction"
