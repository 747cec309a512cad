"""The tunable weights that decide what a search tries first. Pure.

`python -m tests.k8slite.lab.tools.search.rules SEEDS` disables one rule at a time, and measures how
much longer it then takes to find the bugs in model services. The weight of each kind of fault is in
the `search_profile` of its class.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final, NamedTuple


class LinkWeights(NamedTuple):
    """The relative frequency of each `Link` between consecutive faults."""

    overlap: float
    return_: float
    rest: float


class Weights(NamedTuple):
    """The planner's preferences. Durations and limits are defined where they are used."""

    # The relative time shares of the types of schedules
    random_times: float = 1.5
    points: float = 6.0
    tasks: float = 2.0
    low_priority: float = 0.25
    """Scales down the share of repeated crash points and built-in tasks, and of random schedules
    under `--until-covered`.
    """

    # Faults at points
    tiers: Mapping[str, Mapping[str, int]] = {
        "kill before":
            {"create": 1, "write": 0, "sync": 1, "truncate": 0, "rename": 0, "delete": 0},
        "kill after":
            {"create": 1, "write": 2, "sync": 2, "truncate": 1, "rename": 0, "delete": 1},
        "power loss before":
            {"create": 2, "write": 2, "sync": 0, "truncate": 2, "rename": 2, "delete": 2},
        "power loss after":
            {"create": 2, "write": 2, "sync": 1, "truncate": 2, "rename": 1, "delete": 2},
        "EIO": {"write": 2, "sync": 0, "truncate": 2, "rename": 2, "delete": 2},
        "ENOSPC": {"create": 2, "write": 1},
        "short write": {"write": 1},
    }  # fmt: skip
    """The priority of each failure mode for each syscall that it applies to; 0 is tried first.

    A crash after one syscall usually leaves the same files as a crash before the next, and only a
    sync changes what survives a power loss.
    """

    # Faults at random times
    strong_kind: float = 3
    """Each schedule's subset of fault kinds includes a kind with at least this weight."""
    certain_kind: float = 5
    """A kind joins a schedule's subset with the probability `weight / certain_kind`."""
    roles: Mapping[str, float] = {
        "leader": 3.5, "follower": 4, "any": 4, "same": 2, "all": 2.5, "majority": 1,
        "followers": 0.8, "minority": 1, "halves": 0.7, "bridge": 0.8, "ring": 0.7,
    }  # fmt: skip
    links: LinkWeights = LinkWeights(4, 3, 2)
    links_after_outage: LinkWeights = LinkWeights(0.2, 0.6, 9)
    """After a loss of quorum, the next fault should usually wait until the system serves again."""
    draws: int = 8
    """The number of candidates drawn for each fault."""
    risky_pair: float = 2.5
    """The score multiplier for the pairs in `trial_stats.RISKY_PAIRS`."""
    awaits_failover: float = 0.7
    """The probability that a fault on the leader lasts until a new leader is elected."""
    returns_at_once: float = 0.4
    """The probability that a crashed pod restarts before its peers time out."""
    stays_long: float = 0.12
    """The probability that a fault in a dense schedule is not shortened."""
    leader: float = 1.2
    """The score multiplier for a fault on the leader."""
    damping: float = 0.25
    """The exponent on the kind and role weights in a score, small so that novelty dominates."""


WEIGHTS: Final = Weights()
