"""Many seeded runs with faults (see scenario.py). A failure prints its replay command.

`SIM_SEEDS=FIRST:LAST` selects other seeds than the default ones.
"""

from __future__ import annotations

import os
import subprocess
import sys
from collections import Counter

import pytest

from netsim.swarm import FAULT_KINDS
from tests.seeds import batches, seeds_of
from tests.sim.pool import Pool

SEEDS = seeds_of("SIM_SEEDS", "0:500")

REACHED: Counter[str] = Counter()

SOMETIMES = (
    *(f"{count} members" for count in (1, 3, 5, 7)),
    "elections",
    "log truncated",
    "restarted with a log",
    "snapshots installed",
    "reads failed",
    "operations answered",
    "operations unknown",
    "leases gone",
    "states compared",
    "a watcher compacted",
    "a bit flipped",
    "a write misdirected",
    "a client stopped",
    "a blackout",
    "damage refused",
    "a disk wiped",
    *FAULT_KINDS,
)
"""What a campaign must have met, or it tests less than it seems to."""


@pytest.mark.parametrize("seeds", batches(SEEDS, 5, short=5, ci=160))
def test_seeds(seeds: range, pool: Pool) -> None:
    failures = []
    for played in pool.play("kv", seeds):
        REACHED.update(played.reached)
        REACHED["seeds"] += 1
        if played.failure:
            failures.append(played.failure)
    if failures:
        pytest.fail("\n".join(failures), pytrace=False)


@pytest.mark.long
def test_the_campaign_met_what_it_is_for() -> None:
    if REACHED["seeds"] < 150:
        pytest.skip("too few seeds were played")
    assert [name for name in SOMETIMES if not REACHED[name]] == []


@pytest.mark.long
def test_two_processes_play_the_seeds_alike() -> None:
    """Neither the hash seed nor the choice of worker matters: nothing depends on set order."""
    runs = [
        subprocess.Popen(
            [sys.executable, "-m", "tests.sim.pool", "0:16"],
            env={**os.environ, "PYTHONHASHSEED": hash_seed},
            stdout=subprocess.PIPE,
            text=True,
        )
        for hash_seed in ("1", "2")
    ]
    hashes = [run.communicate()[0].splitlines() for run in runs]
    assert [run.returncode for run in runs] == [0, 0]
    assert len(set(hashes[0])) == 16
    assert hashes[0] == hashes[1]
