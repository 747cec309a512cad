"""Prints a suite's results, and writes its report files."""

from __future__ import annotations

import glob
import json
import shutil
import sys
from pathlib import Path
from typing import Final

import attrs

from k8slite.lab.experiments.progress import warn
from k8slite.lab.report.directory import SUMMARY, check_report, report_files
from k8slite.lab.report.results import write_junit
from k8slite.lab.report.results.summary import printable
from k8slite.lab.suites.preflight.findings import Findings
from k8slite.lab.suites.shared.markdown import as_markdown
from k8slite.lab.suites.shared.results import FIXES, Offer, Results
from raftkv.base.own_files import ForeignFile

UNWRAPPED: Final = 10_000
"""The width of the table in a pipe, where whole lines are easier to search."""


def prepare_report(directory: Path) -> None:
    """Remove an earlier suite's results, which a killed run would seem to have. Raises OSError."""
    directory.mkdir(parents=True, exist_ok=True)
    check_report(directory).remove("report.html", "junit.xml", SUMMARY)


def show_check(subject: str, title: str, findings: Findings, as_json: bool) -> int:
    """Print the result of --dry-run, and return the exit code. `subject` is the title's key."""
    headline = "the manifests have no obstacles"
    if as_json:
        result = {subject: title, "exitCode": 0, "headline": headline}
        print(json.dumps({**result, "setup": findings.to_json()}, indent=2))
    else:
        print(*map(printable, findings.lines()), f"{title}: {headline}", sep="\n")
    return 0


def show_results(results: Results, report: Path | None, as_json: bool) -> int:
    """Print the results, and return the exit code. Raises OSError."""
    if report:
        results = _with_component(results, report)
    page = report and _write_report(results, report)
    if as_json:
        print(json.dumps({**results.to_json(), "report": page and str(page)}, indent=2))
    else:
        width = shutil.get_terminal_size().columns if sys.stdout.isatty() else UNWRAPPED
        print(f"\n{results.as_text(width)}" + (f"\nReport: {page}" if page else ""))
    sys.stdout.flush()
    return results.exit_code


def _with_component(results: Results, directory: Path) -> Results:
    """Replace the report's component. If the user has edited its files, offer no new one."""
    files = report_files(directory)
    wanted = {f"{FIXES}/{name}": text for name, text in results.offer.files.items()}
    changed = {name: text for name, text in wanted.items() if not _has(directory / name, text)}
    try:
        files.check(*changed)
    except ForeignFile as error:
        warn(f"the patches were not written, because {error}")
        return attrs.evolve(results, offer=Offer())
    present = (f"{FIXES}/{path.name}" for path in directory.glob(f"{FIXES}/*"))
    files.remove(*(glob.escape(name) for name in present if name not in wanted))
    for name, text in changed.items():
        files.write(name, text)
    return results


def _has(path: Path, text: str) -> bool:
    return path.is_file() and path.read_bytes() == text.encode()


def _write_report(results: Results, directory: Path) -> Path:
    write_junit([row.verdict for row in results.rows], directory)
    files = report_files(directory)
    try:
        files.write(SUMMARY, as_markdown(results))
    except ForeignFile as error:  # scripts for older releases may keep their own summary here
        warn(str(error))
    return files.write("report.html", results.as_page()).absolute()
