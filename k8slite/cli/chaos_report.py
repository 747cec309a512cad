"""`k8slite chaos report`: rebuild a verdict and report from a journal, or merge shards."""

from __future__ import annotations

import argparse
import sys
from pathlib import Path
from typing import Any, Final

from k8slite.cli.common import add_command
from k8slite.cli.output import error_message, print_json
from raftkv.base.cli.parser import UsageError

DESCRIPTION: Final = """\
Check the journal of an earlier run again, and write report.html, junit.xml and trace.json.
No cluster is needed. A truncated or damaged journal is checked as far as it can be read: it can
fail, but it cannot pass.

To merge the shards of a search into one verdict, pass their directories or their parent
directory. The verdict is inconclusive if a shard is missing.
"""
EPILOG: Final = """\
examples:
  k8slite chaos report out/journal.jsonl
  k8slite chaos report journal.jsonl.gz --report again -o json
  k8slite chaos report out/1 out/2 out/3 --report out

exit codes: 0 pass, 1 fail, 2 bad file or usage, 3 inconclusive, 4 internal error
"""
LARGE_BYTES: Final = 20 * 1024 * 1024


def add_commands(actions: Any) -> None:
    words = "rebuild a report from a journal, or merge shards"
    parser = add_command(actions, "report", words, _run, DESCRIPTION)
    parser.epilog = EPILOG
    add = parser.add_argument
    add(
        "journal",
        metavar="JOURNAL",
        type=Path,
        help="a journal.jsonl, or the directory that contains it",
    )
    add(
        "more",
        metavar="SHARD",
        type=Path,
        nargs="*",
        help="more shard directories from the same search",
    )
    add(
        "--report",
        metavar="DIR",
        type=Path,
        help="output directory (default: the journal's directory)",
    )
    words = "run this Python file to load its checkers; plugins named in the journal are never run"
    add("--plugin", metavar="FILE", type=Path, action="append", default=[], help=words)
    add("-o", "--output", choices=("text", "json"), default="text", help="default: text")


def _run(arguments: argparse.Namespace) -> int:
    from k8slite.lab.checkers import judge
    from k8slite.lab.journal import JournalError, read_journal
    from k8slite.lab.journal.verdict import Result
    from k8slite.lab.report.results import show_verdict, write_results

    path: Path = arguments.journal
    is_search = path.name == "search.json" or (path.is_dir() and _has_search(path))
    if arguments.more or is_search:
        return _merge(arguments)
    own = _classes_in(arguments.plugin)
    try:
        path = path / "journal.jsonl" if path.is_dir() else path
        if not arguments.report and path.exists() and not path.is_file():
            raise UsageError(
                f"{path} is not a regular file: choose an output directory with --report DIR"
            )
        large = path.stat().st_size > LARGE_BYTES
        _progress(large, f"reading {path}")
        journal = read_journal(path)
    except JournalError as error:
        raise UsageError(f"{path}: {error}") from None
    except OSError as error:
        raise UsageError(error_message(error)) from None
    _progress(large, f"judging {sum(map(len, journal.ops.values())):,} operations")
    verdict = judge(journal, own)
    page = None
    problem = ""
    _progress(large, "drawing")
    try:
        page = write_results(journal, verdict, arguments.report or path.parent).absolute()
    except OSError as error:
        problem = (
            f"cannot write the report: {error_message(error)}. Choose another directory with "
            "--report"
        )
    if arguments.output == "json":
        print_json({**verdict.to_json(), "report": page and str(page)})
    else:
        print(show_verdict(verdict) + (f"\nReport: {page}" if page else ""))
    if problem:
        print(f"error: {problem}", file=sys.stderr)
    return Result.ERROR.exit_code if problem else verdict.exit_code


def _has_search(path: Path) -> bool:
    """Whether a directory holds a search or its shards, rather than a single run."""
    is_run = (path / "journal.jsonl").exists()
    return (path / "search.json").exists() or (not is_run and any(path.glob("*/search.json")))


def _merge(arguments: argparse.Namespace) -> int:
    from k8slite.grammar.documents import BadFile
    from k8slite.lab.tools.search.directory import merge, parts_in, write_reports
    from k8slite.lab.tools.search.terminal import summary

    # A shard that never ran has no directory. It is then missing, which is a result.
    paths: list[Path] = [arguments.journal, *arguments.more]
    if not (parts := [part for path in paths for part in parts_in(path)]):
        raise UsageError(f"{paths[0]} has no search.json: only shards can be merged")
    try:
        result = merge(parts)
    except BadFile as error:
        raise UsageError(str(error)) from None
    # The directory of a single part keeps its own report.
    own = paths[0] if len(paths) == 1 and paths[0].is_dir() and parts != paths else None
    place, page = arguments.report or own, None
    try:
        page = place and write_reports(result, place).absolute()
    except OSError as error:
        raise UsageError(f"cannot write the report: {error_message(error)}") from None
    if arguments.output == "json":
        print_json({**result.to_json(), "report": page and str(page)})
    else:
        print(summary(result, page))
    return result.exit_code


def _classes_in(plugins: list[Path]) -> list[Any]:
    from k8slite.grammar.fields import Invalid
    from k8slite.lab.scenario.plugins import load_plugins

    try:
        return load_plugins(plugins)
    except Invalid as error:
        raise UsageError(f"--plugin: {error.message}") from None


def _progress(wanted: bool, text: str) -> None:
    if wanted:
        print(f"{text} ...", file=sys.stderr, flush=True)
