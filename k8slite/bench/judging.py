"""Time and memory to check and report on a large journal, as `k8slite chaos report` does.

The journal is made up. All its operations are reads and writes with a watch, which cost most to
judge, and the store's leader is killed every 20 seconds. The targets are for a million operations.
The work has one thread, so on an idle machine it takes as long as its CPU time.

With `--histories`, it measures `k8slite chaos check` on a set and on registers instead, and
compares EDN with JSON. With `--transactions`, it measures that command on a model of a database.
"""

from __future__ import annotations

import argparse
import json
import os
import random
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterable
from pathlib import Path
from typing import Any, Final

import orjson

from k8slite.bench.histories import register_history, set_history
from k8slite.bench.transactions import append_history
from k8slite.lab.journal import JournalWriter
from k8slite.lab.journal.jepsen import edn_line
from k8slite.lab.journal.sample import ROUND_SECONDS, sample_records
from raftkv.base.cli.table import format_table
from raftkv.base.python import module_command

RATE: Final = 1000
SECONDS_MAX: Final = 60.0
HISTORY_SECONDS_MAX: Final = {"set": 20.0, "register": 30.0}
MEGABYTES_MAX: Final = 1000.0
EDN_RATIO_MAX: Final = 2.0
TRANSACTIONS_SECONDS_MAX: Final = 10.0
TRANSACTIONS_MEGABYTES_MAX: Final = 500.0
GROWTH_MAX: Final = 12.0
"""By how much both may be exceeded for ten times as many transactions."""
DATABASES: Final = (
    ("serializable", 0, "pass"),
    ("read-committed", 0, "fail"),
    ("snapshot-isolation", 50, "fail"),
)
"""The level of each model, the lag of its snapshots, and its verdict as strictly serializable.
The lag joins nearly all transactions into one strongly connected component."""


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add = parser.add_argument
    add(
        "--operations",
        type=int,
        default=1_000_000,
        metavar="N",
        help="number of operations (default: %(default)s)",
    )
    words = "check histories instead: a set with N operations, and registers with N/10"
    add("--histories", action="store_true", help=words)
    words = "check transactions instead: first N/10, then N"
    add("--transactions", action="store_true", help=words)
    words = "with --transactions, also check this append history"
    add("--file", metavar="FILE", action="append", default=[], help=words)
    add("-o", "--output", choices=("table", "json"), default="table", help="default: table")


def run(arguments: argparse.Namespace) -> int:
    """Run the command. Returns 1 if a target is missed."""
    if arguments.transactions:
        return _transactions(arguments.operations, arguments.file, arguments.output)
    if arguments.histories:
        return _histories(arguments.operations, arguments.output)
    rounds = max(1, round(arguments.operations / RATE / ROUND_SECONDS))
    with tempfile.TemporaryDirectory(prefix="k8slite-judging-") as directory:
        journal = Path(directory, "journal.jsonl")
        print("writing the journal ...", file=sys.stderr)
        with journal.open("wb") as file:
            writer = JournalWriter(file, time.monotonic)
            for record in sample_records(rounds, RATE, http=False):
                writer.write(record)
        result = {"operations": int(rounds * ROUND_SECONDS * RATE), **_report(journal)}
    held = result["cpu seconds"] < SECONDS_MAX and result["memory MB"] < MEGABYTES_MAX
    if arguments.output == "json":
        print(json.dumps({**result, "load": os.getloadavg()[0]}, indent=2))
    else:
        print(format_table([name.upper() for name in result], [list(result.values())]), end="")
        targets = f"under {SECONDS_MAX:.0f} s of CPU time and {MEGABYTES_MAX:.0f} MB"
        print(f"{targets}: {'met' if held else 'missed'}; load {os.getloadavg()[0]:.1f}")
    return 0 if held and result["verdict"] == "pass" else 1


