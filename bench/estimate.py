"""Checks the throughput estimate of `raftkv bench --failures` against members that share no CPU.

For each size, it takes the estimate on shared CPUs. It then gives each member an equal cgroup CPU
quota, which makes the members behave like slow separate hosts, and scales the measured throughput
up to a whole CPU. Sizes for which there are enough CPUs are also measured with one CPU per member.
It needs root, to create the cgroups.
"""

from __future__ import annotations

import argparse
import contextlib
import os
import sys
import tempfile
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path
from statistics import median
from typing import Any, Final

from raftkv.base.cli.parser import seconds
from raftkv.bench.cells import Cell, LoadOptions, load
from raftkv.bench.command import conclude, numbers
from raftkv.bench.processes import BenchFailed, pinned_to
from raftkv.bench.report.columns import table
from raftkv.bench.report.rounds import estimated_per_second
from raftkv.bench.report.spread import with_spread
from raftkv.bench.stores.table import open_store

CGROUPS: Final = Path("/sys/fs/cgroup")
PERIOD_US: Final = 20_000
CLIENTS: Final = 256
COLUMNS: Final = {
    "MEMBERS": "members",
    "SHARED CPUS": "shared",
    "ESTIMATE": "estimate",
    "EQUAL QUOTAS": "quota",
    "ERROR VS QUOTAS": "quota_error",
    "OWN CPU": "pinned",
    "ERROR VS OWN CPU": "pinned_error",
}


@contextlib.contextmanager
def _cgroup(share: float) -> Iterator[Path]:
    """Create a cgroup that may use this share of one CPU."""
    is_v2 = (CGROUPS / "cgroup.controllers").exists()
    quota = round(share * PERIOD_US)
    group = Path(tempfile.mkdtemp(prefix="raftkv-bench-", dir=CGROUPS / ("" if is_v2 else "cpu")))
    try:
        if is_v2:
            (group / "cpu.max").write_text(f"{quota} {PERIOD_US}")
        else:
            (group / "cpu.cfs_period_us").write_text(str(PERIOD_US))
            (group / "cpu.cfs_quota_us").write_text(str(quota))
        yield group
    finally:
        group.rmdir()


async def _with_quotas(size: int, share: float, options: LoadOptions) -> Cell:
    with contextlib.ExitStack() as groups:
        async with open_store("raftkv", size) as running:
            for process in running.processes:
                (groups.enter_context(_cgroup(share)) / "cgroup.procs").write_text(str(process.pid))
            return await load(running, CLIENTS, options)


async def _round(size: int, share: float, options: LoadOptions) -> dict[str, float]:
    async with open_store("raftkv", size) as running:
        shared = await load(running, CLIENTS, options)
    found = {
        "shared": shared.requests / options.seconds,
        "estimate": estimated_per_second(shared),
        "quota": (await _with_quotas(size, share, options)).requests / options.seconds / share,
    }
    cpus = sorted(os.sched_getaffinity(0))
    if size < len(cpus):
        with pinned_to(cpus[size:]):
            async with open_store("raftkv", size, cpus=[[cpu] for cpu in cpus]) as running:
                found["pinned"] = (await load(running, CLIENTS, options)).requests / options.seconds
    return found


async def _measure(given: argparse.Namespace) -> dict[str, Any]:
    if os.geteuid():
        raise BenchFailed("run this as root, since it creates cgroups")
    # A quarter of the machine is left for the load and the kernel.
    share = min(0.75 * len(os.sched_getaffinity(0)) / max(given.sizes), 1.0)
    options = LoadOptions(seconds=given.seconds)
    found: dict[int, dict[str, list[float]]] = {size: defaultdict(list) for size in given.sizes}
    for size in given.sizes * given.rounds:
        for name, value in (await _round(size, share, options)).items():
            found[size][name].append(value)
    return {"share": share, "results": found}


def _show(results: dict[str, Any]) -> str:
    rows = []
    for size, found in results["results"].items():
        row = {"members": size}
        for name, rounds in found.items():
            row[name] = with_spread(median(rounds), rounds)
            if median(rounds):
                row[f"{name}_error"] = f"{median(found['estimate']) / median(rounds) - 1:+.0%}"
        rows.append(row)
    head = f"# writes/s; each quota is {results['share']:.2f} CPUs, scaled up to one CPU\n"
    return head + table(COLUMNS, rows)


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m bench.estimate", description=__doc__)
    parser.add_argument("--sizes", type=numbers, default=[1, 3, 5, 7], help="default: 1,3,5,7")
    parser.add_argument("--seconds", type=seconds, default=2.0, help="per measurement (default: 2)")
    parser.add_argument("--rounds", type=int, default=3, help="default: 3")
    given = parser.parse_args()
    if given.seconds <= 0 or given.rounds <= 0:
        parser.error("--seconds and --rounds must be above zero")
    return conclude("estimate", lambda: _measure(given), _show, "table")


if __name__ == "__main__":
    sys.exit(main())
