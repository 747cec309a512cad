"""Chooses candidates, assesses them by formula, and recommends one. Pure."""

from __future__ import annotations

import itertools
from collections.abc import Iterator, Sequence
from typing import Final

import attrs

from raftkv.bench.sites.placement import Placement
from raftkv.plan import formulas
from raftkv.plan.formulas import Conditions, Latency

__all__ = ["Assessment", "Route", "assess", "recommend", "spreads"]

SIMILAR_DOWNTIME: Final = 2.0
"""Within this factor of the least downtime, quicker writes decide."""
SLOW_SYNC_SECONDS: Final = 0.01


@attrs.define
class Route:
    """The latency for a leader in one site and a client in one site, from three sources."""

    leader: str
    client: str
    formula: Latency
    simulated: Latency | None = None
    measured: Latency | None = None


@attrs.define
class Assessment:
    """`leader`: its best site, or the chosen one. `losses`: for each site that may be lost, the
    best site of the leader then and the time of a write; None if no quorum is left."""

    placement: Placement
    leader: str
    commit: float
    routes: list[Route]
    losses: dict[str, tuple[str, float] | None]
    heartbeat: float
    outage: float | None
    downtime: float
    warnings: list[str]
    simulated_outage: float | None = None

    @property
    def fatal_sites(self) -> list[str]:
        return [site for site, after in self.losses.items() if after is None]


def spreads(size: int, sites: Sequence[str]) -> Iterator[dict[str, int]]:
    """All ways to spread so many members over the sites as evenly as possible."""
    each, rest = divmod(size, len(sites))
    for larger in itertools.combinations(sites, rest):
        yield {site: each + (site in larger) for site in sites if each or site in larger}


def assess(placement: Placement, conditions: Conditions, leader_site: str = "") -> Assessment:
    voters = placement.voters
    site, commit = formulas.best_site(placement, conditions, voters, leader_site)
    routes = [
        Route(
            at,
            client,
            formulas.latency(placement, conditions, placement.leader_in(at), client, voters),
        )
        for at in ([leader_site] if leader_site else placement.sites)
        for client in conditions.clients or (at,)
    ]
    losses = {}
    for lost in placement.sites:
        left = formulas.survivors(placement, lost)
        losses[lost] = (
            formulas.best_site(placement, conditions, left, leader_site) if left else None
        )
    leader = placement.leader_in(site)
    return Assessment(
        placement,
        site,
        commit,
        routes,
        losses,
        formulas.heartbeat(placement, conditions),
        formulas.outage(placement, conditions, leader),
        formulas.downtime(placement, conditions, leader),
        list(_warnings(placement, conditions)),
    )


def _warnings(placement: Placement, conditions: Conditions) -> Iterator[str]:
    size, sites = len(placement.voters), placement.sites
    fatal = [site for site in sites if not formulas.survivors(placement, site)]
    if size % 2 == 0:
        yield f"An even size: {size} members survive no more failures than {size - 1}."
    if size > 7:
        yield "More than seven voters cost the leader much, and add little."
    if len(sites) == 2:
        yield f"Two sites are not enough: the loss of {' or '.join(fatal)} stops the cluster."
    elif fatal:
        yield f"The loss of {' or '.join(fatal)} stops the cluster."
    for voter in placement.voters:
        if conditions.sync_seconds + voter.slow_seconds > SLOW_SYNC_SECONDS:
            yield f"The disk of {voter.name} takes more than 10 ms for a sync."
    safe = formulas.heartbeat(placement, attrs.evolve(conditions, election_seconds=None))
    if formulas.heartbeat(placement, conditions) < safe and safe > 0.1:
        timeout = safe * formulas.ELECTION_TICKS
        yield f"The election timeout is short for these round trips and disks: use {timeout:g}s."


def recommend(assessments: Sequence[Assessment]) -> Assessment:
    """Of those with about the least downtime, the quickest; then the smallest."""
    least = min(each.downtime for each in assessments)
    return min(
        (each for each in assessments if each.downtime <= SIMILAR_DOWNTIME * least),
        key=lambda each: (round(each.commit, 4), len(each.placement.voters), each.downtime),
    )
