"""Validates CustomResourceDefinitions.

In the internal type, a schema, columns or subresources that all versions share are at the top
level. Errors name them there: `spec.validation`, not `spec.versions[0].schema`.
"""

from __future__ import annotations

from typing import Any
from urllib.parse import urlsplit

from k8slite.api.meta import Obj, condition_is
from k8slite.api.status import FieldError, forbidden_field, invalid_value, quote, required, too_many
from k8slite.api.validation.common import Errors, required_one_of, unique
from k8slite.api.validation.definitions.schemas import (
    has_defaults,
    valid_path,
    validate_schema_of_definition,
)
from k8slite.api.validation.extensions import bundle_problem, client_config, review_versions
from k8slite.api.values import names

_STORAGE = "must have exactly one version marked as storage version"
_COLUMN_TYPES = ("boolean", "date", "integer", "number", "string")
_COLUMN_FORMATS = (
    "byte",
    "date",
    "date-time",
    "double",
    "float",
    "int32",
    "int64",
    "password",
)


_PARTS = {
    "schema": "spec.validation",
    "subresources": "spec.subresources",
    "additionalPrinterColumns": "spec.additionalPrinterColumns",
    "selectableFields": "spec.selectableFields",
}
"""Fields that versions can share, and their path in that case."""


def validate_new_definition(o: Obj) -> list[FieldError]:
    errors: Errors = []
    spec = o.get("spec") or {}
    name = o["metadata"].get("name", "")
    if name != f"{(spec.get('names') or {}).get('plural', '')}.{spec.get('group', '')}":
        detail = 'must be spec.names.plural+"."+spec.group'
        errors.append(invalid_value("metadata.name", name, detail))
    _spec(spec, None, errors)
    _status(o, errors)
    _approved(o, errors)
    _preserving(spec, errors)
    return errors


def validate_definition_update(new: Obj, old: Obj) -> list[FieldError]:
    """Validate a CRD update.

    Unchanged schemas are not validated again, since rules may have become stricter.
    """
    errors: Errors = []
    now = new.get("spec") or {}
    was = old.get("spec") or {}
    established = condition_is(old, "Established")
    # existing definitions without served versions or with an invalid CA may stay so
    hook = (was.get("conversion") or {}).get("webhook") or {}
    _spec(now, was, errors, trust=established and not bundle_problem(hook.get("clientConfig")))
    changes: list[tuple[str, Any, Any]] = []
    kind, plural = (
        (f"names.{f}", (now.get("names") or {}).get(f), (was.get("names") or {}).get(f))
        for f in ("kind", "plural")
    )
    if established:
        changes += [("scope", now.get("scope"), was.get("scope")), kind]
    changes += [("group", now.get("group"), was.get("group")), plural]
    for field, value, before in changes:
        if value != before:
            errors.append(invalid_value(f"spec.{field}", value or "", "field is immutable"))
    _status(new, errors)
    annotation = (new["metadata"].get("annotations") or {}).get(_APPROVAL)
    if annotation != (old["metadata"].get("annotations") or {}).get(_APPROVAL):
        _approved(new, errors)
    if not was.get("preserveUnknownFields"):
        _preserving(now, errors)
    return errors


def _spec(spec: Obj, old: Obj | None, errors: Errors, *, trust: bool = False) -> None:
    group = spec.get("group", "")
    scope = spec.get("scope", "")
    given = spec.get("names") or {}
    problems = names.check_dns_subdomain(group) if group else []
    if not group:
        errors.append(required("spec.group"))
    elif problems:
        errors.append(invalid_value("spec.group", group, ",".join(problems)))
    elif "." not in group:
        detail = "should be a domain with at least one dot"
        errors.append(invalid_value("spec.group", group, detail))
    required_one_of(scope, ("Cluster", "Namespaced"), "spec.scope", errors)
    _versions(spec, old, errors)
    for field in ("plural", "singular", "kind", "listKind"):
        if not given.get(field):
            errors.append(required(f"spec.names.{field}"))
    _definition_names(given, "spec.names", errors)
    versions = spec.get("versions") or []
    if versions:
        common = {field: _PARTS[field] for field in _common(versions)}
        errors += _parts(versions[0], common, versions, old)
    conversion = spec.get("conversion") or {}
    if spec.get("preserveUnknownFields") and conversion.get("strategy") != "None":
        detail = "must be None if spec.preserveUnknownFields is true"
        at = "spec.conversion.strategy"
        errors.append(invalid_value(at, conversion.get("strategy", ""), detail))
    _conversion(conversion, errors, trust=trust)


