"""`k8slite chaos check`: check a history recorded by any tool."""

from __future__ import annotations

import argparse
import sys
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from k8slite.cli.common import add_command
from k8slite.cli.output import error_message, print_json
from raftkv.base.cli.parser import UsageError

if TYPE_CHECKING:
    from collections.abc import Sequence

    from k8slite.lab.checkers.histories.history import HistoryChecker
    from k8slite.lab.journal import Call, Record
    from k8slite.lab.journal.jepsen import History
    from k8slite.lab.journal.verdict import Verdict

WORKLOADS: Final = ("register", "set", "queue", "lock", "append")
"""For the help, which must not wait for the table of workloads to load."""
OPTIONS: Final = {
    "isolation": (
        "LEVEL",
        "for append: read-uncommitted, read-committed, snapshot-isolation, serializable (default), "
        "strict-serializable, or a strong level",
    ),
    "delivery": ("KIND", "for queue: at-least-once allows duplicates"),
    "lease": ("DURATION", "for lock: the TTL after which an unreleased lock expires"),
}
DESCRIPTION: Final = """\
Check a recorded history of database, queue or lock operations for consistency violations. FILE is
in Jepsen's format, as EDN or JSON, and may be gzipped. It has one line for each invocation and
each completion, in the order in which they happened, and at most 1 GiB. No cluster is needed.
"""
EPILOG: Final = """\
a history:
  {"process": 0, "type": "invoke", "f": "write", "value": 3}
  {"process": 0, "type": "ok", "f": "write", "value": 3}

examples:
  k8slite chaos check --workload register history.jsonl
  k8slite chaos check --workload append --isolation snapshot-isolation history.edn --report out
  k8slite chaos check --workload set history.edn.gz -o json

exit codes: 0 pass, 1 fail, 2 bad file or usage, 3 inconclusive, 4 internal error
"""


def add_commands(actions: Any) -> None:
    words = "check a Jepsen history for lost writes and other anomalies"
    parser = add_command(actions, "check", words, _run, DESCRIPTION)
    parser.epilog = EPILOG
    add = parser.add_argument
    add("file", metavar="FILE", help="the history, or - for standard input")
    words = f"the workload that the clients ran: {', '.join(WORKLOADS)}, or one from a plugin"
    add("--workload", metavar="WORD", required=True, help=words)
    for name, (metavar, words) in OPTIONS.items():
        add(f"--{name}", metavar=metavar, help=words)
    words = "run this Python file to load its workloads"
    add("--plugin", metavar="FILE", type=Path, action="append", default=[], help=words)
    words = "set an option of the workload's checker"
    add("--option", metavar="NAME=VALUE", action="append", default=[], help=words)
    words = "write report.html, junit.xml, trace.json and journal.jsonl to this directory"
    add("--report", metavar="DIR", type=Path, help=words)
    add("-o", "--output", choices=("text", "json"), default="text", help="default: text")


def _run(arguments: argparse.Namespace) -> int:
    from k8slite.lab.base.table import extended
    from k8slite.lab.journal.contents import without_collector
    from k8slite.lab.journal.verdict import Result
    from k8slite.lab.report.results import show_verdict

    name = "standard input" if arguments.file == "-" else arguments.file
    with extended(_plugins(arguments.plugin)), without_collector():
        checker = _checker(arguments)
        history = _read(arguments.file, name, arguments.workload)
        records = _journal(name, arguments.workload, checker, history.calls)
        verdict = _judge(records)
        _refuse_misfit(name, arguments.workload, checker, history.calls, verdict)
        if history.early and checker.uses_real_time:
            by_time = _judge(_journal(name, arguments.workload, checker, history.by_time()))
            _refuse_disagreement(name, history, verdict, by_time)
    if history.early:
        lines = f"{len(history.early):,} of the lines"
        print(
            f"note: time goes back in {lines}; sorting by time gives the same result",
            file=sys.stderr,
        )
    page, problem = None, ""
    if arguments.report:
        try:
            page = _write_report(records, verdict, arguments.report)
        except (OSError, TypeError) as error:  # a journal cannot hold numbers beyond 64 bits
            problem = f"cannot write the report: {error_message(error)}"
    if arguments.output == "json":
        print_json({**verdict.to_json(), "report": page and str(page)})
    else:
        print(show_verdict(verdict) + (f"\nReport: {page}" if page else ""))
    if problem:
        print(f"error: {problem}", file=sys.stderr)
    return Result.ERROR.exit_code if problem else verdict.exit_code


def _plugins(files: list[Path]) -> list[type]:
    if not files:
        return []
    from k8slite.grammar.fields import Invalid
    from k8slite.lab.scenario.plugins import load_plugins

    try:
        return load_plugins(files)
    except Invalid as error:
        raise UsageError(f"--plugin: {error.message}") from None


