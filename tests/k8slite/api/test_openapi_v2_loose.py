"""OpenAPI v2 of custom resources that permit null or unknown fields."""

from __future__ import annotations

from typing import Any

import orjson
import pytest

from k8slite.api.openapi.v2 import swagger

PRESERVE = {"x-kubernetes-preserve-unknown-fields": True}
EMBEDDED = {"x-kubernetes-embedded-resource": True}
GVK = {"x-kubernetes-group-version-kind": [{"group": "g", "version": "v1", "kind": "K"}]}
TEXT = {"type": "string"}


@pytest.mark.parametrize(
    ("schema", "expected"),
    [
        (
            {"type": "object", **PRESERVE, **GVK, "properties": {"a": TEXT}},
            {"type": "object", **GVK},
        ),
        ({"type": "object", **PRESERVE, "properties": {"a": TEXT}}, PRESERVE),
        ({"type": "array", **PRESERVE, "items": TEXT}, PRESERVE),
        ({"type": "string", "nullable": True}, {}),
        (
            {
                "type": "object",
                "required": ["a", "b"],
                "properties": {"a": {**TEXT, "nullable": True}, "b": TEXT},
            },
            {"type": "object", "required": ["b"], "properties": {"a": {}, "b": TEXT}},
        ),
        ({"type": "array", "items": TEXT}, {"type": "array", "items": TEXT}),
        (
            {
                "type": "object",
                **PRESERVE,
                **EMBEDDED,
                "properties": {"kind": TEXT},
                "required": ["kind", "apiVersion", "b"],
            },
            {**PRESERVE, **EMBEDDED, "required": ["b"]},
        ),
    ],
)
def test_nothing_is_said_of_what_may_have_more(schema: Any, expected: Any) -> None:
    document = {"components": {"schemas": {"x": schema}}, "paths": {}}
    assert orjson.loads(swagger([orjson.dumps(document)]))["definitions"]["x"] == expected