def _common(versions: list[Obj]) -> list[str]:
    return [f for f in _PARTS if all(v.get(f) == versions[0].get(f) for v in versions)]


def _schema(version: Obj) -> Any:
    return (version.get("schema") or {}).get("openAPIV3Schema")


def _versions(spec: Obj, old: Obj | None, errors: Errors) -> None:
    versions = spec.get("versions") or []
    for i, version in enumerate(versions):
        if _schema(version) is None:
            errors.append(required(f"spec.versions[{i}].schema.openAPIV3Schema"))
    schemas = [schema for schema in map(_schema, versions) if schema is not None]
    if spec.get("preserveUnknownFields") and any(map(has_defaults, schemas)):
        detail = "must be false in order to use defaults in the schema"
        errors.append(invalid_value("spec.preserveUnknownFields", True, detail))
    common = _common(versions)
    for i, version in enumerate(versions):
        at = f"spec.versions[{i}]"
        name = version.get("name", "")
        problems = names.check_dns_1035_label(name)
        if problems:
            errors.append(invalid_value(f"{at}.name", name, ",".join(problems)))
        warning = version.get("deprecationWarning")
        for message in _deprecation(warning, deprecated=bool(version.get("deprecated"))):
            errors.append(invalid_value(f"{at}.deprecationWarning", warning, message))
        own = {field: f"{at}.{field}" for field in _PARTS if field not in common}
        errors += _parts(version, own, [version], old)
    all_names = [version.get("name", "") for version in versions]
    if len(set(all_names)) != len(all_names):
        detail = "must contain unique version names"
        errors.append(invalid_value("spec.versions", _go_versions(versions), detail))
    if sum(bool(v.get("storage")) for v in versions) != 1:
        shown = _go_versions(versions) if versions else None
        errors.append(invalid_value("spec.versions", shown, _STORAGE))


def _deprecation(warning: str | None, *, deprecated: bool) -> list[str]:
    if warning is None:
        return []
    if not deprecated:
        return ["can only be set for deprecated versions"]
    found = []
    if len(warning.encode()) > 256:
        found.append("must be <= 256 characters long")
    if not warning:
        found.append("must not be an empty string")
    bad = next((i for i, char in enumerate(warning) if not char.isprintable()), None)
    if bad is not None:
        found.append(
            "must only contain printable UTF-8 characters; non-printable character found at index"
            f" {len(warning[:bad].encode())}"
        )
    return found


def _parts(version: Obj, paths: dict[str, str], sharers: list[Obj], old: Any) -> Errors:
    """Return the errors of the parts in `paths`, which all versions in `sharers` have in common."""
    errors: Errors = []
    schema = _schema(version)
    sub = version.get("subresources") or {}
    settled = [_schema(each) for each in (old or {}).get("versions") or ()]
    if "schema" in paths and schema is not None and schema not in settled:
        status = any("status" in (v.get("subresources") or {}) for v in sharers)
        at = f"{paths['schema']}.openAPIV3Schema"
        errors += validate_schema_of_definition(schema, at, with_status=status, stored=settled)
    if "subresources" in paths and sub.get("scale") is not None:
        _scale(sub["scale"], f"{paths['subresources']}.scale", errors)
    if "additionalPrinterColumns" in paths:
        for i, column in enumerate(version.get("additionalPrinterColumns") or ()):
            _printer_column(column, f"{paths['additionalPrinterColumns']}[{i}]", errors)
    if "selectableFields" in paths:
        _selectable(version, paths["selectableFields"], errors)
    return errors


def _simple_path(where: str, at: str, errors: Errors) -> bool:
    if not where.startswith("."):
        errors.append(invalid_value(at, where, "must be a simple json path starting with ."))
    return where.startswith(".")


