"""ControllerRevisions of DaemonSets and StatefulSets: numbered versions of the template (pure).

`kubectl rollout history` and `rollout undo` use them. The data is a patch that restores the
template.
"""

from __future__ import annotations

from collections.abc import Sequence

import orjson

from k8slite.api.kinds import CONTROLLER_REVISIONS, Kind
from k8slite.api.meta import Obj, name, namespace, owner_reference
from k8slite.controllers.actions import Action, Create, Update, delete
from k8slite.controllers.workloads.revisions import carried_annotations, template_hash

HASH_LABEL = "controller-revision-hash"
_REVISION_LABELS = {"DaemonSet": HASH_LABEL, "StatefulSet": "controller.kubernetes.io/hash"}
HISTORY_LIMIT = 10


def revision_hash(owner: Obj) -> str:
    """Return the hash of the current template, which is in the labels of its pods."""
    collisions = (owner.get("status") or {}).get("collisionCount") or 0
    return template_hash(owner["spec"]["template"], collisions)


def plan_history(
    kind: Kind, owner: Obj, revisions: Sequence[Obj], live: Sequence[str]
) -> list[Action]:
    """Make the current template the newest revision, and delete old ones beyond the history limit.

    `revisions` holds those of the owner. `live` holds hashes that are still in labels of pods.
    """
    digest = revision_hash(owner)
    newest = max((r.get("revision", 0) for r in revisions), default=0)
    present = next((r for r in revisions if _hash_of(r) == digest), None)
    actions: list[Action] = []
    if present is None:
        actions.append(Create(CONTROLLER_REVISIONS, _revision(kind, owner, digest, newest + 1)))
    elif present.get("revision", 0) < newest:
        changed = {**present, "revision": newest + 1}
        actions.append(Update(CONTROLLER_REVISIONS, changed))
    limit = owner["spec"].get("revisionHistoryLimit", HISTORY_LIMIT)
    old = [
        r
        for r in sorted(revisions, key=lambda r: int(r.get("revision", 0)))
        if r is not present and _hash_of(r) not in live
    ]
    surplus = max(0, len(old) - limit)
    return [*actions, *(delete(CONTROLLER_REVISIONS, r) for r in old[:surplus])]


def _hash_of(revision: Obj) -> str:
    return name(revision).rpartition("-")[2]


def _revision(kind: Kind, owner: Obj, digest: str, number: int) -> Obj:
    template = {**owner["spec"]["template"], "$patch": "replace"}
    # Clients compare these bytes with Go's encoding of the owner's template, which sorts keys.
    template = orjson.loads(orjson.dumps(template, option=orjson.OPT_SORT_KEYS))
    of_template = (template.get("metadata") or {}).get("labels") or {}
    return {
        "apiVersion": CONTROLLER_REVISIONS.api_version,
        "kind": CONTROLLER_REVISIONS.kind,
        "metadata": {
            "name": f"{name(owner)}-{digest}",
            "namespace": namespace(owner),
            "labels": {**of_template, _REVISION_LABELS[kind.kind]: digest},
            "annotations": carried_annotations(owner),
            "ownerReferences": [owner_reference(kind, owner)],
        },
        "data": {"spec": {"template": template}},
        "revision": number,
    }
