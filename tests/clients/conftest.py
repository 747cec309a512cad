"""One cluster for all client tests: a control plane, and two nodes that run pods as processes."""

from __future__ import annotations

import gc
from collections.abc import Iterator

import pytest

from tests.k8slite.cluster.real import Cluster, cluster

MODES = [
    pytest.param("--fast", id="http1"),
    pytest.param("--realistic", id="http2", marks=[pytest.mark.long, pytest.mark.campaign]),
]
"""Only a realistic cluster offers HTTP/2, which kubectl and Helm then use."""


@pytest.fixture(scope="package", params=MODES)
def running(request, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    with cluster(tmp_path_factory.mktemp("home"), "clients") as made:
        made.must("up", "--detach", request.param, "--runtime", "process", "--control-planes", "1")
        yield made


@pytest.fixture(autouse=True)
def tidy() -> Iterator[None]:
    """Report resources left open by a client in its own test, where warnings can be ignored."""
    yield
    gc.collect()