def _scale(scale: Obj, path: str, errors: Errors) -> None:
    for field, part in (("specReplicasPath", "spec"), ("statusReplicasPath", "status")):
        at = f"{path}.{field}"
        where = scale.get(field) or ""
        if not where:
            errors.append(required(at))
        elif _simple_path(where, at, errors) and not where.startswith(f".{part}."):
            errors.append(invalid_value(at, where, f"should be a json path under .{part}"))
    at = f"{path}.labelSelectorPath"
    where = scale.get("labelSelectorPath") or ""
    if where and _simple_path(where, at, errors) and not where.startswith((".spec.", ".status.")):
        detail = "should be a json path under either .spec or .status"
        errors.append(invalid_value(at, where, detail))


def _printer_column(column: Obj, path: str, errors: Errors) -> None:
    if not column.get("name"):
        errors.append(required(f"{path}.name"))
    type_ = column.get("type", "")
    form = column.get("format") or ""
    detail = f"must be one of {','.join(_COLUMN_TYPES)}"
    if not type_:
        errors.append(required(f"{path}.type", detail))
    elif type_ not in _COLUMN_TYPES:
        errors.append(invalid_value(f"{path}.type", type_, detail))
    if form and form not in _COLUMN_FORMATS:
        detail = f"must be one of {','.join(_COLUMN_FORMATS)}"
        errors.append(invalid_value(f"{path}.format", form, detail))
    where = column.get("jsonPath", "")
    if not where:
        errors.append(required(f"{path}.JSONPath"))
    else:
        _simple_path(where, f"{path}.JSONPath", errors)


SELECTABLE_MAX = 8
_SELECTABLE = (
    "must point to a field of type string, boolean or integer. Enum string fields and strings with "
    "formats are allowed."
)


def _selectable(version: Obj, path: str, errors: Errors) -> None:
    """Check that selectable fields are scalars outside of metadata."""
    seen: set[str] = set()
    for i, each in enumerate(version.get("selectableFields") or ()):
        at = f"{path}[{i}].jsonPath"
        where = each.get("jsonPath", "")
        if not where:
            errors.append(required(at))
            continue
        found = valid_path(_schema(version) or {}, where, brackets=False)
        if isinstance(found, str):
            errors.append(invalid_value(at, where, f"is an invalid path: {found}"))
            continue
        if where.split(".")[1] == "metadata":
            errors.append(invalid_value(at, where, "must not point to fields in metadata"))
        if found.get("type") not in ("string", "boolean", "integer"):
            errors.append(invalid_value(at, where, _SELECTABLE))
        unique(where, seen, at, errors)
    if len(seen) > SELECTABLE_MAX:
        errors.append(too_many(path, len(seen), SELECTABLE_MAX))


def _go_versions(versions: list[Obj]) -> list[Obj]:
    """Return the versions as Go prints the internal type, without shared parts."""
    return [
        {
            "Name": v.get("name", ""),
            "Served": v.get("served", False),
            "Storage": v.get("storage", False),
            "Deprecated": v.get("deprecated", False),
            "DeprecationWarning": v.get("deprecationWarning"),
            "Schema": None,
            "Subresources": None,
            "AdditionalPrinterColumns": None,
            "SelectableFields": None,
        }
        for v in versions
    ]


def _definition_names(given: Obj, path: str, errors: Errors) -> None:
    for field in ("plural", "singular", "kind", "listKind"):
        value = given.get(field) or ""
        mixed = field in ("kind", "listKind")
        problems = names.check_dns_1035_label(value.lower() if mixed else value) if value else []
        if problems:
            text = "may have mixed case, but should otherwise match: " if mixed else ""
            errors.append(invalid_value(f"{path}.{field}", value, text + ",".join(problems)))
    for field in ("shortNames", "categories"):
        if field == "categories" and given.get("kind") and given["kind"] == given.get("listKind"):
            detail = "kind and listKind may not be the same"
            errors.append(invalid_value(f"{path}.listKind", given["listKind"], detail))
        for i, value in enumerate(given.get(field) or ()):
            problems = names.check_dns_1035_label(value)
            if problems:
                errors.append(invalid_value(f"{path}.{field}[{i}]", value, ",".join(problems)))


