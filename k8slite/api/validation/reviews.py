"""Validates access reviews."""

from __future__ import annotations

from k8slite.api.meta import Obj
from k8slite.api.status import FieldError, invalid_value, required
from k8slite.api.validation.common import Errors, check_all
from k8slite.api.values import names


def validate_access_review(
    review: Obj, *, about_others: bool, namespace: str = ""
) -> list[FieldError]:
    """Validate a SubjectAccessReview or one of its variants.

    If `about_others` is true, it must name a user or group. `namespace` is given for a
    LocalSubjectAccessReview.
    """
    errors: list[FieldError] = []
    spec = review.get("spec") or {}
    resource = spec.get("resourceAttributes")
    path = spec.get("nonResourceAttributes")
    shown = {field.title(): (path or {}).get(field, "") for field in ("path", "verb")}
    if resource is not None and path is not None:
        detail = "cannot be specified in combination with resourceAttributes"
        errors.append(invalid_value("spec.nonResourceAttributes", shown, detail))
    if resource is None and path is None:
        detail = "exactly one of nonResourceAttributes or resourceAttributes must be specified"
        errors.append(invalid_value("spec.resourceAttributes", None, detail))
    if about_others and not spec.get("user") and not spec.get("groups"):
        detail = "at least one of user or group must be specified"
        errors.append(invalid_value("spec.user", "", detail))
    let_be = ("managedFields", "namespace") if namespace else ("managedFields",)
    if any(value for key, value in review["metadata"].items() if key not in let_be):
        detail = "must be empty except for namespace" if namespace else "must be empty"
        errors.append(invalid_value("metadata", review["metadata"], detail))
    if namespace and resource is not None and resource.get("namespace", "") != namespace:
        where = "spec.resourceAttributes.namespace"
        errors.append(
            invalid_value(where, resource.get("namespace", ""), "must match metadata.namespace")
        )
    if namespace and path is not None:
        detail = "disallowed on this kind of request"
        errors.append(invalid_value("spec.nonResourceAttributes", shown, detail))
    for field in ("fieldSelector", "labelSelector"):
        if field in (resource or {}):
            _selector(spec["resourceAttributes"][field], f"spec.resourceAttributes.{field}", errors)
    return errors


def _selector(selector: Obj, path: str, errors: Errors) -> None:
    """Validate a review's selector, allowing unknown operators from newer clients."""
    raw = selector.get("rawSelector")
    requirements = selector.get("requirements") or ()
    if raw and requirements:
        detail = "may not specified at the same time as requirements"
        errors.append(invalid_value(f"{path}.rawSelector", raw, detail))
    elif not raw and not requirements:
        detail = f"when {path} is specified, requirements or rawSelector is required"
        errors.append(required(f"{path}.requirements", detail))
    for i, requirement in enumerate(requirements):
        at, key = f"{path}.requirements[{i}].key", requirement["key"]
        if path.endswith("labelSelector"):
            check_all(names.check_qualified_name(key), at, key, errors)
        elif not key:
            errors.append(required(at, "must be specified"))
