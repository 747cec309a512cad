"""Compares the speed of the search with a commit's: `python -m bench.search_speed COMMIT`.

It needs root, etcd, redis-server and a checkout, and takes about 35 minutes.
"""

from __future__ import annotations

import argparse
import statistics
import subprocess
import sys
import tempfile
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Final

from bench.compare.trees import ROOT, Tree, copy_checkout, copy_commit
from k8slite.lab.search.directory import read_part
from k8slite.lab.search.generator import FAIR
from k8slite.lab.search.results import Part
from raftkv.base.cli.parser import seconds as time_argument
from raftkv.base.cli.table import format_table
from raftkv.bench.command import names_among

LOG_SERVICE: Final = ROOT / "tests/k8slite/lab/search/log_service.yaml"
SEARCHES: Final = {
    "etcd": ("etcd-reads", "--set=reads=linearizable"),
    "redis": ("redis-power-loss", "--set=sync=always"),
    "recovery": (str(LOG_SERVICE), "--set=bug=trusts-its-lock-file", "--shrink-for=30m"),
}


def search(tree: Tree, words: Sequence[str], seconds: float, report: Path) -> Part:
    """Search with faults at random times alone, which all releases have."""
    command = [*tree.k8slite, "chaos", "search"]
    if b"--no-points" in subprocess.check_output([*command, "--help"]):
        command.append("--no-points")
    flags = [f"--for={seconds}s", f"--faults={','.join(FAIR)}", "--seed=1", f"--report={report}"]
    subprocess.run([*command, *words, *flags], stdout=sys.stderr, check=False)
    return read_part(report)


def figures(part: Part) -> Iterator[tuple[str, float]]:
    """The time of shrinking if the search has a finding, and else its rate and its phases."""
    if part.failure:
        yield "s from the failure to its file", sum(e.elapsed for e in part.failure.attempts)
        return
    trials = [each for each in part.trials if each.seen]
    # Release 1.0 does not note whether requests succeeded in between, so all its faults count.
    count = sum(seen.took_effect and seen.was_served for each in trials for seen in each.seen)
    yield "faults a minute", 60 * count / sum(each.elapsed for each in part.trials)
    yield "faults in a trial", count / len(trials)
    busy = statistics.mean(max(seen.end for seen in e.seen) - e.seen[0].start for e in trials)
    yield "s from its first fault to its last", busy
    yield "s before and after that", statistics.mean(each.seconds for each in trials) - busy


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m bench.search_speed", description=__doc__)
    add = parser.add_argument
    add("commit", metavar="COMMIT", help="a commit, tag or branch of this repository")
    add("--only", type=names_among(SEARCHES), default=list(SEARCHES), help=",".join(SEARCHES))
    add("--for", type=time_argument, default=300, dest="seconds", help="of a search (default: 5m)")
    add("--report", type=Path, help="keep the directories of the searches there")
    options, rows = parser.parse_args(), []
    with tempfile.TemporaryDirectory(prefix="k8slite-compare-") as scratch:
        place = options.report or Path(scratch)
        old = copy_commit(options.commit, Path(scratch, "a"))
        new = copy_checkout(Path(scratch, "b"))
        for name in options.only:
            words, seconds = SEARCHES[name], options.seconds
            before = dict(figures(search(old, words, seconds, place / f"{name}-before")))
            after = dict(figures(search(new, words, seconds, place / f"{name}-after")))
            if before.keys() != after.keys():
                sys.exit(f"error: only one of the two searches of {name} has found a failure")
            for figure, value in after.items():
                ratio = value / before[figure]
                rows.append([name, figure, f"{before[figure]:.0f}", f"{value:.0f}", f"{ratio:.2f}"])
    print(format_table(("SEARCH", "FIGURE", options.commit, "CHECKOUT", "RATIO"), rows), end="")


if __name__ == "__main__":
    main()
