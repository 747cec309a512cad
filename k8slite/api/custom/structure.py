"""Says what a structural schema means for a field or a list item.

Pruning, defaulting, validation and server-side apply all ask here, so that they agree. Every value
that is kept has a schema: one of the constants below stands in where the CRD declares none.
"""

from __future__ import annotations

from typing import Final

from k8slite.api.meta import Obj

PRESERVE: Final = "x-kubernetes-preserve-unknown-fields"
EMBEDDED: Final = "x-kubernetes-embedded-resource"
TYPE_FIELDS: Final = frozenset(("apiVersion", "kind", "metadata"))

FREE_FORM: Final[Obj] = {PRESERVE: True, "nullable": True}
"""A preserved unknown field. Everything in it is kept."""
UNTYPED: Final[Obj] = {"nullable": True}
"""A field under `additionalProperties: true`. It is kept, but maps inside it are emptied."""
FORBIDDEN: Final[Obj] = {"nullable": True}
"""A field under `additionalProperties: false`. It is kept, so that validation can refuse it."""


def field_schema(schema: Obj, name: str) -> Obj | None:
    """Return the schema of a field, or None if the field is unknown."""
    properties = schema.get("properties")
    if properties and name in properties:
        declared: Obj = properties[name]
        return declared
    extra: Obj | bool | None = schema.get("additionalProperties")
    if extra is None:
        return FREE_FORM if schema.get(PRESERVE) else None
    if isinstance(extra, bool):
        return UNTYPED if extra else FORBIDDEN
    return extra


def item_schema(schema: Obj) -> Obj:
    """Return the schema of a list's items. They preserve unknown fields if the list does."""
    items = schema.get("items")
    if not isinstance(items, dict):
        return FREE_FORM if schema.get(PRESERVE) else UNTYPED
    return {**items, PRESERVE: True} if schema.get(PRESERVE) else items


def is_declared(schema: Obj | None) -> bool:
    """Return whether a result of `field_schema` or `item_schema` comes from the CRD."""
    return not (schema is None or schema is FREE_FORM or schema is UNTYPED or schema is FORBIDDEN)


def is_property(schema: Obj, name: str) -> bool:
    """Return whether a field is named in the schema, unlike the key of a map."""
    return name in (schema.get("properties") or ())


def is_type_field(schema: Obj, name: str) -> bool:
    """Return whether a field is the apiVersion, kind or metadata of a resource.

    These have Kubernetes' own types, whatever the schema says.
    """
    return name in TYPE_FIELDS and bool(schema.get(EMBEDDED))


def as_resource(schema: Obj) -> Obj:
    """Return a CRD's root schema, marked so that `is_type_field` knows its type fields."""
    return {**schema, EMBEDDED: True}


def applied_field_schema(schema: Obj, name: str) -> Obj | None:
    """Like `field_schema`, but for server-side apply, where None refuses the request.

    As in Kubernetes, apply accepts more than pruning keeps: any field below a schema that preserves
    unknown fields, and any field of an object without properties. Those are pruned afterwards.
    """
    inner = field_schema(schema, name)
    if inner is None:
        return None if schema.get("properties") or schema.get(EMBEDDED) else FREE_FORM
    if inner is FORBIDDEN:
        return None
    if not is_declared(inner):
        return FREE_FORM
    return {**inner, PRESERVE: True} if schema.get(PRESERVE) else inner
