"""Time and memory to judge and draw a large journal, as `k8slite chaos report` does.

The journal is made up. All its operations are reads and writes with a watch, which cost most to
judge, and the store's leader is killed every 20 seconds. The targets are for a million operations.
The work has one thread, so on an idle machine it takes as long as its processor time.
"""

from __future__ import annotations

import argparse
import json
import os
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from typing import Any, Final

from k8slite.lab.journal import JournalWriter
from k8slite.lab.journal.sample import ROUND_SECONDS, sample_records
from raftkv.base.cli.table import format_table
from raftkv.base.python import module_command

__all__ = ["add_arguments", "run"]

RATE: Final = 1000
SECONDS_MAX: Final = 60.0
MEGABYTES_MAX: Final = 1000.0


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add = parser.add_argument
    add("--operations", type=int, default=1_000_000, metavar="N", help="default: %(default)s")
    add("-o", "--output", choices=("table", "json"), default="table", help="default: table")


def run(arguments: argparse.Namespace) -> int:
    """Run the command. Returns 1 if a target is missed."""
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


def _report(journal: Path) -> dict[str, Any]:
    command = [*module_command("k8slite.cli.main"), "chaos", "report", str(journal), "-o", "json"]
    began = time.monotonic()
    with subprocess.Popen(command, stdout=subprocess.PIPE) as child:
        assert child.stdout is not None
        output = child.stdout.read()
        usage = os.wait4(child.pid, 0)[2]
    page = journal.with_name("report.html")
    return {
        "verdict": json.loads(output)["result"] if output else "error",
        "seconds": round(time.monotonic() - began, 1),
        "cpu seconds": round(usage.ru_utime + usage.ru_stime, 1),
        "memory MB": round(usage.ru_maxrss * 1024 / 1e6),
        "journal MB": round(journal.stat().st_size / 1e6),
        "page MB": round(page.stat().st_size / 1e6, 1) if page.exists() else 0,
    }
