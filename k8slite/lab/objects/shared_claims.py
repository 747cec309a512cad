"""Finds a rollout that finished only because its new pods got the node of its old pods.

A volume keeps its pods in one zone. A small cluster may have only one node there, so that the
Multi-Attach error of a larger cluster never occurs.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, NamedTuple

from k8slite.api import meta
from k8slite.api.helpers.volume_match import ATTACHED_TO
from k8slite.api.kinds import NODES, PERSISTENT_VOLUME_CLAIMS, PERSISTENT_VOLUMES
from k8slite.api.meta import Obj
from k8slite.client.client import Client
from k8slite.controllers.storage.one_node_volumes import is_shared
from k8slite.controllers.storage.volume_snapshots import is_ours
from k8slite.controllers.workloads.rollout import is_rolling, max_unavailable
from k8slite.lab.targets.pods import PodInfo

HOSTNAME: Final = "kubernetes.io/hostname"
REQUIRED: Final = "requiredDuringSchedulingIgnoredDuringExecution"


class SharedClaim(NamedTuple):
    name: str
    node: str
    is_enforced: bool
    """Whether a new pod would have got stuck on another node. In a fast cluster, it would not."""


async def claim_shared_by_luck(
    workload: Obj, pods: Sequence[PodInfo], client: Client
) -> SharedClaim | None:
    """Examine a finished rollout, given its old and new pods. Raises the errors of requests."""
    spec = workload["spec"]["template"]["spec"]
    if not (_claims_of(spec) and _overlaps(workload)):
        return None
    nodes = (await client.list(NODES)).items
    for name in () if _is_pinned(spec, nodes) else _claims_of(spec):
        used = {pod.node for pod in pods if name in _claims_of(pod.obj["spec"])}
        claim = await client.get(PERSISTENT_VOLUME_CLAIMS, name, meta.namespace(workload))
        volume = await client.get(PERSISTENT_VOLUMES, claim["spec"]["volumeName"])
        # A user's own volume may be local to its node, or need no attachment.
        if len(used) == 1 and is_ours(volume) and not is_shared(volume):
            return SharedClaim(name, used.pop(), ATTACHED_TO in meta.annotations(volume))
    return None


def _claims_of(spec: Obj) -> list[str]:
    sources = (volume.get("persistentVolumeClaim") for volume in spec.get("volumes") or ())
    return [source["claimName"] for source in sources if source]


def _overlaps(workload: Obj) -> bool:
    """Whether a rollout keeps an old pod until a new pod is ready."""
    if workload["kind"] != "Deployment" or not is_rolling(workload):
        return False
    return bool(max_unavailable(workload) < workload["spec"]["replicas"])


def _is_pinned(spec: Obj, nodes: Sequence[Obj]) -> bool:
    """Whether a pod template keeps its pods on one node, however many nodes their zone has."""
    affinity = spec.get("affinity", {})
    attractions = affinity.get("podAffinity", {}).get(REQUIRED, ())
    if spec.get("nodeName") or any(term["topologyKey"] == HOSTNAME for term in attractions):
        return True
    allowed = [(key, [value]) for key, value in spec.get("nodeSelector", {}).items()]
    for term in affinity.get("nodeAffinity", {}).get(REQUIRED, {}).get("nodeSelectorTerms", ()):
        if term.get("matchFields"):
            return True
        rules = term.get("matchExpressions", ())
        allowed += [(rule["key"], rule["values"]) for rule in rules if rule["operator"] == "In"]
    return any(
        sum(meta.labels(node).get(key) in values for node in nodes) == 1
        for key, values in allowed
        if key == HOSTNAME or "kubernetes.io/" not in key
    )
