"""Writes the files of a report."""

from __future__ import annotations

import json
from collections.abc import Iterable, Iterator
from pathlib import Path

from k8slite.lab.journal import Journal
from k8slite.lab.journal.verdict import Verdict
from k8slite.lab.report.document import report_page
from k8slite.lab.report.trace import trace_events

__all__ = ["write_report"]


def write_report(journal: Journal, verdict: Verdict, directory: str | Path) -> Path:
    """Write `report.html` and `trace.json`, and return the path of the first. Raises OSError."""
    directory = Path(directory)
    directory.mkdir(parents=True, exist_ok=True)
    _replace(directory / "report.html", [report_page(journal, verdict)])
    _replace(directory / "trace.json", _trace(journal, verdict))
    return directory / "report.html"


def _trace(journal: Journal, verdict: Verdict) -> Iterator[str]:
    encode = json.JSONEncoder(separators=(",", ":")).encode
    yield '{"traceEvents":['
    for number, event in enumerate(trace_events(journal, verdict)):
        yield (",\n" if number else "\n") + encode(event)
    yield '\n],"displayTimeUnit":"ms"}\n'


def _replace(path: Path, pieces: Iterable[str]) -> None:
    """Write a file whole or not at all, so that a full disk does not destroy an earlier one."""
    partial = path.with_name(f".{path.name}.partial")
    try:
        with partial.open("w", encoding="utf-8", newline="\n") as file:
            file.writelines(pieces)
        partial.replace(path)
    finally:
        partial.unlink(missing_ok=True)
