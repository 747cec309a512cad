"""The Node authorizer: kubelets may read what their own pods need, and write their own objects.

This module checks verb, resource and name. The admission plugin NodeRestriction
(`admission/nodes.py`) checks the contents of writes.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence

from k8slite.api.helpers.pod_references import references_of
from k8slite.api.kinds import KIND, PERSISTENT_VOLUME_CLAIMS, PERSISTENT_VOLUMES, PODS, Kind
from k8slite.api.meta import Obj
from k8slite.apiserver.auth.rbac import Attributes, Decision, Rule
from k8slite.apiserver.watching.watch_cache import WatchCache

LEASES_NAMESPACE = "kube-node-lease"
READS = frozenset(("get", "list", "watch"))
OWN = frozenset(("get", "create", "update", "patch", "delete"))
NODE_NAME = "spec.nodeName"
NAMING_NODES = {
    "volumeattachments": KIND["volumeattachments.storage.k8s.io"],
    "resourceslices": KIND["resourceslices.resource.k8s.io"],
}
"""Kinds that belong to the node in `spec.nodeName`."""
NODE_SECRETS = ("secretRef", "nodeStageSecretRef", "nodePublishSecretRef", "nodeExpandSecretRef")
"""Of the Secrets of a volume, the others are for the driver's controller."""
NO_RELATION = "no relationship found between node '{}' and this object"


