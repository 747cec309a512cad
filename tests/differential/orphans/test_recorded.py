"""Controllers adopt, replace or leave orphaned objects as those of Kubernetes do."""

import pytest

from tests.differential.orphans.recorder import differences, record
from tests.differential.statuses.clusters import on_k8slite


@pytest.mark.long
@pytest.mark.sampled(1)
@pytest.mark.parametrize("seed", [1, 2, 3, 4])
def test_a_recreated_owner_treats_its_orphans_as_in_kubernetes(seed):
    found = differences(on_k8slite(record, seed))
    assert not found, "\n".join(found)
