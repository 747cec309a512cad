"""Time and memory to judge and draw a large journal, as `k8slite chaos report` does.

The journal is made up. All its operations are reads and writes with a watch, which cost most to
judge, and the store's leader is killed every 20 seconds. The targets are for a million operations.
The work has one thread, so on an idle machine it takes as long as its processor time.

With `--histories`, it measures `k8slite chaos check` on a set and on registers instead.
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
from pathlib import Path
from typing import Any, Final

import orjson

from k8slite.bench.histories import register_history, set_history
from k8slite.lab.journal import JournalWriter
from k8slite.lab.journal.sample import ROUND_SECONDS, sample_records
from raftkv.base.cli.table import format_table
from raftkv.base.python import module_command

__all__ = ["add_arguments", "run"]

RATE: Final = 1000
SECONDS_MAX: Final = 60.0
HISTORY_SECONDS_MAX: Final = {"set": 20.0, "register": 30.0}
MEGABYTES_MAX: Final = 1000.0


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add = parser.add_argument
    add("--operations", type=int, default=1_000_000, metavar="N", help="default: %(default)s")
    words = "judge histories instead: a set of N operations, and registers of a tenth as many"
    add("--histories", action="store_true", help=words)
    add("-o", "--output", choices=("table", "json"), default="table", help="default: table")


def run(arguments: argparse.Namespace) -> int:
    """Run the command. Returns 1 if a target is missed."""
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
        targets = f"under {SECONDS_MAX:.0f} s of processor time and {MEGABYTES_MAX:.0f} MB"
        print(f"{targets}: {'met' if held else 'missed'}; load {os.getloadavg()[0]:.1f}")
    return 0 if held and result["verdict"] == "pass" else 1


def _histories(operations: int, output: str) -> int:
    tenth, rows, held = operations // 10, [], True
    for workload, keys, count, lines in (
        ("set", 1, operations, set_history(operations)),
        ("register", 100, tenth, register_history(tenth, random.Random(0), keys=100)),
        ("register", 1, tenth, register_history(tenth, random.Random(0))),
    ):
        with tempfile.NamedTemporaryFile(prefix="k8slite-history-") as file:
            file.writelines(orjson.dumps(line) + b"\n" for line in lines)
            file.flush()
            result = _measure("check", "--workload", workload, file.name)
        rows.append({"workload": workload, "keys": keys, "operations": count, **result})
        held &= result["verdict"] == "pass" and result["memory MB"] < MEGABYTES_MAX
        held &= result["cpu seconds"] < HISTORY_SECONDS_MAX[workload]
    if output == "json":
        print(json.dumps(rows, indent=2))
    else:
        headings = [name.upper() for name in rows[0]]
        print(format_table(headings, [list(row.values()) for row in rows]), end="")
        limits = ", ".join(f"{name} {limit:.0f} s" for name, limit in HISTORY_SECONDS_MAX.items())
        targets = f"processor time of {limits}, and {MEGABYTES_MAX:.0f} MB"
        print(f"{targets}: {'met' if held else 'missed'}; load {os.getloadavg()[0]:.1f}")
    return 0 if held else 1


def _report(journal: Path) -> dict[str, Any]:
    result, page = _measure("report", str(journal)), journal.with_name("report.html")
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
