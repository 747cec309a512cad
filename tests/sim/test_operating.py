"""An operator who acts right after faults, seed by seed (see operating.py).

`OPERATING_SEEDS=FIRST:LAST` selects other seeds.
"""

import pytest

from tests.seeds import batches, seeds_of

SEEDS = seeds_of("OPERATING_SEEDS", "0:40")


@pytest.mark.parametrize("seeds", batches(SEEDS, 20, short=20))
def test_seeds(seeds, pool):
    if failures := [played.failure for played in pool.play("operating", seeds) if played.failure]:
        pytest.fail("\n".join(failures), pytrace=False)
