"""Revisions of a Deployment (pure): template hashes, names, and annotations of its history.

`kubectl rollout history` and `rollout undo` read the annotations.
"""

from __future__ import annotations

from collections.abc import Sequence

import orjson

from k8slite.api import meta
from k8slite.api.meta import Obj, copy, name
from k8slite.api.values.numbers import int_or_none, is_count

HASH_LABEL = "pod-template-hash"
REVISION = "deployment.kubernetes.io/revision"
REVISION_HISTORY = "deployment.kubernetes.io/revision-history"
DESIRED = "deployment.kubernetes.io/desired-replicas"
MAX = "deployment.kubernetes.io/max-replicas"
LAST_APPLIED = "kubectl.kubernetes.io/last-applied-configuration"
ROLLBACK_TO = "deprecated.deployment.rollback.to"
NOT_CARRIED = (LAST_APPLIED, REVISION, REVISION_HISTORY, DESIRED, MAX, ROLLBACK_TO)
HISTORY_CHARS_MAX = 2000
SAFE = "bcdfghjklmnpqrstvwxz2456789"
"""The characters of generated names in Kubernetes, which cannot form words."""
FNV_OFFSET, FNV_PRIME = 0x811C9DC5, 0x01000193


def template_hash(template: Obj, collision_count: int) -> str:
    """Return the pod-template-hash.

    Another collision count gives another hash for the same template.
    """
    data = orjson.dumps(template, option=orjson.OPT_SORT_KEYS)
    if collision_count:
        data += collision_count.to_bytes(4, "little")
    value = FNV_OFFSET
    for byte in data:
        value = ((value ^ byte) * FNV_PRIME) & 0xFFFFFFFF
    return "".join(SAFE[ord(c) % len(SAFE)] for c in str(value))


def without_hash(template: Obj) -> Obj:
    """Return the template without the hash label, as it is in the Deployment."""
    labels = (template.get("metadata") or {}).get("labels") or {}
    if HASH_LABEL not in labels:
        return template
    rest = {k: v for k, v in labels.items() if k != HASH_LABEL}
    return {**template, "metadata": {**template["metadata"], "labels": rest}}


def find_new(deployment: Obj, replica_sets: Sequence[Obj]) -> Obj | None:
    """Return the oldest ReplicaSet with the Deployment's current template, or None."""
    template = _bare(deployment["spec"]["template"])
    for replica_set in sorted(replica_sets, key=_age):
        if _bare(without_hash(replica_set["spec"]["template"])) == template:
            return replica_set
    return None


def revision_of(obj: Obj) -> int:
    return int_or_none(meta.annotations(obj).get(REVISION, "")) or 0


def carried_annotations(deployment: Obj) -> dict[str, str]:
    """Return the Deployment's annotations that are copied to its ReplicaSets."""
    return {k: v for k, v in meta.annotations(deployment).items() if k not in NOT_CARRIED}


def with_revision(annotations: dict[str, str], revision: int) -> dict[str, str]:
    """Return the annotations for a ReplicaSet that gets this revision.

    Earlier ones go to its history.
    """
    old = annotations.get(REVISION, "")
    if is_count(old) and int(old) >= revision:
        return annotations
    new = {**annotations, REVISION: str(revision)}
    if old:
        history = [*filter(None, annotations.get(REVISION_HISTORY, "").split(",")), old]
        while len(",".join(history)) > HISTORY_CHARS_MAX:
            del history[0]
        new[REVISION_HISTORY] = ",".join(history)
    return new


def with_replicas(annotations: dict[str, str], desired: int, most: int) -> dict[str, str]:
    """Return the annotations with the size of the Deployment for which the ReplicaSet
    was scaled.
    """
    return {**annotations, DESIRED: str(desired), MAX: str(most)}


def desired_replicas(replica_set: Obj) -> int | None:
    return _number(replica_set, DESIRED)


def max_replicas(replica_set: Obj) -> int | None:
    return _number(replica_set, MAX)


def new_replica_set(deployment: Obj, collision_count: int) -> Obj:
    """Return a ReplicaSet for the current template, without replicas, revision and owner."""
    spec = deployment["spec"]
    template = copy(spec["template"])
    digest = template_hash(template, collision_count)
    template.setdefault("metadata", {}).setdefault("labels", {})[HASH_LABEL] = digest
    selector = copy(spec["selector"])
    selector.setdefault("matchLabels", {})[HASH_LABEL] = digest
    new: Obj = {"selector": selector, "template": template}
    if spec.get("minReadySeconds"):
        new["minReadySeconds"] = spec["minReadySeconds"]
    return {
        "apiVersion": "apps/v1",
        "kind": "ReplicaSet",
        "metadata": {
            "name": f"{name(deployment)}-{digest}",
            "namespace": deployment["metadata"]["namespace"],
            "labels": dict(template["metadata"]["labels"]),
        },
        "spec": new,
    }


def _bare(template: Obj) -> Obj:
    """Remove empty fields, since one of two equal templates may lack them."""
    metadata = {k: v for k, v in (template.get("metadata") or {}).items() if v}
    return {**template, "metadata": {**metadata, "creationTimestamp": None}}


def _age(obj: Obj) -> tuple[str, str]:
    return obj["metadata"].get("creationTimestamp") or "", name(obj)


def _number(obj: Obj, annotation: str) -> int | None:
    text = meta.annotations(obj).get(annotation, "")
    return int(text) if is_count(text) else None
