"""Compares the speed of the search with a commit's: `python -m bench.search_speed COMMIT`.

It needs root, etcd, redis-server and a checkout, and takes about 35 minutes.
"""

from __future__ import annotations

import argparse
import os
import shutil
import statistics
import subprocess
import sys
import tempfile
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Final

import attrs

from bench import journal_keeper
from bench.compare.trees import ROOT, Tree, copy_checkout, copy_commit
from k8slite.lab.journal import read_journal
from k8slite.lab.tools.search.directory import read_part
from k8slite.lab.tools.search.fault_kinds import FAIR
from k8slite.lab.tools.search.planned_fault import Seen
from k8slite.lab.tools.search.results import Part
from k8slite.lab.tools.search.run_summary import Phases, RunSummary
from raftkv.base.cli.parser import seconds as time_argument
from raftkv.base.cli.table import format_table
from raftkv.bench.command import names_among

LOG_SERVICE: Final = ROOT / "tests/k8slite/lab/tools/search/log_service.yaml"
SEARCHES: Final = {
    "etcd": ("etcd-reads", "--set=reads=linearizable"),
    "redis": ("redis-power-loss", "--set=sync=always"),
    "recovery": (str(LOG_SERVICE), "--set=bug=trusts-its-lock-file", "--shrink-for=30m"),
}


def install_keeper(tree: Tree) -> Tree:
    """Give a tree the plug-in that keeps journals, as an installed package would."""
    shutil.copy(journal_keeper.__file__, tree.directory)
    (package := tree.directory / "journal_keeper-1.dist-info").mkdir()
    (package / "METADATA").write_text("Name: journal-keeper\nVersion: 1\n")
    entry = "journal-keeper = journal_keeper:JournalKeeper"
    (package / "entry_points.txt").write_text(f"[k8slite.checkers]\n{entry}\n")
    return tree


def search(tree: Tree, words: Sequence[str], seconds: float, report: Path) -> dict[str, float]:
    """The figures of a search with faults at random times alone, which all releases have."""
    command = [*tree.k8slite, "chaos", "search"]
    if b"--no-points" in subprocess.check_output([*command, "--help"]):
        command.append("--no-points")
    flags = [f"--for={seconds}s", f"--faults={','.join(FAIR)}", "--seed=1", f"--report={report}"]
    (journals := report.absolute() / "all-journals").mkdir(parents=True, exist_ok=True)
    environment = {**os.environ, journal_keeper.DIRECTORY: str(journals)}
    subprocess.run([*command, *words, *flags], stdout=sys.stderr, env=environment, check=False)
    return dict(figures(read_part(report), journals))


def figures(part: Part, journals: Path) -> Iterator[tuple[str, float]]:
    """The time of shrinking if the search has a finding, and else its rate and its phases."""
    if part.failure:
        yield "s from the failure to its file", sum(e.elapsed for e in part.failure.attempts)
        return
    trials = [each for each in part.trials if each.seen]
    faults = list[Seen]()
    phases = list[Phases]()
    for trial in trials:
        journal = read_journal(journals / f"{trial.seed}.jsonl")
        faults += (each for each in RunSummary(trial.schedule, journal).seen() if each.took_effect)
        phases.append(Phases.of(journal))
    seconds = sum(each.elapsed for each in part.trials)
    yield "faults a minute", 60 * len(faults) / seconds
    yield "of these, after service", 60 * sum(each.was_served for each in faults) / seconds
    yield "trials at a time", sum(each.seconds for each in part.trials) / seconds
    yield "faults in a trial", len(faults) / len(trials)
    for name in attrs.fields_dict(Phases):
        yield f"s of its {name}", statistics.mean(getattr(each, name) for each in phases)


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m bench.search_speed", description=__doc__)
    add = parser.add_argument
    add("commit", metavar="COMMIT", help="a commit, tag or branch of this repository")
    add("--only", type=names_among(SEARCHES), default=list(SEARCHES), help=",".join(SEARCHES))
    add("--for", type=time_argument, default=300, dest="seconds", help="of a search (default: 5m)")
    add("--report", type=Path, help="keep the directories of the searches there")
    options = parser.parse_args()
    rows = []
    with tempfile.TemporaryDirectory(prefix="k8slite-compare-") as scratch:
        place = options.report or Path(scratch)
        old = install_keeper(copy_commit(options.commit, Path(scratch, "a")))
        new = install_keeper(copy_checkout(Path(scratch, "b")))
        for name in options.only:
            words, seconds = SEARCHES[name], options.seconds
            before = search(old, words, seconds, place / f"{name}-before")
            after = search(new, words, seconds, place / f"{name}-after")
            if before.keys() != after.keys():
                sys.exit(f"error: only one of the two searches of {name} has found a failure")
            for figure, value in after.items():
                ratio = f"{value / before[figure]:.2f}" if before[figure] else ""
                rows.append([name, figure, f"{before[figure]:.1f}", f"{value:.1f}", ratio])
    print(format_table(("SEARCH", "FIGURE", options.commit, "CHECKOUT", "RATIO"), rows), end="")


if __name__ == "__main__":
    main()
