"""Kinds and validation of custom resources, from the schema in their definition.

A `CustomKind` is one served version of a CustomResourceDefinition. After pruning and defaulting
(`shape.py`), an object is validated by the schema (`values.py`), then embedded objects
(`validation/definitions/embedded.py`), lists that are sets or maps (`list_types.py`), and CEL rules
(`cel/rules.py`). Patterns are RE2, which takes linear time.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator
from typing import Any, NamedTuple

from attrs import frozen

from k8slite.api.cel.rules import check_rules, has_rules
from k8slite.api.custom.list_types import validate_list_types
from k8slite.api.custom.shape import readable_defaults
from k8slite.api.custom.values import validate_value
from k8slite.api.kinds import Column, Kind, Subresource
from k8slite.api.meta import Obj, copy
from k8slite.api.ratcheting import that_are_new
from k8slite.api.status import (
    NOT_SUPPORTED,
    REQUIRED,
    TOO_LONG,
    TOO_MANY,
    TYPE_INVALID,
    FieldError,
    invalid_value,
)
from k8slite.api.validation.definitions.embedded import validate_embedded

_VERBS = ("delete", "deletecollection", "get", "list", "patch", "create", "update", "watch")
_SUB_VERBS = ("get", "patch", "update")


@frozen
class CustomKind:
    """One served version: its kind, schema, and table columns."""

    kind: Kind
    schema: Obj
    storage: str
    """The apiVersion in which objects are stored."""
    schemas: dict[str, Obj]
    """The schemas of all versions, by apiVersion."""
    revision: int
    """The definition's revision at its last change of schemas."""
    conversion: Obj | None
    """The webhook that converts between versions; None: only apiVersion is changed."""
    terminating: bool
    printer_columns: tuple[Obj, ...]
    scale: Obj | None
    deprecation_warning: str
    has_rules: bool


def custom_kinds(definition: Obj) -> Iterator[CustomKind]:
    """Yield the served versions of a definition, in the order of discovery."""
    spec = definition["spec"]
    names, group = spec["names"], spec["group"]
    stored_as = next(
        (f"{group}/{v['name']}" for v in spec.get("versions") or () if v.get("storage")), ""
    )
    conversion = spec.get("conversion") or {}
    webhook = conversion.get("webhook") if conversion.get("strategy") == "Webhook" else None
    versions = sorted(spec.get("versions") or (), key=lambda v: version_order(v["name"]))
    schemas: dict[str, Obj] = {
        f"{group}/{v['name']}": readable_defaults(
            (v.get("schema") or {}).get("openAPIV3Schema") or {}
        )
        for v in versions
    }
    differ = webhook is not None or len({_form(s) for s in schemas.values()}) > 1
    for version in versions:
        if not version.get("served"):
            continue
        subresources = version.get("subresources") or {}
        kind = Kind(
            group=group,
            version=version["name"],
            kind=names["kind"],
            plural=names["plural"],
            singular=names.get("singular", names["kind"].lower()),
            namespaced=spec.get("scope") == "Namespaced",
            short_names=tuple(names.get("shortNames") or ()),
            categories=tuple(names.get("categories") or ()),
            verbs=_VERBS,
            subresources=_subresources(names["kind"], group, version["name"], subresources),
            columns=(Column("Name", "string", "name", 0), Column("Age", "date", "", 0)),
            list_kind=names.get("listKind", names["kind"] + "List"),
            stored_as=stored_as if differ else "",
            selectable=tuple(
                each["jsonPath"].removeprefix(".") for each in version.get("selectableFields") or ()
            ),
        )
        schema = schemas[f"{group}/{version['name']}"]
        yield CustomKind(
            kind=kind,
            schema=schema,
            storage=stored_as,
            schemas=schemas,
            revision=int((definition.get("metadata") or {}).get("resourceVersion") or 0),
            conversion=webhook,
            terminating=bool((definition.get("metadata") or {}).get("deletionTimestamp")),
            printer_columns=tuple(version.get("additionalPrinterColumns") or ())
            or ({"name": "Age", "type": "date", "jsonPath": ".metadata.creationTimestamp"},),
            scale=subresources.get("scale"),
            deprecation_warning=_deprecation(version, group, names["kind"]),
            has_rules=has_rules(schema),
        )


def _form(schema: Any) -> str:
    """Return a canonical string for comparing schemas, ignoring their descriptions."""
    if isinstance(schema, dict):
        kept = {k: v for k, v in schema.items() if k != "description" or isinstance(v, dict)}
        return f"{{{','.join(f'{k!r}:{_form(kept[k])}' for k in sorted(kept))}}}"
    return f"[{','.join(map(_form, schema))}]" if isinstance(schema, list) else repr(schema)


