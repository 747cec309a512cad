"""Divides the seeds and variants of tests between the three suites.

These variables choose seeds. If one is set, `make test-long` also runs the simulation seeds that it
would otherwise leave to the campaigns.

    SIM_SEEDS        0:500  simulated stores with 1, 3, 5 or 7 members under faults
    CLUSTER_SEEDS    0:10   simulated Kubernetes clusters, with a longer run for every eighth seed
    ETCD_SEEDS       0:20   random requests, compared with etcd
    RAFT_SWARM_SEEDS 400    the Raft core alone (a number of seeds, not a range)
    RESHAPING_SEEDS  0:100  adding and removing members under faults
    OPERATING_SEEDS  0:40   an administrator reconfigures and restores a store, and makes mistakes
    STRANGERS_SEEDS  0:12   a second store reuses the first store's addresses
    BULK_SEEDS       0:200  bulk operations with tiny size thresholds
    AGING_SEEDS      0:200  leases with tiny time thresholds, and watches that resume as etcd's do
    USERS_SEEDS      0:2    random user and role requests, compared with etcd
    LEAK_SEEDS       0:1    the Secrets that chaos commands must not show
"""

import os
from collections import defaultdict

import pytest


def seeds_of(variable, default):
    """Read a range `FIRST:LAST` from the environment."""
    first, _, last = os.environ.get(variable, default).partition(":")
    return range(int(first), int(last))


def batches(seeds, size, *, short, ci):
    """Split the seeds into parameters of `size` seeds each.

    `make test` runs the first `short` seeds, and `make test-long` continues up to the first `ci`.
    """
    # Someone who chooses seeds for `make test-long` wants all of them to run.
    are_chosen = any(name.endswith("_SEEDS") for name in os.environ)

    def marks(at):
        if at < short:
            return ()
        is_sample = are_chosen or at < ci
        return (pytest.mark.long,) if is_sample else (pytest.mark.long, pytest.mark.campaign)

    return [
        pytest.param(seeds[at : at + size], id=str(seeds[at]), marks=marks(at))
        for at in range(0, len(seeds), size)
    ]


def beyond_samples(items, name):
    """For each test with the marker `name(n)`, yield all but n evenly spaced parameter sets."""
    variants_of = defaultdict(list)
    for item in items:
        if marker := item.get_closest_marker(name):
            variants_of[item.function, *marker.args].append(item)
    for (_, count), variants in variants_of.items():
        sample = {index * len(variants) // count for index in range(count)}
        yield from (item for index, item in enumerate(variants) if index not in sample)
