"""`k8slite chaos matrix`: runs the fault matrix in simulation, and prints it as a table."""

from __future__ import annotations

import argparse
import gc
import logging
from typing import Any

from k8slite.cli.output import print_json
from k8slite.lab.tools.matrix.cases import FAULTS, TARGETS, TIMINGS, Case, Result

DESCRIPTION = """\
Simulate each fault on each control plane component, and check that nodes and pods are unaffected,
and in a fast cluster also the other leaders. Each table cell shows the longest wait for a
successful write. This needs no cluster and takes some minutes. The exit code is 1 if a check fails.
"""


def add_command(actions: Any) -> None:
    parser = actions.add_parser(
        "matrix",
        help="simulate each fault on each control plane component",
        description=DESCRIPTION,
    )
    parser.add_argument(
        "--timings", choices=TIMINGS, help="use only this kind of cluster (default: both)"
    )
    parser.add_argument(
        "--target", choices=TARGETS, metavar="ROW", help="run only this row of the table"
    )
    parser.add_argument("--fault", choices=FAULTS, help="run only this column of the table")
    parser.add_argument("--seed", type=int, default=0, help="random seed (default: 0)")
    parser.add_argument(
        "--long", action="store_true", help="keep each fault until every Lease would have expired"
    )
    parser.add_argument(
        "-o", "--output", choices=("text", "json"), default="text", help="default: text"
    )
    parser.set_defaults(run=_run)


def _run(arguments: argparse.Namespace) -> int:
    from k8slite.lab.tools.matrix.run import run_row

    logging.disable(logging.CRITICAL)  # the simulated components complain about the faults
    faults = [arguments.fault] if arguments.fault else list(FAULTS)
    text = arguments.output == "text"
    results: list[Result] = []
    for timings in [arguments.timings] if arguments.timings else TIMINGS:
        if text:
            _print_row(f"{timings} (at most {TIMINGS[timings].recovery:g} s)", faults, faults)
        for target in [arguments.target] if arguments.target else TARGETS:
            row = [Case(timings, target, fault) for fault in faults]
            row = [case for case in row if case.is_possible]
            found = run_row(row, arguments.seed, long=arguments.long) if row else []
            gc.collect()  # it is off during a simulation
            results += found
            cells = {result.case.fault: _cell(result) for result in found}
            if text:
                _print_row(f"  {target}", [cells.get(fault, "-") for fault in faults], faults)
    if text:
        for result in results:
            for violation in result.violations:
                print(f"FAILED {' '.join(result.case)}: {violation}")
    else:
        print_json([_json(result) for result in results])
    return 1 if any(result.violations for result in results) else 0


def _cell(result: Result) -> str:
    return "FAILED" if result.violations else f"{result.gap_seconds:.2f} s"


def _json(result: Result) -> dict[str, Any]:
    seconds = result.gap_seconds
    violations = list(result.violations)
    return {**result.case._asdict(), "gap_seconds": seconds, "violations": violations}


def _print_row(title: str, cells: list[str], faults: list[str]) -> None:
    padded = [cell.rjust(max(6, len(fault))) for cell, fault in zip(cells, faults, strict=True)]
    print(f"{title:32}{'  '.join(padded)}", flush=True)
