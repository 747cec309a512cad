"""Pruning, defaulting and validation of custom resources: `data/custom_objects.yaml`."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from k8slite.api.custom.shape import apply_schema_defaults, prune
from k8slite.api.custom_kinds import custom_kinds, validate_custom
from k8slite.api.meta import Obj, copy
from tests.tables import load_table

GROUPS = load_table((Path(__file__).parent / "data" / "custom_objects.yaml").read_text())


def _rows() -> Any:
    for name, group in GROUPS.items():
        for row in group["rows"]:
            yield pytest.param(group, row, id=f"{name} {row[0]}"[:90])


@pytest.mark.parametrize(("group", "row"), list(_rows()))
def test_it_becomes(group: Obj, row: list[Any]) -> None:
    version = {"name": "v1", "served": True, "storage": True, "subresources": {}}
    if "scale" in group:
        version["subresources"] = {"scale": group["scale"]}
    schema = {"type": "object", "properties": copy(group["schema"])}
    spec = {"group": "x.io", "names": {"plural": "as", "kind": "A"}}
    spec["versions"] = [{**version, "schema": {"openAPIV3Schema": schema}}]
    (custom,) = custom_kinds({"spec": spec})
    given, expected, *more = row
    obj, unknown = copy(given), list[str]()
    unreadable = prune(custom.schema, obj, unknown)
    if unreadable is not None:
        assert unreadable.message() == expected
        return
    apply_schema_defaults(custom.schema, obj)
    assert unknown == (more[0] if more else [])
    problems = [error.message() for error in validate_custom(custom, obj, copy(group.get("old")))]
    if isinstance(expected, dict):
        assert (problems, obj) == ([], expected)
    else:
        assert problems == ([expected] if isinstance(expected, str) else expected)
