"""Manages the `--report` directory, which may also contain the user's own files."""

from __future__ import annotations

import json
import re
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Final

from raftkv.base.own_files import OwnFiles, head_of
from raftkv.base.page import is_page

JOURNAL: Final = "journal.jsonl"
RESULTS: Final = ("report.html", "junit.xml", "trace.json")
SUMMARY: Final = "summary.md"
SUMMARY_HEADER: Final = "<!-- k8slite suite summary, format 1 -->"

_RUN: Final = rb'\{"type":"run","t":[\d.]+,"version":\d+[,}]'
BEGINNINGS: Final = {
    JOURNAL: _RUN,
    SUMMARY: SUMMARY_HEADER.encode(),
    "journals/plan-[0-9]*.jsonl": _RUN,
    "journals/bug-[0-9]*.jsonl": _RUN,
    "junit.xml": rb'<\?xml .*\n<testsuites name="k8slite chaos"',
    "trace.json": rb'\{"traceEvents":\[\n(\{"ph":"M","name":"process_name","pid":\d,"args":'
    rb'\{"name":"(Scenario|Leaders|Readiness|Logs|Load .*)"|\],"displayTimeUnit":"ms"\}\n$)',
}
"""How our files begin, by the patterns of their names. These need not be in the list of files,
which is hidden and therefore often left out of the artifacts of CI."""
BEGINNINGS_OF_EDITABLE: Final = {
    "shrunk.yaml": rb"# With --simulate, this fails: ",
    "bug-[0-9]*.yaml": rb"# .*\napiVersion: k8slite.io/v1\nkind: OperatorPlan\n",
}
"""Like BEGINNINGS, for files that users copy and edit. They count only where there is no list."""


def report_files(directory: str | Path) -> OwnFiles:
    """Find a report's files, even if an older release left no list of them. Raises OSError."""
    return OwnFiles(directory, _recognized)


def check_report(directory: Path, loads: Iterable[str] = ()) -> OwnFiles:
    """The files of a report, if a run with these loads can write its own. Raises OSError."""
    files = report_files(directory)
    files.check(JOURNAL, *RESULTS, *(f"history-{load}.jsonl" for load in loads))
    return files


def _recognized(directory: Path) -> Iterator[str]:
    has_list = OwnFiles.has_list(directory)
    for pattern, beginning in (BEGINNINGS | ({} if has_list else BEGINNINGS_OF_EDITABLE)).items():
        for path in directory.glob(pattern):
            if re.match(beginning, head_of(path)):
                yield path.relative_to(directory).as_posix()
    if is_page(directory / "report.html"):
        yield "report.html"
    if not has_list:
        yield from _histories(directory)


def _histories(directory: Path) -> Iterator[str]:
    """The names of the history files that are ours: the journal beside them names their loads."""
    names = {path.name for path in directory.glob("history-*.jsonl")}
    if names and re.match(_RUN, head_of(directory / JOURNAL)):
        with (directory / JOURNAL).open("rb") as journal:
            for line in journal:
                if line.startswith(b'{"type":"loadStarted",') and line.endswith(b"}\n"):
                    try:
                        load = json.loads(line)
                    except ValueError:
                        continue
                    if load.get("app") and (name := f"history-{load.get('load')}.jsonl") in names:
                        yield name
