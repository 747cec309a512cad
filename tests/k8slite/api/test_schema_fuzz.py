"""A custom resource's schema is either refused, or everything that uses it works."""

from __future__ import annotations

from typing import Any

import orjson
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from k8slite.api.apply import server_side_apply
from k8slite.api.apply.typed import typed_problems
from k8slite.api.custom.nested_schemas import normalise_schemas
from k8slite.api.custom.shape import apply_schema_defaults, prune
from k8slite.api.custom_kinds import custom_kinds, validate_custom
from k8slite.api.encoding.normalise import BadValue, WrongType
from k8slite.api.meta import copy
from k8slite.api.openapi import v3 as openapi
from k8slite.api.status import ApiError
from tests.k8slite.api import replay

pytestmark = pytest.mark.slow

PATH = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
NAMES = st.sampled_from(["a", "b", "metadata", "spec", "x-y", "", "namespace"])
JSON: st.SearchStrategy[Any] = st.recursive(
    st.none() | st.booleans() | st.integers(-3, 3) | st.sampled_from(["", "a", "1", "2020-01-01"]),
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(NAMES, inner, max_size=3),
    max_leaves=6,
)
RULE = st.fixed_dictionaries(
    {
        "rule": st.sampled_from(
            ["self == self", "self.a == 1", "self > oldSelf", "has(self.b)", "("]
        )
    },
    optional={
        "message": st.sampled_from(["", "no", "a\nb"]),
        "messageExpression": st.sampled_from(["'a'", "self", "1"]),
        "fieldPath": st.sampled_from([".a", "a", ".a.b", "['a']"]),
        "optionalOldSelf": st.booleans(),
        "reason": st.sampled_from(["FieldValueInvalid", "FieldValueForbidden", "x"]),
    },
)
TYPES = st.sampled_from(["object", "array", "string", "integer", "number", "boolean", "null", ""])


def extended(inner: st.SearchStrategy[Any]) -> st.SearchStrategy[Any]:
    """Mostly valid schemas: a type with matching keywords."""
    some = {
        "nullable": st.booleans(),
        "default": JSON,
        "enum": st.lists(JSON, max_size=2),
        "x-kubernetes-validations": st.lists(RULE, max_size=2),
        "x-kubernetes-preserve-unknown-fields": st.booleans(),
        "x-kubernetes-int-or-string": st.booleans(),
        "x-kubernetes-embedded-resource": st.booleans(),
        "anyOf": st.lists(inner, max_size=2),
        "not": inner,
        "format": st.sampled_from(["date-time", "int32", "byte", "ipv4", "x"]),
        "pattern": st.sampled_from(["^a", "[", "(?=a)"]),
        "maxLength": st.integers(-1, 9),
        "minimum": st.integers(-1, 9),
        "multipleOf": st.integers(-1, 3),
        "maxItems": st.integers(-1, 3),
        "required": st.lists(NAMES, max_size=2),
    }
    objects = st.fixed_dictionaries(
        {"type": st.just("object"), "properties": st.dictionaries(NAMES, inner, max_size=3)},
        optional=some,
    )
    lists = st.fixed_dictionaries(
        {"type": st.just("array"), "items": inner},
        optional={
            **some,
            "x-kubernetes-list-type": st.sampled_from(["set", "map", "atomic", "x"]),
            "x-kubernetes-list-map-keys": st.lists(NAMES, max_size=2),
        },
    )
    maps = st.fixed_dictionaries(
        {"type": st.just("object"), "additionalProperties": inner | st.booleans()}, optional=some
    )
    return objects | objects | lists | maps | st.fixed_dictionaries({"type": TYPES}, optional=some)


SCHEMAS = st.recursive(st.fixed_dictionaries({"type": TYPES}), extended, max_leaves=6)


def definition(schema: Any) -> dict[str, Any]:
    version = {"name": "v1", "served": True, "storage": True}
    return {
        "metadata": {"name": "as.x.io"},
        "spec": {
            "group": "x.io",
            "scope": "Namespaced",
            "names": {"plural": "as", "kind": "A"},
            "versions": [{**version, "schema": {"openAPIV3Schema": schema}}],
        },
    }


@pytest.mark.long
@settings(max_examples=400, deadline=None)
@given(SCHEMAS, JSON, JSON)
def test_any_schema(schema: Any, one: Any, other: Any) -> None:
    whole = {"type": "object", "properties": {"spec": schema}}
    body = definition(whole)
    try:
        normalise_schemas(body)
    except (BadValue, WrongType):
        return
    status, accepted = replay.create(PATH, body)
    orjson.dumps(accepted)
    if status != 201:
        assert status in (400, 422)
        return
    (custom,) = custom_kinds(accepted)
    old, new = (
        {"apiVersion": "x.io/v1", "kind": "A", "metadata": {"name": "a"}, "spec": value}
        for value in (one, other)
    )
    for obj in (old, new):
        prune(custom.schema, obj, [])
        apply_schema_defaults(custom.schema, obj)
    orjson.dumps([error.cause() for error in validate_custom(custom, new, copy(old))])
    orjson.dumps(openapi.document([custom.kind], {custom.kind.kind: custom.schema}))
    if not typed_problems(custom.kind, new, custom.schema):
        try:
            server_side_apply(
                custom.kind, old, new, "m", "2020-01-01T00:00:00Z", force=True, schema=custom.schema
            )
        except ApiError:
            return
