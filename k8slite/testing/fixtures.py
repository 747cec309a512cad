"""Fixtures for pytest-trio that give each test its own simulated cluster.

    from k8slite.testing.fixtures import *  # in conftest.py; or pytest_plugins

    async def test_it(cluster: SimCluster) -> None:
        client = cluster.client()

Override `cluster_seed` or `cluster_config` in a module or class for another seed or shape. A test
that must give the same trace each time, down to its hash, calls `run_cluster` instead: pytest-trio
runs fixtures and test in tasks of its own.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterator

import pytest
import trio.testing

from k8slite.lab.worlds.simulation.cluster import SimCluster, open_cluster
from k8slite.lab.worlds.simulation.config import ClusterConfig
from k8slite.lab.worlds.simulation.explanation import chosen_seed
from netsim.determinism import seeded_scheduler


@pytest.fixture
def cluster_seed() -> int:
    """The seed of the simulation. Override it in your module or class."""
    return 0


@pytest.fixture
def cluster_config() -> ClusterConfig:
    """The size and timings of the cluster. Override it in your module or class."""
    return ClusterConfig()


@pytest.fixture
def seeded_trio(cluster_seed: int) -> Iterator[None]:
    """Make trio's task scheduling deterministic for the given seed."""
    with seeded_scheduler(chosen_seed(cluster_seed)):
        yield


@pytest.fixture
async def cluster(
    request: pytest.FixtureRequest,
    seeded_trio: None,
    cluster_seed: int,
    cluster_config: ClusterConfig,
    autojump_clock: trio.testing.MockClock,
) -> AsyncIterator[SimCluster]:
    """A running simulated cluster."""
    async with open_cluster(cluster_seed, cluster_config) as opened:
        try:
            yield opened
        finally:  # the test's error does not pass here, and pytest shows this only if there is one
            request.node.add_report_section("call", "simulation", "\n".join(opened.world.explain()))