def _checker(arguments: argparse.Namespace) -> HistoryChecker:
    """The checker of the workload, with the options of the command line."""
    import yaml

    from k8slite.grammar.fields import key_of, unknown
    from k8slite.lab.workloads.table import application_loads

    word = arguments.workload
    loads = application_loads()
    if word not in loads:
        raise UsageError(f"--workload: {unknown('workload', word, loads)}")
    fields = {key_of(each): each for each in loads[word].checker.options()}
    given = [
        (f"--{key}", key, text) for key in OPTIONS if (text := getattr(arguments, key)) is not None
    ]
    given += [(f"--option {each}", *each.partition("=")[::2]) for each in arguments.option]
    values = {}
    for flag, key, text in given:
        if key not in fields:
            has = f"only {', '.join(fields)}" if fields else "none"
            raise UsageError(f"{flag} is not an option of the workload {word}, which has {has}")
        try:
            values[fields[key].name] = fields[key].metadata["type"].read(yaml.safe_load(text))
        except (ValueError, yaml.YAMLError) as error:
            raise UsageError(f"{flag}: {error}") from None
    return loads[word].checker(**values)


def _read(file: str, name: str, workload: str) -> History:
    from k8slite.lab.journal.history_files import BYTES_MAX, TOO_LARGE, HistoryError, read_limited
    from k8slite.lab.journal.jepsen import History

    try:
        if file == "-":
            return History.read(read_limited(sys.stdin.buffer), workload)
        if Path(file).stat().st_size > BYTES_MAX:
            raise HistoryError(TOO_LARGE)
        with open(file, "rb") as stream:
            return History.read(read_limited(stream), workload)
    except MemoryError:
        raise UsageError(
            f"{name}: it does not fit into memory; check each part separately"
        ) from None
    except HistoryError as error:
        raise UsageError(f"{name}: {error}") from None
    except OSError as error:
        raise UsageError(error_message(error)) from None


def _journal(name: str, workload: str, checker: HistoryChecker, calls: list[Call]) -> list[Record]:
    """The records of a run that has made these calls."""
    from k8slite.lab.journal import End, LoadStarted, Run

    run = Run(name=name, world="history", always=False, checkers=[checker.kind])
    load = checker.named_in(LoadStarted(0.0, workload, workload))
    return [run, load, *calls, End(max(call.end for call in calls))]


def _records(file: str, workload: str) -> list[Record]:
    """The journal of a file, for a workload with its default options."""
    from k8slite.lab.workloads.table import application_loads

    checker = application_loads()[workload].checker()
    return _journal(file, workload, checker, _read(file, file, workload).calls)


def _judge(records: Sequence[Record]) -> Verdict:
    from k8slite.lab.checkers import judge
    from k8slite.lab.journal import Journal

    return judge(Journal(records))


def _refuse_misfit(
    name: str, workload: str, checker: HistoryChecker, calls: Sequence[Call], verdict: Verdict
) -> None:
    """Raise UsageError if the calls are no history of the workload."""
    from k8slite.lab.journal.verdict import Result
    from k8slite.lab.workloads.table import application_loads

    loads = application_loads()
    operations = loads[workload].operations
    # A checker gives no answer for wrong values, so they need not be examined twice.
    if verdict.result in (Result.PASS, Result.FAIL) and {c.f for c in calls} <= set(operations):
        return
    if problem := checker.misfit(calls, operations):
        fitting = (w for w, cls in loads.items() if not cls.checker().misfit(calls, cls.operations))
        hint = next((f"; try --workload {word}" for word in fitting), "")
        raise UsageError(f"{name}: {problem}{hint}")


def _refuse_disagreement(name: str, history: History, by_lines: Verdict, by_time: Verdict) -> None:
    from k8slite.lab.journal.jepsen import UNSORTED

    if by_lines.result is not by_time.result:
        results = (
            f"{by_lines.result} by the order of the lines, but {by_time.result} by their times"
        )
        problem = f"line {history.setback[1]}: time goes back, and the result is {results}"
        raise UsageError(f"{name}: {problem}; {UNSORTED}")


def _write_report(records: Sequence[Record], verdict: Verdict, directory: Path) -> Path:
    from k8slite.lab.journal import Journal
    from k8slite.lab.journal.codec import encode
    from k8slite.lab.report.directory import JOURNAL, check_report, report_files
    from k8slite.lab.report.results import write_results

    check_report(directory)
    page = write_results(Journal(records), verdict, directory)
    report_files(directory).write(JOURNAL, map(encode, records))
    return page.absolute()
