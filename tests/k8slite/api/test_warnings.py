"""Warnings of the server: a table of single changes."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from k8slite.api.kinds import KIND
from k8slite.api.patch import merge_patch
from k8slite.api.warnings import warnings_of
from tests.tables import load_table

KINDS = load_table((Path(__file__).parent / "data" / "warnings.yaml").read_text())
ROWS = [(each["resource"], each["object"], row) for each in KINDS for row in each["rows"]]


@pytest.mark.parametrize("row", ROWS, ids=lambda row: f"{row[0]} {row[2][0]}"[:90])
def test_warning(row: tuple[str, dict[str, Any], list[Any]]) -> None:
    resource, base, (change, expected, *was) = row
    old = merge_patch(base, was[0]) if was else None
    assert list(warnings_of(KIND[resource], merge_patch(base, change), old)) == expected
