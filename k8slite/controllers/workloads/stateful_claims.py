"""PersistentVolumeClaims of StatefulSets (pure): created with the pods, kept or deleted by policy.

`persistentVolumeClaimRetentionPolicy`: with `whenDeleted: Delete`, the StatefulSet owns its claims,
so they are deleted with it. With `whenScaled: Delete`, surplus pods own their claims. Otherwise
claims have no owner, and the next pod with the same ordinal uses them.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable

from k8slite.api.kinds import PERSISTENT_VOLUME_CLAIMS, PODS, STATEFUL_SETS
from k8slite.api.meta import (
    Obj,
    controller_of,
    copy,
    deleting,
    labels,
    make_key,
    name,
    namespace,
    owner_reference,
    uid,
)
from k8slite.controllers.actions import Action, Create, patch_metadata

RETAIN, DELETE = "Retain", "Delete"


def _policy(stateful_set: Obj) -> tuple[str, str]:
    """Return the claim retention policy as (whenScaled, whenDeleted)."""
    policy = stateful_set["spec"].get("persistentVolumeClaimRetentionPolicy") or {}
    return policy.get("whenScaled") or RETAIN, policy.get("whenDeleted") or RETAIN


def claim_names(stateful_set: Obj, number: int) -> list[str]:
    return [
        f"{name(template)}-{name(stateful_set)}-{number}"
        for template in stateful_set["spec"].get("volumeClaimTemplates") or ()
    ]


def claims_of(stateful_set: Obj, number: int) -> list[Action]:
    """Create the claims of one pod. Existing ones are reused."""
    actions: list[Action] = []
    own_labels = (stateful_set["spec"].get("selector") or {}).get("matchLabels") or {}
    templates = stateful_set["spec"].get("volumeClaimTemplates") or ()
    for template, own in zip(templates, claim_names(stateful_set, number), strict=True):
        metadata: Obj = {
            **copy(template["metadata"]),
            "name": own,
            "namespace": namespace(stateful_set),
            "labels": {**labels(template), **own_labels},
        }
        metadata.pop("resourceVersion", None)  # a template may be a copy of a live claim
        if _policy(stateful_set)[1] == DELETE and controller_of(template) is None:
            owners = metadata.get("ownerReferences") or ()
            metadata["ownerReferences"] = [*owners, owner_reference(STATEFUL_SETS, stateful_set)]
        claim = {
            "apiVersion": "v1",
            "kind": "PersistentVolumeClaim",
            "metadata": metadata,
            "spec": copy(template["spec"]),
        }
        actions.append(Create(PERSISTENT_VOLUME_CLAIMS, claim))
    return actions


def is_claim_of(stateful_set: Obj, claim: Obj) -> bool:
    """Return whether the claim belongs to a pod of the StatefulSet, by its name."""
    stem, _, number = name(claim).rpartition("-")
    templates = stateful_set["spec"].get("volumeClaimTemplates") or ()
    return (
        namespace(claim) == namespace(stateful_set)
        and number.isdigit()
        and stem in [f"{name(template)}-{name(stateful_set)}" for template in templates]
    )


def claim_stems(stateful_set: Obj) -> list[str]:
    """Index StatefulSets by the keys of their claims, without the pod's ordinal."""
    templates = stateful_set["spec"].get("volumeClaimTemplates") or ()
    space = namespace(stateful_set)
    return [f"{space}/{name(template)}-{name(stateful_set)}" for template in templates]


def hindered(pod: Obj, claim_named: Callable[[str], Obj | None]) -> str:
    """Return the name of a claim whose deletion a new pod must wait for, or "" if there is none."""
    for volume in pod["spec"].get("volumes") or ():
        own = (volume.get("persistentVolumeClaim") or {}).get("claimName")
        claim = claim_named(make_key(namespace(pod), own)) if own else None
        if claim is not None and deleting(claim):
            return str(own)
    return ""


def plan_owners(
    stateful_set: Obj,
    pods: Iterable[tuple[int, Obj]],
    numbers: range,
    claim_named: Callable[[str], Obj | None],
) -> list[Action]:
    """Set the owners of claims according to the policy.

    `pods` is keyed by ordinal. `numbers` gives the desired ordinals. Claims with another controller
    get none of ours.
    """
    actions: list[Action] = []
    for number, pod in pods:
        for own in claim_names(stateful_set, number):
            claim = claim_named(make_key(namespace(stateful_set), own))
            if claim is None or deleting(claim):
                continue
            owners = owners_of(claim, stateful_set, pod, scaled_down=number not in numbers)
            if owners is not None:
                changed = patch_metadata(
                    PERSISTENT_VOLUME_CLAIMS, claim, {"ownerReferences": owners}
                )
                actions.append(changed)
    return actions


def owners_of(claim: Obj, stateful_set: Obj, pod: Obj, *, scaled_down: bool) -> list[Obj] | None:
    """Return the new ownerReferences of the claim, or None if they are correct."""
    now = claim["metadata"].get("ownerReferences") or []
    ours = (uid(stateful_set), uid(pod))
    controller = controller_of(claim)
    others = [r for r in now if r["uid"] not in ours and not _refers_to_former_pod(r, pod)]
    if controller in others:
        return None if others == now else others
    when_scaled, when_deleted = _policy(stateful_set)
    wanted = others
    if scaled_down and when_scaled == DELETE:
        wanted = [*others, owner_reference(PODS, pod)]
    elif when_deleted == DELETE:
        wanted = [*others, owner_reference(STATEFUL_SETS, stateful_set)]
    return None if _roles(wanted) == _roles(now) else wanted


def _roles(references: list[Obj]) -> dict[str, bool]:
    """Return whether each owner is the controller, by uid."""
    return {each["uid"]: bool(each.get("controller")) for each in references}


def _refers_to_former_pod(reference: Obj, pod: Obj) -> bool:
    """Return whether it refers to an earlier pod with the same name."""
    return bool(reference["kind"] == "Pod" and reference["name"] == name(pod))
