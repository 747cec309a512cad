"""Validates types and metadata of objects embedded in custom resources."""

from __future__ import annotations

from typing import Any

from k8slite.api.custom.embedded import containers_below, is_embedded
from k8slite.api.meta import Obj
from k8slite.api.status import FieldError, invalid_value, required
from k8slite.api.validation.objectmeta import validate_meta
from k8slite.api.values import names


def validate_embedded(schema: Any, value: Any, path: str = "") -> list[FieldError]:
    """Validate all objects embedded in a custom resource."""
    errors = _validate(value, path) if is_embedded(schema, value) else []
    for inner, item, at in containers_below(schema, value, path):
        errors += validate_embedded(inner, item, at)
    return errors


def _validate(value: Obj, path: str) -> list[FieldError]:
    errors = [required(f"{path}.{name}") for name in ("apiVersion", "kind") if name not in value]
    for name in ("apiVersion", "kind"):
        text = value.get(name)
        if name not in value:
            continue
        if not isinstance(text, str):
            errors.append(invalid_value(f"{path}.{name}", text, "must be a string"))
        elif not text:
            errors.append(invalid_value(f"{path}.{name}", text, "must not be empty"))
        elif name == "kind":
            problems = names.check_dns_1035_label(text.lower())
            if problems:
                detail = f"may have mixed case, but should otherwise match: {','.join(problems)}"
                errors.append(invalid_value(f"{path}.kind", text, detail))
        elif text.count("/") > 1:
            detail = f"unexpected GroupVersion string: {text}"
            errors.append(invalid_value(f"{path}.apiVersion", text, detail))
    metadata = value.get("metadata")
    if isinstance(metadata, dict):
        named = {**metadata, "name": metadata.get("name") or "unnamed"}
        spaced = bool(metadata.get("namespace"))
        at = f"{path}.metadata"
        errors += validate_meta(named, spaced, names.check_path_segment, at, custom=True)
    return errors
