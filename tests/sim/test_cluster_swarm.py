"""Seeded runs of whole clusters (see cluster_story.py). A failure prints its replay command.

`CLUSTER_SEEDS=FIRST:LAST` selects other seeds than the default ones.
"""

from __future__ import annotations

import pytest

from tests.seeds import batches, seeds_of
from tests.sim.cluster_story import play


@pytest.mark.parametrize("seeds", batches(seeds_of("CLUSTER_SEEDS", "0:10"), 1, short=1, ci=3))
def test_a_seed(seeds: range) -> None:
    (seed,) = seeds
    try:
        told = play(seed).result
    except BaseException as error:
        error.add_note(f"replay: python -m tests.sim.replay {seed} --story cluster")
        raise
    assert told.answered > 0
