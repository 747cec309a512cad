"""Divides the seeds of a campaign between the three suites."""

import os

import pytest

SAMPLE_FACTOR = 4
"""CI plays this many times the seeds of `make test`."""


def seeds_of(variable, default):
    """Read a range `FIRST:LAST` from the environment."""
    first, _, last = os.environ.get(variable, default).partition(":")
    return range(int(first), int(last))


def batches(seeds, size, *, short):
    """The seeds as parameters, each a range of `size`. The first `short` are for `make test`."""
    # Who chooses seeds for `make test-long` wants all of them played.
    are_chosen = any(name.endswith("_SEEDS") for name in os.environ)

    def marks(at):
        if at < short:
            return ()
        is_sample = are_chosen or at < SAMPLE_FACTOR * short
        return (pytest.mark.long,) if is_sample else (pytest.mark.long, pytest.mark.campaign)

    return [
        pytest.param(seeds[at : at + size], id=str(seeds[at]), marks=marks(at))
        for at in range(0, len(seeds), size)
    ]