class Names(NamedTuple):
    """Names that are in use in a group."""

    resources: set[str]
    kinds: set[str]


def accept_names(definition: Obj, taken: Names) -> tuple[Obj, tuple[str, str] | None]:
    """Return the accepted names of a definition, and the reason and message of its condition if a
    name is already in use.
    """
    wanted = definition["spec"]["names"]
    accepted: Obj = copy((definition.get("status") or {}).get("acceptedNames") or {})
    conflict: tuple[str, str] | None = None
    for key, word, used in (
        ("plural", "Plural", taken.resources),
        ("singular", "Singular", taken.resources),
        ("shortNames", "ShortNames", taken.resources),
        ("kind", "Kind", taken.kinds),
        ("listKind", "ListKind", taken.kinds),
    ):
        asked = wanted.get(key)
        names = asked if isinstance(asked, list) else [asked] if asked else []
        mine = accepted.get(key)
        mine = mine if isinstance(mine, list) else [mine]
        clashes = [f'"{name}" is already in use' for name in names if name in used - {*mine}]
        if clashes:
            told = clashes[0] if len(clashes) == 1 else f"[{', '.join(clashes)}]"
            conflict = (f"{word}Conflict", told)
        elif asked is None:
            accepted.pop(key, None)
        else:
            accepted[key] = asked
    accepted.pop("categories", None)
    if wanted.get("categories"):
        accepted["categories"] = wanted["categories"]
    return accepted, conflict


def _subresources(kind: str, group: str, version: str, given: Obj) -> dict[str, Subresource]:
    found: dict[str, Subresource] = {}
    if "status" in given:
        found["status"] = Subresource("status", kind, group, version, _SUB_VERBS)
    if "scale" in given:
        found["scale"] = Subresource("scale", "Scale", "autoscaling", "v1", _SUB_VERBS)
    return found


def _deprecation(version: Obj, group: str, kind: str) -> str:
    if not version.get("deprecated"):
        return ""
    text: str = (
        version.get("deprecationWarning") or f"{group}/{version['name']} {kind} is deprecated"
    )
    return text


_VERSION = re.compile(r"v(\d+)(?:(alpha|beta)(\d+))?")


def version_order(name: str) -> tuple[int, int, int, str]:
    """Sort key: v2, v1, v1beta2, v1beta1, v1alpha1, then others by name."""
    match = _VERSION.fullmatch(name)
    if match is None:
        return (3, 0, 0, name)
    level = {None: 0, "beta": 1, "alpha": 2}[match[2]]
    return (level, -int(match[1]), -int(match[3] or 0), "")


_BLOCKING = (NOT_SUPPORTED, REQUIRED, TOO_LONG, TOO_MANY, TYPE_INVALID)
_NOT_CHECKED = (
    "some validation rules were not checked because the object was invalid; correct the existing "
    "errors to complete validation"
)


def validate_custom(
    custom: CustomKind,
    new: Obj,
    old: Obj | None = None,
    warn: Callable[[str], object] | None = None,
    *,
    checks_embedded: bool = True,
) -> list[FieldError]:
    """Validate a custom resource: structure first, then rules. Updates may keep unchanged values
    that are invalid in a stricter schema.

    Kubernetes does not check embedded resources in an update of the status.
    """
    schema = custom.schema
    errors = validate_value(schema, new)
    if errors and old is not None:
        errors = that_are_new(schema, errors, new, old)
    errors += validate_scale(custom.scale, new)
    if checks_embedded:
        errors += validate_embedded({**schema, "x-kubernetes-embedded-resource": False}, new)
    twice = validate_list_types(schema, new)
    if twice and (old is None or not validate_list_types(schema, old)):
        errors += twice
    if not custom.has_rules:
        return errors
    if any(error.type in _BLOCKING for error in errors):
        return [*errors, invalid_value("<nil>", None, _NOT_CHECKED)]
    return [*errors, *check_rules(schema, new, old, warn)]


def validate_scale(scale: Obj | None, o: Obj) -> list[FieldError]:
    """Check that the replica fields are non-negative integers."""
    errors: list[FieldError] = []
    for path in (scale["specReplicasPath"], scale["statusReplicasPath"]) if scale else ():
        value: Any = o
        for name in path.strip(".").split("."):
            value = value.get(name) if isinstance(value, dict) else None
        if not isinstance(value, int):
            continue  # the schema checks the type
        if value < 0:
            errors.append(invalid_value(path, value, "should be a non-negative integer"))
        elif value >= 1 << 31:
            detail = f"should be less than or equal to {(1 << 31) - 1}"
            errors.append(invalid_value(path, value, detail))
    return errors
