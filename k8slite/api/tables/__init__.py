"""Tables for `kubectl get`.

The modules here have one function per kind, which returns the cells of a row. The
columns are in `kinds.Kind.columns`. Kinds without a function show name and age; custom resources
show the printer columns of their definition.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from typing import Any

import orjson

from k8slite.api.helpers import resource_metrics
from k8slite.api.kinds import Column, Kind
from k8slite.api.meta import Obj
from k8slite.api.tables import control_plane, core, networking, storage, workloads
from k8slite.api.tables.durations import UNKNOWN, age
from k8slite.api.tables.json_path import find

Cells = Callable[[Obj, float], list[Any]]
CELLS: dict[str, Cells] = {
    **core.CELLS,
    **workloads.CELLS,
    **storage.CELLS,
    **networking.CELLS,
    **control_plane.CELLS,
    **{kind.resource: resource_metrics.cells for kind in resource_metrics.RESOURCE_METRICS},
}

ROW_LENGTH_MAX = 1024 * 1024
"""Any number of printer columns can show the same large field."""
_NAME = Column("Name", "string", "name", 0)
_AGE = Column("Age", "string", "", 0)


def columns_of(kind: Kind, printer_columns: Sequence[Obj] | None = None) -> list[Obj]:
    """Return the Table's columnDefinitions.

    `printer_columns` holds additionalPrinterColumns of a definition.
    """
    described = [(c, "") for c in kind.columns or (_NAME, _AGE)]
    if printer_columns:
        described = [(_NAME, "")]
        for c in printer_columns:
            said = c.get("description") or f"{_CUSTOM_COLUMN}: {c.get('jsonPath', '')}"
            type_ = c.get("type", "string")
            format_ = c.get("format", "")
            described.append((Column(c["name"], type_, format_, c.get("priority", 0)), said))
    return [
        {
            "name": c.name,
            "type": c.type,
            "format": c.format,
            "description": description,
            "priority": c.priority,
        }
        for c, description in described
    ]


_CUSTOM_COLUMN = "Custom resource definition column (in JSONPath format)"


def cells_of(
    kind: Kind, o: Obj, now: float, printer_columns: Sequence[Obj] | None = None
) -> list[Any]:
    if printer_columns:
        width = ROW_LENGTH_MAX // len(printer_columns)
        cells = (_custom_cell(column, o, now) for column in printer_columns)
        return [o["metadata"]["name"], *(c[:width] if isinstance(c, str) else c for c in cells)]
    make = CELLS.get(f"{kind.plural}.{kind.version}.{kind.group}") or CELLS.get(kind.resource)
    if make is not None:
        return make(o, now)
    name = o["metadata"]["name"]
    created = o["metadata"].get("creationTimestamp")
    if [c.type for c in kind.columns] == ["string", "date"]:
        return [name, created]
    return [name, age(created, now)]


def _custom_cell(column: Obj, o: Obj, now: float) -> Any:
    """Return the first value at the path if it has the column's type. Strings accept any value."""
    values = find(o, column.get("jsonPath", ""))
    if not values:
        return None
    value = values[0]
    number = isinstance(value, (int, float)) and not isinstance(value, bool)
    match column.get("type"):
        case "date":
            shown = age(value, now) if isinstance(value, str) else None
            return "<invalid>" if value and shown == UNKNOWN else shown
        case "integer":
            return int(value) if number else None
        case "number":
            return value if number else None
        case "boolean":
            return value if isinstance(value, bool) else None
    return value if isinstance(value, str) else _text(value)


def _text(value: Any) -> str:
    if value is None:
        return "<no value>"
    if isinstance(value, float) and value.is_integer():
        value = int(value)
    return orjson.dumps(value, option=orjson.OPT_SORT_KEYS).decode()


def partial_metadata(o: Obj) -> Obj:
    """Return the object's metadata alone."""
    return {
        "kind": "PartialObjectMetadata",
        "apiVersion": "meta.k8s.io/v1",
        "metadata": o["metadata"],
    }


def to_table(
    kind: Kind,
    objects: Iterable[Obj],
    now: float,
    list_meta: Obj | None = None,
    include_object: str = "Metadata",
    *,
    columns: bool = True,
    printer_columns: Sequence[Obj] | None = None,
    pack: Callable[[Obj], object] = lambda row: row,
) -> Obj:
    """Return a meta.k8s.io/v1 Table.

    `now` in seconds since 1970; `include_object` Metadata, Object or None.

    `columns=False` leaves the definitions out, as every watch event but the first does. `pack`
    returns what to keep of each row.
    """
    rows = []
    if kind.plural == "flowschemas":  # by precedence
        objects = sorted(objects, key=_precedence)
    for o in objects:
        row: Obj = {"cells": cells_of(kind, o, now, printer_columns)}
        done = _finished(kind, o)
        if done is not None:
            row["conditions"] = [done]
        if include_object == "Object":
            row["object"] = {"kind": kind.kind, "apiVersion": kind.api_version, **o}
        else:
            row["object"] = None if include_object == "None" else partial_metadata(o)
        rows.append(pack(row))
    return {
        "kind": "Table",
        "apiVersion": "meta.k8s.io/v1",
        "metadata": list_meta or {},
        "columnDefinitions": columns_of(kind, printer_columns) if columns else None,
        "rows": rows,
    }


def _precedence(flow_schema: Obj) -> tuple[int, str]:
    spec = flow_schema.get("spec") or {}
    return spec.get("matchingPrecedence", 0), flow_schema["metadata"]["name"]


def _finished(kind: Kind, o: Obj) -> Obj | None:
    """Return the condition Completed for finished pods, which kubectl uses."""
    if kind.resource != "pods":
        return None
    match (o.get("status") or {}).get("phase"):
        case "Succeeded":
            message = "The pod has completed successfully."
        case "Failed":
            message = "The pod failed."
        case _:
            return None
    phase = o["status"]["phase"]
    return {"type": "Completed", "status": "True", "reason": phase, "message": message}
