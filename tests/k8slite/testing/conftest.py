"""Loads the fixtures of k8slite.testing, with a cluster that is cheap to simulate."""

from __future__ import annotations

import pytest

from k8slite.testing import ClusterConfig
from k8slite.testing.fixtures import cluster, cluster_seed, seeded_trio

__all__ = ["cluster", "cluster_seed", "seeded_trio"]


@pytest.fixture
def cluster_config():
    return ClusterConfig(timings=None)
