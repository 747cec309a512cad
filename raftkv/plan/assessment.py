"""Assesses placements by formula, and recommends one. Pure."""

from __future__ import annotations

import itertools
from collections.abc import Iterator, Sequence
from typing import Final

import attrs

from raftkv.bench.sites import formulas
from raftkv.bench.sites.formulas import Conditions, Latency, MemberDown
from raftkv.bench.sites.placement import Placement

PRECISION: Final = 4
"""Writes are equally quick if their seconds agree in so many decimals."""
SLOW_SYNC_SECONDS: Final = 0.01


@attrs.define
class Route:
    """The latency for a leader's site and a client's site: by formula, simulated and measured."""

    leader: str
    client: str
    formula: Latency
    simulated: Latency | None = None
    measured: Latency | None = None


@attrs.define
class Assessment:
    """The estimated performance of one placement.

    `leader` is the best or the chosen site for the leader. `losses` maps each site that may fail to
    the best remaining leader site and its write latency, or to None if no quorum is left.
    """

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
    leaderless: str = ""
    """Why it cannot keep a leader, and what to do; "" if it can."""
    member_down: MemberDown | None = None
    """The worst case with one member down; None if that leaves no quorum."""

    @property
    def fatal_sites(self) -> list[str]:
        return [site for site, after in self.losses.items() if after is None]


def spreads(size: int, sites: Sequence[str]) -> Iterator[dict[str, int]]:
    """Yield every way to spread `size` members over the sites as evenly as possible."""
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
        if at not in conditions.witnesses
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
        leaderless=_leaderless(placement, conditions, site, losses),
        member_down=formulas.worst_member_down(placement, conditions, site),
    )


def _leaderless(
    placement: Placement,
    conditions: Conditions,
    site: str,
    losses: dict[str, tuple[str, float] | None],
) -> str:
    if conditions.election_seconds is None:
        return ""
    cases = [(site, list(placement.voters), "")] + [
        (after[0], formulas.survivors(placement, lost), f" after the loss of {lost}")
        for lost, after in losses.items()
        if after
    ]
    for leader, voters, when in cases:
        if not formulas.keeps_leader(placement, conditions, leader, voters):
            return (
                f"With an election timeout of {conditions.election_seconds:g}s, {placement} cannot "
                f"be relied on to keep a leader in {leader}{when}: use --election-timeout "
                f"{_safe_heartbeat(placement, conditions) * formulas.ELECTION_TICKS:g}s."
            )
    return ""


def _safe_heartbeat(placement: Placement, conditions: Conditions) -> float:
    return formulas.heartbeat(placement, attrs.evolve(conditions, election_seconds=None))


def _warnings(placement: Placement, conditions: Conditions) -> Iterator[str]:
    size = len(placement.voters)
    sites = placement.sites
    fatal = [site for site in sites if not formulas.survivors(placement, site)]
    if size % 2 == 0:
        yield f"An even size: {size} members survive no more failures than {size - 1}."
    if size > 7:
        yield "More than seven voters add load on the leader, but little availability."
    if len(sites) == 2:
        yield f"Two sites are not enough: the loss of {' or '.join(fatal)} stops the cluster."
    elif fatal:
        yield f"The loss of {' or '.join(fatal)} stops the cluster."
    for voter in placement.voters:
        if conditions.sync_seconds + voter.slow_seconds > SLOW_SYNC_SECONDS:
            yield f"The disk of {voter.name} takes more than 10 ms per fsync."
    safe = _safe_heartbeat(placement, conditions)
    if formulas.heartbeat(placement, conditions) < safe and safe > 0.1:
        timeout = safe * formulas.ELECTION_TICKS
        yield f"The election timeout is short for these round trips and disks: use {timeout:g}s."


def rank(each: Assessment) -> tuple[float, ...]:
    """A candidate's sort key; lower is better. It depends on no other candidate.

    First come a stable leader and surviving the loss of any site and of a member, then the time of
    a write. Last comes the downtime, which two more members must halve to be worth their cost.
    """
    size = len(each.placement.voters)
    return (
        bool(each.leaderless),
        len(each.fatal_sites),
        size == each.placement.quorum,
        round(each.commit, PRECISION),
        each.downtime * 2 ** (size / 2),
        size,
    )


def recommend(assessments: Sequence[Assessment]) -> Assessment:
    """Pick the best candidate by `rank`. If it is `leaderless`, all are, and none should be run."""
    return min(assessments, key=rank)
