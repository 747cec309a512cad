"""Formats rows of results as a text table. Pure."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from raftkv.base.cli.table import format_table


def table(columns: Mapping[str, str], results: Sequence[Mapping[str, Any]]) -> str:
    """Format results as a table. `columns` maps each heading to a field name."""
    rows = ([cell(result.get(field)) for field in columns.values()] for result in results)
    return format_table(list(columns), rows, gap=2, right=True)


def cell(value: Any) -> str:
    """Format one figure. A missing one is left blank."""
    if value is None:
        return ""
    return f"{value:,.0f}" if isinstance(value, float) and value >= 1000 else str(value)
