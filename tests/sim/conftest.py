"""Marks all tests of this directory as simulations, and provides their worker processes."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from tests.sim.pool import Pool


def pytest_itemcollected(item: pytest.Item) -> None:
    item.add_marker("simulated")


@pytest.fixture(scope="session")
def pool() -> Iterator[Pool]:
    """The worker processes; they start with the first seed."""
    with Pool() as workers:
        yield workers
