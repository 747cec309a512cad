"""Prints and writes what a suite produces: its results, its fixes, or its tests as scenarios."""

from __future__ import annotations

import glob
import json
import os
import re
import shlex
import shutil
import sys
import textwrap
from collections.abc import Iterable, Iterator, Mapping, Sequence
from pathlib import Path
from types import MappingProxyType
from typing import Any, Final

import attrs

from k8slite.grammar.fields import Invalid
from k8slite.lab.experiments.progress import say, warn
from k8slite.lab.journal.fixes import AddFlag, AddObject, Change, ObjectChange, change_to_json
from k8slite.lab.journal.secrets.hiding import Passwords
from k8slite.lab.journal.verdict import Result
from k8slite.lab.objects.older_volumes import describe_loss
from k8slite.lab.report.directory import SUMMARY, SUMMARY_HEADER, check_report, report_files
from k8slite.lab.report.results import write_junit
from k8slite.lab.report.results.summary import printable
from k8slite.lab.scenario.format import dump
from k8slite.lab.scenario.passwords import saved_text
from k8slite.lab.suites.preflight.findings import Findings
from k8slite.lab.suites.shared.clusters import SuiteClusters
from k8slite.lab.suites.shared.contract import SuiteTest, document_of
from k8slite.lab.suites.shared.definitions import Definition, definition_of
from k8slite.lab.suites.shared.overlays import needs_overlay
from k8slite.lab.suites.shared.patches import combined, extended, files_of
from k8slite.lab.suites.shared.results import FIXES, Offer, Results, Row
from raftkv.base.own_files import ForeignFile

MARKUP: Final = re.compile(r"[\\`*_\[\]<>|~&!]")
LINKED: Final = re.compile(r"[@#$]|://|www\.|:[\w+-]+:|\bGH-\d|!\d", re.IGNORECASE)
"""What GitHub or GitLab turns into a link, a mention, an emoji or a formula, even if escaped."""
CODE: Final = re.compile(r"(?<!\S)(`[^`|\\]+`[,;:.)]?)(?!\S)")
"""A setting or command in backticks, which can stay a code span even in a table."""
UNWRAPPED: Final = 10_000
"""The width of the table in a pipe, where whole lines are easier to search."""


def as_markdown(results: Results) -> str:
    has_requests = any(row.requests for row in results.rows)
    totals = ["All failed requests"] if has_requests else []
    headings = ("Test", "Result", *results.kind.columns, *totals, "Finding")
    rows = (_cells(row, has_requests) for row in results.rows)
    table = [headings, ["---"] * len(headings), *rows]
    blocks = [
        SUMMARY_HEADER,
        f"## {results.result.upper()} {escape(results.service)}",
        f"**Result:** {escape(results.headline)}",
        "\n".join(f"| {' | '.join(cells)} |" for cells in table),
    ]
    blocks += _section("What was tested", (f"{key}: {text}" for key, text in results.facts.items()))
    for row in results.rows:
        blocks += _section(row.test.name, row.details)
    blocks += _section("Setup", results.setup.lines())
    if results.offer.command:
        blocks += ["### Try the fixes", escape(results.offer.text), _code(results.offer.command)]
    blocks += ["### Repeat these tests", _code(results.command)]
    return "\n\n".join(blocks) + "\n"


def _code(command: str) -> str:
    return "\n".join(f"    {printable(line)}" for line in command.split("\n"))


def _cells(row: Row, has_requests: bool) -> list[str]:
    is_fine = row.result in (Result.PASS, Result.SKIPPED)
    result = row.result.value if is_fine else f"**{row.result.value}**"
    failed = f"{row.requests.failed:,} of {row.requests.sent:,}" if row.requests else "-"
    totals = [failed] if has_requests else []
    return [escape(row.test.name), result, *row.figures, *totals, escape(row.finding)]


def _section(title: str, lines: Iterable[str]) -> Iterator[str]:
    if items := [f"- {escape(line)}" for line in lines]:
        yield f"### {escape(title)}"
        yield "\n".join(items)


def escape(text: str) -> str:
    """Return Markdown that shows this text as it is, anywhere but at the start of a line."""
    parts = CODE.split(printable(text))
    return "".join(part if index % 2 else _escape_prose(part) for index, part in enumerate(parts))


def _escape_prose(text: str) -> str:
    def escape_word(match: re.Match[str]) -> str:
        word = match[0]
        return f"`{word}`" if LINKED.search(word) else MARKUP.sub(r"\\\g<0>", word)

    # In a table, a code span cannot hold these three characters, so each is a word of its own.
    return re.sub(r"[`|\\]|[^\s`|\\]+", escape_word, text)


