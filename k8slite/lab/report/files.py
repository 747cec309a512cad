"""Writes the files of a report."""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path

from k8slite.lab.journal import Journal
from k8slite.lab.journal.verdict import Verdict
from k8slite.lab.report.directory import report_files
from k8slite.lab.report.document import report_page
from k8slite.lab.report.trace import trace_events


def write_report(journal: Journal, verdict: Verdict, directory: str | Path) -> Path:
    """Write `report.html` and `trace.json`, and return the path of the first. Raises OSError."""
    files = report_files(directory)
    files.check("report.html", "trace.json")
    page = files.write("report.html", report_page(journal, verdict))
    files.write("trace.json", _trace(journal, verdict))
    return page


def _trace(journal: Journal, verdict: Verdict) -> Iterator[str]:
    encode = json.JSONEncoder(separators=(",", ":")).encode
    yield '{"traceEvents":['
    for number, event in enumerate(trace_events(journal, verdict)):
        yield (",\n" if number else "\n") + encode(event)
    yield '\n],"displayTimeUnit":"ms"}\n'
