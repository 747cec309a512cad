"""Controllers create the same objects as those of Kubernetes."""

import pytest

from tests.differential.children.comparison import differences
from tests.differential.children.recorder import record
from tests.differential.statuses.clusters import on_k8slite


@pytest.mark.long
@pytest.mark.sampled(1)
@pytest.mark.parametrize("seed", range(4))
def test_created_objects_match_those_of_kubernetes(seed):
    found = differences(on_k8slite(record, seed))
    assert not found, "\n".join(found)
