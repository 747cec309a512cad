"""`k8slite chaos check`: judge a history that any tool has recorded."""

from __future__ import annotations

import argparse
import sys
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from k8slite.cli.common import add_command
from k8slite.cli.output import UsageError, error_message, print_json

if TYPE_CHECKING:
    from k8slite.lab.journal import Record

__all__ = ["add_commands"]

WORKLOADS: Final = ("register", "set", "queue", "lock")
DESCRIPTION: Final = """\
Judge what the clients of a database, queue or lock have seen. FILE has Jepsen's JSON lines, one
for each invocation and completion, in the order in which they happened. No cluster is needed.
"""
EPILOG: Final = """\
a history:
  {"process": 0, "type": "invoke", "f": "write", "value": 3}
  {"process": 0, "type": "ok", "f": "write", "value": 3}

examples:
  k8slite chaos check --workload register history.jsonl
  zcat history.jsonl.gz | k8slite chaos check --workload set - -o json

exit codes: 0 pass, 1 fail, 2 bad file or usage, 3 inconclusive, 4 error of the tool
"""


def add_commands(actions: Any) -> None:
    words = "judge a history in Jepsen's format: lost writes, stale reads and more"
    parser = add_command(actions, "check", words, _run, DESCRIPTION)
    parser.epilog = EPILOG
    add = parser.add_argument
    add("file", metavar="FILE", help="the history, or - for standard input")
    add("--workload", choices=WORKLOADS, required=True, help="what the clients have used")
    words = "write report.html, junit.xml, trace.json and journal.jsonl there"
    add("--report", metavar="DIR", type=Path, help=words)
    add("-o", "--output", choices=("text", "json"), default="text", help="default: text")


def _run(arguments: argparse.Namespace) -> int:
    from k8slite.lab.checkers import judge
    from k8slite.lab.journal import Journal
    from k8slite.lab.journal.codec import encode
    from k8slite.lab.journal.contents import without_collector
    from k8slite.lab.journal.verdict import Result
    from k8slite.lab.report.results import show_verdict, write_results

    with without_collector():
        records = _records(arguments.file, arguments.workload)
        journal = Journal(records)
        verdict, page, problem = judge(journal), None, ""
    if arguments.report:
        try:
            page = write_results(journal, verdict, arguments.report).absolute()
            with page.with_name("journal.jsonl").open("wb") as file:
                file.writelines(map(encode, records))
        except (OSError, TypeError) as error:  # a journal cannot hold numbers beyond 64 bits
            problem = f"cannot write the report: {error_message(error)}"
    if arguments.output == "json":
        print_json({**verdict.to_json(), "report": page and str(page)})
    else:
        print(show_verdict(verdict) + (f"\nReport: {page}" if page else ""))
    if problem:
        print(f"error: {problem}", file=sys.stderr)
    return Result.ERROR.exit_code if problem else verdict.exit_code


def _records(file: str, workload: str) -> list[Record]:
    """The journal of a run that has made this history."""
    from k8slite.lab.checkers.histories import HISTORY_CHECKERS
    from k8slite.lab.journal import End, LoadStarted, Run
    from k8slite.lab.journal.jepsen import HistoryError, read_history

    name = "standard input" if file == "-" else file
    try:
        read = sys.stdin.buffer.read if file == "-" else Path(file).read_bytes
        calls = read_history(read(), workload)
    except HistoryError as error:
        raise UsageError(f"{name}: {error}") from None
    except OSError as error:
        raise UsageError(error_message(error)) from None
    checker = HISTORY_CHECKERS[workload]()
    if problem := checker.misfit(calls):
        fitting = [word for word, cls in HISTORY_CHECKERS.items() if not cls().misfit(calls)]
        hint = f"; try --workload {fitting[0]}" if fitting else ""
        raise UsageError(f"{name}: {problem}{hint}")
    run = Run(name=name, world="history", always=False, checkers=[checker.kind])
    return [run, LoadStarted(0.0, workload, workload), *calls, End(max(c.end for c in calls))]
