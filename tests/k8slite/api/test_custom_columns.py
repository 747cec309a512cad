"""The columns of `kubectl get` for custom resources: a table of paths and types."""

from __future__ import annotations

from typing import Any

import pytest

from k8slite.api.kinds import CONFIG_MAPS
from k8slite.api.tables import cells_of, columns_of

OBJECT: dict[str, Any] = {
    "metadata": {"name": "a", "labels": {"a.b/c": "label"}},
    "spec": {"i": 0, "n": 1.5, "b": False, "s": "x", "none": None, "when": "2026-01-01T00:00:00Z"},
    "list": [{"name": "a", "v": 1}, {"name": "b", "v": 2}, {"v": 3, "deep": {"name": "c"}}],
    "empty": [],
}


@pytest.mark.parametrize(
    ("path", "type_", "expected"),
    [
        (".spec.i", "integer", 0),
        (".spec.i", "string", "0"),
        (".spec.n", "integer", 1),
        (".spec.n", "number", 1.5),
        (".spec.b", "boolean", False),
        (".spec.b", "string", "false"),
        (".spec.b", "integer", None),
        (".spec.s", "integer", None),
        (".spec.s", "boolean", None),
        (".spec.none", "string", "<no value>"),
        (".spec.gone", "string", None),
        (".spec.when", "date", "10s"),
        (".spec.s", "date", "<invalid>"),
        (".metadata.labels.a\\.b/c", "string", "label"),
        (".metadata.labels['a.b/c']", "string", "label"),
        ('.metadata.labels["a.b/c"]', "string", "label"),
        (".list[0]", "string", '{"name":"a","v":1}'),
        (".list[*].name", "string", "a"),
        (".list[-1].v", "integer", 3),
        (".list[-1:].v", "integer", 3),
        (".list[1:].v", "integer", 2),
        (".list[1,0].v", "integer", 2),
        (".list[9].v", "integer", None),
        (".empty[-1:].v", "integer", None),
        ('.list[?(@.name=="b")].v', "integer", 2),
        (".list[?(@.name == 'b')].v", "integer", 2),
        (".list[?(@.name!='a')].v", "integer", 2),
        (".list[?(@.v>=2)].name", "string", "b"),
        (".list[?(@.v==3)].deep.name", "string", "c"),
        (".list[?(@.deep.name=='c')].v", "integer", 3),
        (".list[?(@.deep)].v", "integer", 3),
        (".list..name", "string", "a"),
        ("..deep.name", "string", "c"),
        (".list[", "string", None),
    ],
)
def test_a_cell(path: str, type_: str, expected: Any) -> None:
    column = {"name": "X", "type": type_, "jsonPath": path}
    assert cells_of(CONFIG_MAPS, OBJECT, 1767225610, [column]) == ["a", expected]


def test_columns_say_what_they_show() -> None:
    columns: list[dict[str, Any]] = [
        {"name": "X", "type": "string", "jsonPath": ".spec.s"},
        {"name": "Y", "type": "date", "jsonPath": ".y", "description": "why", "priority": 1},
    ]
    assert [(c["description"], c["priority"]) for c in columns_of(CONFIG_MAPS, columns)] == [
        ("", 0),
        ("Custom resource definition column (in JSONPath format): .spec.s", 0),
        ("why", 1),
    ]
