"""Divides the seeds of a campaign between `make test` and `make test-long`."""

import os

import pytest


def seeds_of(variable, default):
    """Read a range `FIRST:LAST` from the environment."""
    first, _, last = os.environ.get(variable, default).partition(":")
    return range(int(first), int(last))


def batches(seeds, size, *, short):
    """The seeds as parameters, each a range of `size`. Those after the first `short` are long."""
    return [
        pytest.param(
            seeds[at : at + size], id=str(seeds[at]), marks=pytest.mark.long if at >= short else ()
        )
        for at in range(0, len(seeds), size)
    ]