def _preserving(spec: Obj, errors: Errors) -> None:
    if spec.get("preserveUnknownFields"):
        detail = (
            "cannot set to true, set x-kubernetes-preserve-unknown-fields to true in"
            " spec.versions[*].schema instead"
        )
        errors.append(invalid_value("spec.preserveUnknownFields", True, detail))


def _conversion(conversion: Obj, errors: Errors, *, trust: bool) -> None:
    strategy = conversion.get("strategy", "")
    at = "spec.conversion.strategy"
    required_one_of(strategy, ("None", "Webhook"), at, errors)
    webhook = conversion.get("webhook") or {}
    config = webhook.get("clientConfig")
    reviews = webhook.get("conversionReviewVersions") or []
    if strategy == "Webhook":
        if config is None:
            detail = "required when strategy is set to Webhook"
            errors.append(required("spec.conversion.webhookClientConfig", detail))
        else:
            at = "spec.conversion.webhookClientConfig"
            client_config(config, at, errors)
            if trust and (problem := bundle_problem(config)):
                errors.append(invalid_value(f"{at}.caBundle", config["caBundle"], problem))
        review_versions(reviews, "", "spec.conversion.conversionReviewVersions", errors)
        return
    detail = "should not be set when strategy is not set to Webhook"
    if config is not None:
        errors.append(forbidden_field("spec.conversion.webhookClientConfig", detail))
    if reviews:
        errors.append(forbidden_field("spec.conversion.conversionReviewVersions", detail))


def validate_definition_status(new: Obj, _old: Obj) -> list[FieldError]:
    errors: Errors = []
    accepted = (new.get("status") or {}).get("acceptedNames") or {}
    _definition_names(accepted, "status.acceptedNames", errors)
    return errors


def _status(o: Obj, errors: Errors) -> None:
    """Check that all versions in status.storedVersions exist."""
    status = o.get("status") or {}
    _definition_names(status.get("acceptedNames") or {}, "status.acceptedNames", errors)
    stored = status.get("storedVersions")
    if not stored:
        detail = "must have at least one stored version"
        errors.append(invalid_value("status.storedVersions", None, detail))
        return
    versions = (o.get("spec") or {}).get("versions") or []
    for version in versions:
        if version.get("storage") and version.get("name") not in stored:
            detail = f"must have the storage version {version.get('name')}"
            errors.append(invalid_value("status.storedVersions", stored, detail))
    known = {version.get("name") for version in versions}
    for i, name in enumerate(stored):
        if name not in known:
            detail = (
                f"missing from spec.versions; {name} was previously a storage version, and must "
                "remain in spec.versions until a storage migration ensures no data remains "
                f"persisted in {name} and removes {name} from status.storedVersions"
            )
            errors.append(invalid_value(f"status.storedVersions[{i}]", name, detail))


_APPROVAL = "api-approved.kubernetes.io"
_PROTECTED = ("k8s.io", "kubernetes.io")


def approval(definition: Obj) -> tuple[str, str] | None:
    """Return the status and message of a CRD's API approval condition.

    Returns None unless the CRD is in a protected Kubernetes API group.
    """
    group = (definition.get("spec") or {}).get("group", "")
    if not group.endswith(tuple(f".{domain}" for domain in _PROTECTED)):
        return None
    value = (definition["metadata"].get("annotations") or {}).get(_APPROVAL, "")
    head = f'protected groups must have approval annotation "{_APPROVAL}"'
    see = "see https://github.com/kubernetes/enhancements/pull/1111"
    parts = urlsplit(value)
    if not value:
        return "Missing", f"{head}, {see}"
    if value.startswith("unapproved"):
        return "Unapproved", f"not approved: {quote(value)}"
    if parts.scheme and parts.netloc:
        return "Approved", f"approved in {value}"
    return "Invalid", f'{head} with either a URL or a reason starting with "unapproved", {see}'


def _approved(o: Obj, errors: Errors) -> None:
    state, told = approval(o) or ("", "")
    at = f"metadata.annotations[{_APPROVAL}]"
    if state == "Missing":
        errors.append(required(at, told))
    elif state == "Invalid":
        errors.append(invalid_value(at, o["metadata"]["annotations"][_APPROVAL], told))
