"""Watchers see no condition or verdict on k8slite that they would not see on Kubernetes."""

import pytest

from tests.differential.statuses.clusters import record_k8slite
from tests.differential.statuses.comparison import differences
from tests.differential.statuses.recorder import stories

pytestmark = pytest.mark.simulated


@pytest.mark.long
@pytest.mark.sampled(1)
@pytest.mark.parametrize("seed", range(4))
def test_statuses_match_those_of_kubernetes(seed):
    found = list(differences(record_k8slite(stories(), seed)))
    assert not found, "\n".join(found)
