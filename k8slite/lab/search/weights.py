"""The numbers that decide what a search tries first. Pure.

`python -m tests.k8slite.lab.search.rules` shows on model services what each rule is worth.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final, NamedTuple


class Links(NamedTuple):
    """How often a fault begins while the one before lasts, just after its healing, or later."""

    overlap: float
    back: float
    rest: float


class Weights(NamedTuple):
    """All preferences of the planner. Durations and limits stand where they are used."""

    # The proportions in which the sorts of schedules get time.
    random_times: float = 1.5
    points: float = 6.0
    tasks: float = 2.0
    routine: float = 0.25
    """The factor for points once all were tried, for tasks that the user has not declared, and for
    random times in a search that is to cover the points."""

    # Faults at points
    depths: Mapping[str, Mapping[str, int]] = {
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
    """For each treatment the calls that it fits; 0 is tried first. A crash after one call mostly
    leaves the files as one before the next does, and only a sync changes what a power loss leaves.
    """

    # Faults at random times
    kinds: Mapping[str, float] = {
        "kill": 4, "restart": 1, "pause": 3, "partition": 4, "delay": 1, "power-loss": 3,
        "slow-disk": 0.7,
    }  # fmt: skip
    strong_kind: float = 3
    """The weight of all other kinds. Each schedule may use a kind that weighs at least this."""
    certain_kind: float = 5
    """A schedule may use a kind with the chance of its weight divided by this."""
    roles: Mapping[str, float] = {
        "leader": 3.5, "follower": 4, "any": 4, "same": 2, "all": 2.5, "majority": 1,
        "followers": 0.8, "minority": 1, "halves": 0.7, "bridge": 0.8, "ring": 0.7,
    }  # fmt: skip
    links: Links = Links(4, 3, 2)
    links_after_outage: Links = Links(0.2, 0.6, 9)
    """After a fault that leaves no quorum, the next should mostly meet a system that serves."""
    draws: int = 8
    """Each fault is the most promising of so many."""
    suspect: float = 2.5
    """The factor for a pair of faults in which replication tends to go wrong."""
    awaits_failover: float = 0.7
    """The chance that a leader is kept away until another pod leads."""
    returns_at_once: float = 0.4
    """The chance that a pod which has crashed comes back before any timeout."""
    stays_long: float = 0.12
    """The chance that a fault of a brisk schedule lasts long enough for timeouts."""
    leader: float = 1.2
    """The factor for a fault that is aimed at the leader."""
    damping: float = 0.25
    """The exponent with which the weights of its kind and role count for a fault's promise."""


WEIGHTS: Final = Weights()
