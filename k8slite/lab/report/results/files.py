"""Writes the files of `--report`, except for the journal, from which they are made."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path
from urllib.parse import quote

from k8slite.lab.journal import Call, Journal, LoadStarted
from k8slite.lab.journal.jepsen import edn_histories, history_lines
from k8slite.lab.journal.verdict import Verdict
from k8slite.lab.report import write_report
from k8slite.lab.report.directory import RESULTS, report_files
from k8slite.lab.report.results.junit import junit_xml


def write_results(journal: Journal, verdict: Verdict, directory: str | Path) -> Path:
    """Write a run's result files, and return the path of `report.html`.

    The others are `junit.xml`, `trace.json` and the history of each application load. Raises
    OSError.
    """
    report_files(directory).check(*RESULTS)
    write_junit([verdict], directory)
    page = write_report(journal, verdict, directory)
    files = report_files(directory)
    files.remove("jepsen/*.edn")
    for load in journal.of(LoadStarted):
        # The name comes from a file, and must not lead out of the directory.
        if load.app and "/" not in load.load:
            calls = [call for call in journal.of(Call) if call.load == load.load]
            files.write(f"history-{load.load}.jsonl", history_lines(calls))
            for key, lines in edn_histories(calls):
                name = f"{load.load}-key-{quote(key, safe='')}" if key else load.load
                files.write(f"jepsen/{name}.edn", lines)
    return page


def write_junit(verdicts: Sequence[Verdict], directory: str | Path) -> None:
    """Write `junit.xml` for any number of runs. Raises OSError."""
    report_files(directory).write("junit.xml", junit_xml(verdicts))