def offer_for(changes: Mapping[str, Sequence[Change]], clusters: SuiteClusters) -> Offer:
    """`changes` are those of each failed test, by its name."""
    flags = clusters.flags
    proposed = [change for own in changes.values() for change in own]
    patchable = combined(c for c in proposed if isinstance(c, ObjectChange))
    definitions = clusters.definitions({c.target for c in patchable}) if patchable else []
    patchable = [change for change in patchable if _can_patch(change, definitions, clusters)]
    added = list(dict.fromkeys(c for c in proposed if isinstance(c, AddFlag)))
    words = [word for change in added for word in (change.flag, change.value)]
    if flags.report is None:
        text = "To get these fixes as a kustomize component, add --report DIR."
        return Offer(text=text if patchable else "")
    component = extended(clusters.component, patchable, definitions)
    directory = flags.report / FIXES
    files = files_of(component)
    is_new = component.files != clusters.component.files
    if not (is_new or words):
        return Offer(directory, files)
    text = "To repeat the failed tests with the suggested flags"
    if is_new:
        text = f"The patches are in the kustomize component {directory}. "
        for own in (path for path in clusters.kustomizations if needs_overlay(path, files)):
            text += f"List it in an overlay on top of {own.parent}, whose own settings would "
            text += "otherwise change the result. "
        text += "To repeat the failed tests with them"
    if is_new and flags.name:
        text += ", apply them to your manifests, deploy those, and run:"
    else:
        text += ", pipe the same manifests to:" if clusters.has_piped_input else ", run:"
    fixes = directory if files and not flags.name else None
    words += ["--report", str(flags.report)]
    command = attrs.evolve(flags, fixes=fixes).command(list(changes), clusters.passwords, words)
    return Offer(directory, files, text, command)


def _can_patch(
    change: ObjectChange, definitions: Sequence[Definition], clusters: SuiteClusters
) -> bool:
    """Whether the user's own files or commands define the target, and no password is involved."""
    value = change_to_json(change)["new"]
    if change.target.owner or clusters.passwords.hide_data(value) != value:
        return False
    deployment = clusters.deployment
    if isinstance(change, AddObject) or deployment is None:
        return True
    is_in_files = definition_of(change.target, definitions) is not None
    return is_in_files or deployment.may_have_installed(change.target)


def save_tests(
    clusters: SuiteClusters,
    tests: Sequence[SuiteTest],
    directory: Path,
    losses: Mapping[str, Sequence[str]] = MappingProxyType({}),
) -> int:
    """Write the tests and print the commands that run them. Returns the exit code.

    `losses` names the data in the user's cluster that each test can destroy.
    """
    flags = clusters.flags
    files = {directory / f"{test.name}.yaml": test for test in tests if not test.skipped}
    setup: dict[str, Any] = {}
    copies = {}
    issued = {}
    if deployment := clusters.deployment:
        loads = [archive.command for archive in flags.archives]
        setup = {"cluster": clusters.fields, **deployment.as_fields(directory, loads)}
        copies = {directory / name: copy for name, copy in deployment.copies().items()}
        issued = {directory / name: file for name, file in deployment.certificate_files().items()}
    for path in filter(os.path.lexists, [*files, *copies, *issued]):
        raise Invalid(f"--save would overwrite {path}: delete it, or choose another directory")
    for line in clusters.findings.lines():
        say(line)
    for path, copy in copies.items():
        _write(path, copy, clusters.passwords)
    for path, content in issued.items():
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(dump(content), encoding="utf-8")
    for test in tests:
        if test.skipped:
            say(f"{test.name} is skipped: {test.skipped}")
    for path, test in files.items():
        warning = ""
        if volumes := losses.get(test.name):
            warning = f"with --name {flags.name}, {describe_loss([test.name], volumes)}"
            warn(f"{path}: {warning}")
        _write(path, document_of(test.name, {**setup, **test.spec}), clusters.passwords, warning)
        name = ["--name", flags.name] if flags.name else []
        print(shlex.join(["k8slite", "chaos", "run", str(path), *name]))
    return 0 if files else Result.INCONCLUSIVE.exit_code


def _write(
    path: Path, document: Mapping[str, Any], passwords: Passwords, warning: str = ""
) -> None:
    lines = textwrap.wrap(warning and f"WARNING: {warning}.", 98, break_on_hyphens=False)
    header = "".join(f"# {line}\n" for line in lines)
    text, messages = saved_text(document, passwords, str(path), header)
    for message in messages:
        say(message)
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text, encoding="utf-8")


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
