"""Validates updates of pods."""

from __future__ import annotations

from collections.abc import Iterable

from k8slite.api.encoding.internal_types import difference, internal
from k8slite.api.meta import Obj, copy
from k8slite.api.status import FieldError, forbidden_field, invalid_value, required
from k8slite.api.validation.common import Errors
from k8slite.api.validation.pods.scheduling import REQUIRED_TERMS, but_seconds, tolerations
from k8slite.api.validation.pods.spec import pod_annotation_updates, validate_whole

_MAX_INT32 = 2**31 - 1
_MAY_CHANGE = (
    "pod updates may not change fields other than `spec.containers[*].image`,"
    "`spec.initContainers[*].image`,`spec.activeDeadlineSeconds`,`spec.tolerations` (only additions"
    " to existing tolerations),`spec.terminationGracePeriodSeconds` (allow it to be set to 1 if it"
    " was previously negative)"
)


def validate_pod_update(new: Obj, old: Obj) -> list[FieldError]:
    """Validate a pod update.

    Only images, deadlines, additional tolerations and scheduling gates can change.
    """
    errors: Errors = []
    before, after = old["spec"], new["spec"]
    validate_whole(new, errors)
    pod_annotation_updates(new, old, errors)
    if before == after:
        return errors
    for field in ("containers", "initContainers"):
        if not _containers(after.get(field) or [], before.get(field) or [], field, errors):
            return errors
    if not _deadline(after, before, errors):
        return errors
    _tolerations(after, before, errors)
    _gates(after, before, errors)
    like_old = _munge(after, before, errors)
    if like_old != before:
        changed = difference("PodSpec", before, like_old)
        errors.append(forbidden_field("spec", f"{_MAY_CHANGE}\n{changed}"))
    return errors


def _containers(new: list[Obj], old: list[Obj], field: str, errors: Errors) -> bool:
    """Validate an update to a pod's containers.

    Returns False if containers were added or removed, which makes other errors redundant.
    """
    at = f"spec.{field}"
    if len(new) != len(old):
        errors.append(forbidden_field(at, "pod updates may not add or remove containers"))
        return False
    for i, container in enumerate(new):
        image = container.get("image", "")
        if not image:
            errors.append(required(f"{at}[{i}].image"))
        if image != image.strip():
            detail = "must not have leading or trailing whitespace"
            errors.append(invalid_value(f"{at}[{i}].image", image, detail))
    return True


def _deadline(after: Obj, before: Obj, errors: Errors) -> bool:
    """Check that the deadline is only reduced. Returns False if other errors are redundant."""
    new = after.get("activeDeadlineSeconds")
    old = before.get("activeDeadlineSeconds")
    at = "spec.activeDeadlineSeconds"
    if new is None:
        if old is not None:
            detail = "must not update from a positive integer to nil value"
            errors.append(invalid_value(at, None, detail))
        return True
    if not 0 <= new <= _MAX_INT32:
        detail = f"must be between 0 and {_MAX_INT32}, inclusive"
        errors.append(invalid_value(at, new, detail))
        return False
    if old is not None and old < new:
        errors.append(invalid_value(at, new, "must be less than or equal to previous value"))
        return False
    return True


def _tolerations(after: Obj, before: Obj, errors: Errors) -> None:
    new = after.get("tolerations") or []
    old = before.get("tolerations") or []
    if {*map(but_seconds, old)} - {*map(but_seconds, new)}:
        detail = "existing toleration can not be modified except its tolerationSeconds"
        errors.append(forbidden_field("spec.tolerations", detail))
    else:
        tolerations(new, "spec.tolerations", errors)


def _gates(after: Obj, before: Obj, errors: Errors) -> None:
    old = {g.get("name") for g in before.get("schedulingGates") or ()}
    for i, gate in enumerate(after.get("schedulingGates") or ()):
        name = gate.get("name")
        if name not in old:
            detail = f"only deletion is allowed, but found new scheduling gate '{name}'"
            errors.append(forbidden_field(f"spec.schedulingGates[{i}].name", detail))


def _munge(after: Obj, before: Obj, errors: Errors) -> Obj:
    """Return a copy of the new spec with all mutable fields restored to their old values."""
    spec = copy(after)
    for field in ("containers", "initContainers"):
        for mine, theirs in zip(spec.get(field) or (), before.get(field) or (), strict=True):
            put_back(mine, theirs, ("image",))
    put_back(spec, before, ("activeDeadlineSeconds", "tolerations", "schedulingGates"))
    grace = "terminationGracePeriodSeconds"
    if before.get(grace, 0) < 0 and after.get(grace) == 1:
        put_back(spec, before, (grace,))
    if before.get("schedulingGates"):
        _node_choice(spec, before, errors)
    return spec


def put_back(mine: Obj, theirs: Obj, fields: Iterable[str]) -> None:
    """Copy these fields from `theirs` to `mine`, removing missing ones."""
    for field in fields:
        if field in theirs:
            mine[field] = copy(theirs[field])
        else:
            mine.pop(field, None)


def _node_choice(spec: Obj, before: Obj, errors: Errors) -> None:
    """Check that a pod with scheduling gates only narrows its node selection."""
    new = spec.get("nodeSelector") or {}
    old = before.get("nodeSelector") or {}
    if not old.items() <= new.items():
        detail = "only additions to spec.nodeSelector are allowed (no mutations or deletions)"
        errors.append(invalid_value("spec.nodeSelector", new or None, detail))
    put_back(spec, before, ("nodeSelector",))
    affinity = spec.get("affinity") or {}
    was = before.get("affinity") or {}
    if affinity.get("nodeAffinity") == was.get("nodeAffinity"):
        return
    _node_affinity(affinity.get("nodeAffinity") or {}, was.get("nodeAffinity") or {}, errors)
    put_back(affinity, was, ("nodeAffinity",))
    if affinity or "affinity" in before:
        spec["affinity"] = affinity
    else:
        spec.pop("affinity", None)


def _node_affinity(new: Obj, old: Obj, errors: Errors) -> None:
    was = (old.get(REQUIRED_TERMS) or {}).get("nodeSelectorTerms") or []
    now = (new.get(REQUIRED_TERMS) or {}).get("nodeSelectorTerms") or []
    at = f"spec.affinity.nodeAffinity.{REQUIRED_TERMS}.nodeSelectorTerms"
    if was and len(was) != len(now):
        shown = [internal("NodeSelectorTerm", term) for term in now] or None
        detail = "no additions/deletions to non-empty NodeSelectorTerms list are allowed"
        errors.append(invalid_value(at, shown, detail))
        return
    for i, before in enumerate(was):
        if not _only_adds(now[i], before):
            shown_term = internal("NodeSelectorTerm", now[i])
            detail = "only additions are allowed (no mutations or deletions)"
            errors.append(invalid_value(f"{at}[{i}]", shown_term, detail))


def _only_adds(new: Obj, old: Obj) -> bool:
    lists = [(new.get(f) or [], old.get(f) or []) for f in ("matchExpressions", "matchFields")]
    if not any(was for _, was in lists):  # it matched no node
        return not any(now for now, _ in lists)
    return all(now[: len(was)] == was for now, was in lists)
