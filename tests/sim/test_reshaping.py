"""Clusters whose members change during faults, seed by seed (see reshaping.py).

`RESHAPING_SEEDS=FIRST:LAST` selects other seeds.
"""

from __future__ import annotations

from collections import Counter

import pytest

from tests.seeds import batches, seeds_of
from tests.sim.pool import Pool

SEEDS = seeds_of("RESHAPING_SEEDS", "0:100")

REACHED: Counter[str] = Counter()
SOMETIMES = ("members added", "members promoted", "members removed", "snapshots installed")


@pytest.mark.parametrize("seeds", batches(SEEDS, 2, short=2, ci=16))
def test_seeds(seeds: range, pool: Pool) -> None:
    failures = []
    for played in pool.play("reshaping", seeds):
        REACHED.update(played.reached)
        REACHED["seeds"] += 1
        if played.failure:
            failures.append(played.failure)
    if failures:
        pytest.fail("\n".join(failures), pytrace=False)


@pytest.mark.long
def test_members_did_come_and_go() -> None:
    if REACHED["seeds"] < 10:
        pytest.skip("too few seeds were played")
    assert [name for name in SOMETIMES if not REACHED[name]] == []
