"""Released functions and methods of the lab that other code has replaced."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from typing import Any

from k8slite.lab.faults.values import Fault
from k8slite.lab.faults.vocabulary import type_of
from k8slite.lab.journal.work_records import PodWrite
from k8slite.lab.tools.explorer.plan_files import plan_text
from k8slite.lab.tools.explorer.subject import OperatorPlan, OperatorSpec
from k8slite.lab.world import PodInspector


def schema_of(cls: type[Fault]) -> Mapping[str, Any]:
    """The JSON Schema of the value of a step with this fault."""
    return type_of(cls).schema


def write_plan(path: Path, operator: OperatorSpec, plan: OperatorPlan, comment: str) -> None:
    """Write the file that repeats a plan. Raises OSError."""
    path.write_text(plan_text(path.stem, operator, plan, comment), encoding="utf-8")


def duration_of(fault: Fault, takeover_seconds: float) -> float:
    """Return `fault.duration(takeover_seconds)`."""
    return fault.duration(takeover_seconds)


def new_writes(inspector: PodInspector) -> list[PodWrite]:
    """Return only the pods' writes among `new_records`."""
    return [record for record in inspector.new_records() if isinstance(record, PodWrite)]
