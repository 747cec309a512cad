"""Measures how long a node takes to write the rules of Services: all at first, then after changes
of one endpoint. Then measures connections per second in each mode.

Each measurement is a separate process in a fresh network namespace, without a cluster. Requires
root, `unshare`, and the tools that write the rules.
"""

from __future__ import annotations

import argparse
import json
import statistics
import subprocess
import sys
from typing import Any

from raftkv.bench.processes import BenchFailed

MEASURE = ("unshare", "--net", sys.executable, "-P", "-m")


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add = parser.add_argument
    add(
        "--modes",
        default="iptables,nftables",
        metavar="MODE,...",
        help="proxy modes to measure (default: %(default)s)",
    )
    add(
        "--services",
        default="1000",
        metavar="N,...",
        help="numbers of Services (default: %(default)s)",
    )
    add("--endpoints", type=int, default=5, metavar="N", help="endpoints per Service (default: 5)")
    add("--changes", type=int, default=20, metavar="N", help="changes to measure (default: 20)")
    add(
        "--connect",
        default="none,iptables,nftables,userspace",
        metavar="MODE,...",
        help="proxy modes in which to measure connections, including ipvs; none connects without "
        "a Service; '' skips the measurement (default: %(default)s)",
    )
    add("-o", "--output", choices=("table", "json"), default="table", help="default: table")


def run(arguments: argparse.Namespace) -> int:
    """Run the command. Returns the exit code."""
    try:
        sizes = [int(word) for word in arguments.services.split(",")]
        modes = arguments.modes.split(",")
        results = run_proxy(modes, sizes, arguments.endpoints, arguments.changes)
        through = [mode for mode in arguments.connect.split(",") if mode]
        results["connections"] = run_connections(through, sizes[0], arguments.endpoints)
    except (BenchFailed, ValueError) as error:
        sys.stderr.write(f"bench proxy: {error}\n")
        return 1
    if arguments.output == "json":
        print(json.dumps(results, indent=2))
        return 0
    print(f"{'MODE':10}{'SERVICES':>10}{'ENDPOINTS':>11}{'FIRST S':>9}{'CHANGE MS':>11}{'P90':>7}")
    for each in results["cells"]:
        changes = sorted(each["change_seconds"])
        p90 = changes[min(len(changes) - 1, len(changes) * 9 // 10)]
        print(
            f"{each['mode']:10}{each['services']:>10}{each['endpoints']:>11}"
            f"{each['first_seconds']:>9.2f}{statistics.median(changes) * 1e3:>11.1f}"
            f"{p90 * 1e3:>7.1f}"
        )
    if results["connections"]:
        print(f"\n{'THROUGH':10}{'SERVICES':>10}{'CONNECTIONS/S':>15}")
    for each in results["connections"]:
        print(f"{each['mode']:10}{each['services']:>10}{each['connections_per_second']:>15.0f}")
    return 0


def run_proxy(modes: list[str], sizes: list[int], endpoints: int, changes: int) -> dict[str, Any]:
    """Measure all combinations. Raises BenchFailed."""
    cells = []
    for mode in modes:
        for size in sizes:
            options = ["--mode", mode, "--services", str(size)]
            options += ["--endpoints", str(endpoints), "--changes", str(changes)]
            cells.append(_cell("k8slite.bench.proxy_rules", options))
    return {"cells": cells}


def run_connections(modes: list[str], services: int, endpoints: int) -> list[dict[str, Any]]:
    """Measure one mode after the other, with `services` Services each. Raises BenchFailed."""
    options = ["--services", str(services), "--endpoints", str(endpoints)]
    module = "k8slite.bench.proxy_connections"
    return [_cell(module, ["--mode", mode, *options]) for mode in modes]


def _cell(module: str, options: list[str]) -> dict[str, Any]:
    try:
        done = subprocess.run([*MEASURE, module, *options], capture_output=True, text=True)
    except OSError as error:
        raise BenchFailed(f"{MEASURE[0]}: {error}") from error
    if done.returncode:
        raise BenchFailed(done.stderr.strip() or f"exit code {done.returncode}")
    found: dict[str, Any] = json.loads(done.stdout)
    return found
