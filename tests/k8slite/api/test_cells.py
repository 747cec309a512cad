"""The columns of `kubectl get` for objects in unusual states: the table `data/cells.yaml`."""

from __future__ import annotations

from pathlib import Path

import pytest

from k8slite.api import tables
from k8slite.api.kinds import KIND
from k8slite.api.meta import Obj
from tests.k8slite.api import replay
from tests.tables import load_table

NOW = 1_767_225_600.0  # 2026-01-01T00:00:00Z
TABLE = load_table((Path(__file__).parent / "data" / "cells.yaml").read_text())
CASES = [
    pytest.param(path, o, cells, id=f"{path.rpartition('/')[2]}-{i}")
    for path, rows in TABLE.items()
    for i, (o, cells) in enumerate(rows)
]


@pytest.mark.parametrize(("path", "o", "cells"), CASES)
def test_cells(path: str, o: Obj, cells: Obj) -> None:
    metadata = {"name": "a", "creationTimestamp": "2025-12-31T23:59:00Z", **o.get("metadata", {})}
    kind = replay.kind_of(path)
    table = tables.to_table(kind, [{**o, "metadata": metadata}], NOW)
    columns = [column["name"] for column in table["columnDefinitions"]]
    shown = dict(zip(columns, table["rows"][0]["cells"], strict=True))
    assert {name: shown[name] for name in cells} == cells


def test_flow_schemas_are_listed_in_the_order_in_which_requests_meet_them() -> None:
    flows = [("c", 9), ("b", 100), ("a", 100)]
    listed = [{"metadata": {"name": n}, "spec": {"matchingPrecedence": p}} for n, p in flows[::-1]]
    rows = tables.to_table(KIND["flowschemas.flowcontrol.apiserver.k8s.io"], listed, NOW)["rows"]
    assert [row["cells"][0] for row in rows] == ["c", "a", "b"]