def _histories(operations: int, output: str) -> int:
    tenth, rows, held = operations // 10, [], True
    for workload, keys, count, form, lines in (
        ("set", 1, operations, "JSON", set_history(operations)),
        ("set", 1, operations, "EDN", set_history(operations)),
        ("register", 100, tenth, "JSON", register_history(tenth, random.Random(0), keys=100)),
        ("register", 1, tenth, "JSON", register_history(tenth, random.Random(0))),
    ):
        result = _check(lines, form, "--workload", workload)
        rows.append(
            {"workload": workload, "keys": keys, "operations": count, "format": form, **result}
        )
        held &= result["verdict"] == "pass" and result["memory MB"] < MEGABYTES_MAX
        limit = (
            EDN_RATIO_MAX * rows[0]["cpu seconds"]
            if form == "EDN"
            else HISTORY_SECONDS_MAX[workload]
        )
        held &= result["cpu seconds"] < limit
    limits = ", ".join(f"{name} {limit:.0f} s" for name, limit in HISTORY_SECONDS_MAX.items())
    limits += f", EDN {EDN_RATIO_MAX:.0f} times JSON"
    return _show(rows, f"CPU time of {limits}, and {MEGABYTES_MAX:.0f} MB", output, held=held)


def _transactions(operations: int, files: list[str], output: str) -> int:
    flags = ("--workload", "append", "--isolation", "strict-serializable")
    rows, held = [], True

    def add(history: str, count: int | None, result: dict[str, Any], growth: float) -> bool:
        rows.append({"history": history, "transactions": count or "-", **result})
        is_fast: bool = result["cpu seconds"] < growth * TRANSACTIONS_SECONDS_MAX
        return is_fast and result["memory MB"] < growth * TRANSACTIONS_MEGABYTES_MAX

    for count, growth in ((operations // 10, 1.0), (operations, GROWTH_MAX)):
        for isolation, lag, verdict in DATABASES:
            lines = append_history(count, random.Random(0), isolation, lag=lag)
            result = _check(lines, "EDN", *flags)
            held &= add(f"{isolation}, lagging" if lag else isolation, count, result, growth)
            held &= result["verdict"] == verdict
    for file in files:
        result = _measure("check", *flags, file)
        held &= add(Path(file).name, None, result, 1.0) and result["verdict"] in ("pass", "fail")
    limits = f"{TRANSACTIONS_SECONDS_MAX:.0f} s of CPU time"
    limits += f" and {TRANSACTIONS_MEGABYTES_MAX:.0f} MB"
    return _show(rows, f"{limits}, and {GROWTH_MAX:.0f} times that for N", output, held=held)


def _check(lines: Iterable[dict[str, Any]], form: str, *flags: str) -> dict[str, Any]:
    """Measure `chaos check` on a history in JSON or EDN."""
    with tempfile.NamedTemporaryFile(prefix="k8slite-history-") as file:
        for line in lines:
            file.write(edn_line(line).encode() if form == "EDN" else orjson.dumps(line) + b"\n")
        file.flush()
        return _measure("check", *flags, file.name)


def _show(rows: list[dict[str, Any]], targets: str, output: str, *, held: bool) -> int:
    if output == "json":
        print(json.dumps(rows, indent=2))
    else:
        headings = [name.upper() for name in rows[0]]
        print(format_table(headings, [list(row.values()) for row in rows]), end="")
        print(f"{targets}: {'met' if held else 'missed'}; load {os.getloadavg()[0]:.1f}")
    return 0 if held else 1


def _report(journal: Path) -> dict[str, Any]:
    result = _measure("report", str(journal))
    page = journal.with_name("report.html")
    return {
        **result,
        "journal MB": round(journal.stat().st_size / 1e6),
        "page MB": round(page.stat().st_size / 1e6, 1) if page.exists() else 0,
    }


def _measure(*arguments: str) -> dict[str, Any]:
    """The verdict, time and memory of one command of `k8slite chaos`."""
    command = [*module_command("k8slite.cli.main"), "chaos", *arguments, "-o", "json"]
    began = time.monotonic()
    with subprocess.Popen(command, stdout=subprocess.PIPE) as child:
        assert child.stdout is not None
        output = child.stdout.read()
        usage = os.wait4(child.pid, 0)[2]
    return {
        "verdict": json.loads(output)["result"] if output else "error",
        "seconds": round(time.monotonic() - began, 1),
        "cpu seconds": round(usage.ru_utime + usage.ru_stime, 1),
        "memory MB": round(usage.ru_maxrss * 1024 / 1e6),
    }