class NodeAuthorizer:
    """Authorizes requests from the group system:nodes. `rules` come from the role system:node."""

    def __init__(self, watch_cache: WatchCache, rules: Callable[[], Sequence[Rule]]) -> None:
        self._watch_cache = watch_cache
        self._rules = rules
        self._ways: dict[tuple[str, str], Callable[[str, Attributes], str | None]] = {
            ("", "secrets"): self._read,
            ("", "configmaps"): self._read,
            ("", "persistentvolumeclaims"): self._claim,
            ("", "persistentvolumes"): self._get,
            ("resource.k8s.io", "resourceclaims"): self._get,
            ("storage.k8s.io", "volumeattachments"): self._get,
            ("", "serviceaccounts"): self._account,
            ("coordination.k8s.io", "leases"): self._lease,
            ("storage.k8s.io", "csinodes"): self._csi_node,
            ("resource.k8s.io", "resourceslices"): self._slice,
            ("", "nodes"): self._node,
            ("", "pods"): self._pod,
        }

    def decide(self, node: str, asked: Attributes) -> Decision:
        """Authorize a node's request, giving a reason if it is not allowed."""
        way = None if asked.path else self._ways.get((asked.group, asked.resource))
        if way is None:
            return Decision(any(rule.allows(asked) for rule in self._rules()))
        refused = way(node, asked)
        return Decision(refused is None, refused or "")

    # Each of these methods returns the reason for a refusal, or None if allowed.

    def _read(self, node: str, asked: Attributes) -> str | None:
        if asked.verb not in READS:
            return "can only read resources of this type"
        if asked.subresource:
            return "cannot read subresource"
        if not asked.namespace:
            return "can only read namespaced object of this type"
        return self._related(node, asked)

    def _get(self, node: str, asked: Attributes) -> str | None:
        if asked.verb != "get":
            return "can only get individual resources of this type"
        if asked.subresource:
            return "cannot get subresource"
        return self._related(node, asked)

    def _claim(self, node: str, asked: Attributes) -> str | None:
        if asked.subresource != "status":
            return self._get(node, asked)
        if asked.verb not in ("update", "patch"):
            return "can only get/update/patch this type"
        return self._related(node, asked)

    def _account(self, node: str, asked: Attributes) -> str | None:
        if asked.verb == "get" and not asked.subresource:
            return self._related(node, asked)
        if asked.verb != "create" or not asked.name:
            return "can only create tokens for individual service accounts"
        if asked.subresource != "token":
            return "can only create token subresource of serviceaccount"
        return self._related(node, asked)

    def _lease(self, node: str, asked: Attributes) -> str | None:
        if asked.verb not in OWN:
            return "can only get, create, update, patch, or delete a node lease"
        if asked.namespace != LEASES_NAMESPACE:
            return f'can only access leases in the "{LEASES_NAMESPACE}" system namespace'
        if asked.verb != "create" and asked.name != node:
            return "can only access node lease with the same name as the requesting node"
        return None

    def _csi_node(self, node: str, asked: Attributes) -> str | None:
        if asked.verb not in OWN:
            return "can only get, create, update, patch, or delete a CSINode"
        if asked.subresource:
            return "cannot authorize CSINode subresources"
        if asked.verb != "create" and asked.name != node:
            return "can only access CSINode with the same name as the requesting node"
        return None

    def _slice(self, node: str, asked: Attributes) -> str | None:
        if asked.subresource:
            return "cannot authorize ResourceSlice subresources"
        if asked.verb == "create":
            return None
        if asked.verb in OWN:
            return self._related(node, asked)
        if asked.fields.required(NODE_NAME) == node:
            return None
        return "can only list/watch/deletecollection resourceslices with nodeName field selector"

    def _node(self, node: str, asked: Attributes) -> str | None:
        writes = ("update", "patch") if asked.subresource else ("create", "update", "patch")
        if asked.verb in writes and asked.subresource in ("", "status"):
            return None
        if asked.subresource or asked.verb not in READS:
            return ""
        if asked.name == node:
            return None
        if not asked.name:
            return f"node '{node}' cannot read all nodes, only its own Node object"
        return f"node '{node}' cannot read '{asked.name}', only its own Node object"

    def _pod(self, node: str, asked: Attributes) -> str | None:
        allowed = {"": ("create", "delete"), "status": ("update", "patch"), "eviction": ("create",)}
        if asked.verb in allowed.get(asked.subresource, ()):
            return None
        if asked.subresource or asked.verb not in READS:
            return ""
        if asked.verb != "get" and asked.fields.required(NODE_NAME) == node:
            return None
        if not asked.name:
            return "can only list/watch pods with spec.nodeName field selector"
        return self._related(node, asked)

    # --- what belongs to a node -----------------------------------------------------------------

    def _related(self, node: str, asked: Attributes) -> str | None:
        if not asked.name:
            return "No Object name found"
        wanted = asked.resource, asked.namespace, asked.name
        return None if wanted in self._belongings(node, wanted[0]) else NO_RELATION.format(node)

    def _belongings(self, node: str, resource: str) -> Iterator[tuple[str, str, str]]:
        """Yield the objects related to a node, as (resource, namespace, name).

        Includes at least all of `resource`.
        """
        if resource in NAMING_NODES:
            for entry in self._watch_cache.cache(NAMING_NODES[resource]).having(NODE_NAME, node):
                yield resource, "", entry.name
            return
        for pod in self._watch_cache.cache(PODS).having(NODE_NAME, node):
            yield "pods", pod.namespace, pod.name
            for found, name in references_of(pod.parsed()):
                yield found, pod.namespace, name
                if found == "persistentvolumeclaims":
                    yield from self._behind(pod.namespace, name)

    def _behind(self, namespace: str, claim: str) -> Iterator[tuple[str, str, str]]:
        """Yield the volume that a claim is bound to, and the Secrets that its driver needs."""
        volume = self._find(PERSISTENT_VOLUME_CLAIMS, namespace, claim).get("volumeName")
        spec = self._find(PERSISTENT_VOLUMES, "", volume) if volume else {}
        owner = spec.get("claimRef") or {}
        if (owner.get("namespace"), owner.get("name")) != (namespace, claim):
            return
        yield "persistentvolumes", "", str(volume)
        azure = spec.get("azureFile") or {}
        if azure.get("secretName"):
            yield "secrets", azure.get("secretNamespace") or namespace, azure["secretName"]
        for source in spec.values():
            if isinstance(source, dict):
                for field, secret in source.items():
                    if field in NODE_SECRETS:
                        yield "secrets", secret.get("namespace", namespace), secret.get("name", "")

    def _find(self, kind: Kind, namespace: str, name: str) -> Obj:
        entry = self._watch_cache.cache(kind).get(namespace, name)
        spec: Obj = entry.parsed()["spec"] if entry is not None else {}
        return spec
