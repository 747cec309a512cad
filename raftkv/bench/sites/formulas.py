"""Computes the latency, failover time and downtime of a placement. Pure. Times are in seconds."""

from __future__ import annotations

import math
from collections.abc import Collection, Sequence
from statistics import fmean
from typing import Final

import attrs

from raftkv.bench.sites.placement import Member, Placement

YEAR: Final = 365.25 * 86_400
ELECTION_TICKS: Final = 10
"""An election timeout is ten heartbeats, and so at least ten round trips."""
ANSWERS_IN_TIMEOUT: Final = 2
"""An election takes two answers of a majority, for pre-votes and votes. If they do not fit into the
timeout, the next election may begin before it has ended.
"""


@attrs.frozen(kw_only=True)
class Conditions:
    """The assumptions that apply to every placement.

    `clients`: their sites; none means beside the leader. `sync_seconds`: of a disk that is not
    slow. `work_seconds`: the processing of one request, by all members. `failovers`: how often in a
    year the leader fails. `witnesses`: the sites whose members vote, but do not lead.
    """

    clients: Sequence[str] = ()
    sync_seconds: float = 0.001
    work_seconds: float = 0.0006
    member_availability: float = 0.999
    site_availability: float = 0.9999
    failovers: float = 12.0
    election_seconds: float | None = None
    witnesses: Sequence[str] = ()


@attrs.frozen
class Latency:
    """The latency of a write and of a linearizable read, as a client sees it."""

    commit: float
    read: float


def latency(
    placement: Placement,
    conditions: Conditions,
    leader: Member,
    client: str,
    voters: Collection[Member],
) -> Latency:
    """A client's latency, when the leader waits for the quickest majority of these voters.

    A write needs their disks too. The leader syncs while the entry travels, but the next write
    waits for that sync.
    """
    between, last = placement.round_trips.between, placement.quorum - 1
    trips = {
        voter: 0.0 if voter == leader else between(leader.site, voter.site) for voter in voters
    }
    stored = sorted(trip + voter.slow_seconds for voter, trip in trips.items())
    there_and_back = between(client, leader.site)
    commit = max(there_and_back + stored[last], leader.slow_seconds) + conditions.sync_seconds
    read = there_and_back + sorted(trips.values())[last]
    return Latency(commit + conditions.work_seconds, read + conditions.work_seconds)


def best_site(
    placement: Placement, conditions: Conditions, voters: Collection[Member], only: str = ""
) -> tuple[str, float]:
    """Find the leader site with the fastest writes. Returns it with the mean write latency."""

    def commit(site: str) -> float:
        here = (voter for voter in voters if voter.site == site)
        leader = min(here, key=lambda voter: voter.slow_seconds)
        return fmean(
            latency(placement, conditions, leader, client, voters).commit
            for client in conditions.clients or (site,)
        )

    sites = dict.fromkeys(voter.site for voter in voters if voter.site not in conditions.witnesses)
    best = only if only in sites else min(sites, key=commit)
    return best, commit(best)


@attrs.frozen
class MemberDown:
    """The write latency while one member is down, and the leader's site during that time."""

    member: str
    leader: str
    commit: float


def worst_member_down(placement: Placement, conditions: Conditions, site: str) -> MemberDown | None:
    """Find the voter whose failure slows writes most. Returns None if no voter may fail.

    The leader stays in `site` as long as a voter is left there.
    """
    voters = placement.voters
    if len(voters) == placement.quorum:
        return None

    def without(down: Member) -> MemberDown:
        left = [voter for voter in voters if voter != down]
        return MemberDown(down.name, *best_site(placement, conditions, left, site))

    return max(map(without, voters), key=lambda each: each.commit)


def can_be_led(placement: Placement, conditions: Conditions) -> bool:
    """Whether every quorum has a voter that may lead."""
    return sum(voter.site in conditions.witnesses for voter in placement.voters) < placement.quorum


def survivors(placement: Placement, lost_site: str) -> list[Member]:
    """The voters outside of a site; none if they are no quorum."""
    left = [voter for voter in placement.voters if voter.site != lost_site]
    return left if len(left) >= placement.quorum else []


def heartbeat(placement: Placement, conditions: Conditions) -> float:
    """The interval that covers the longest round trip and the slowest sync; at least 0.1."""
    if conditions.election_seconds is not None:
        return conditions.election_seconds / ELECTION_TICKS
    sites = placement.sites
    longest = max(placement.round_trips.between(a, b) for a in sites for b in sites)
    slowest = conditions.sync_seconds + max(voter.slow_seconds for voter in placement.voters)
    return max(0.1, math.ceil(round((longest + slowest) * 100, 6)) / 100)


def is_in_time(conditions: Conditions, seconds: float) -> bool:
    """Whether a leader can be elected and kept if a majority takes `seconds` to answer it."""
    timeout = conditions.election_seconds
    return timeout is None or ANSWERS_IN_TIMEOUT * seconds <= timeout


def keeps_leader(
    placement: Placement, conditions: Conditions, site: str, voters: Collection[Member]
) -> bool:
    """Whether these voters can keep a leader in this site."""
    leader = placement.leader_in(site)
    return is_in_time(conditions, latency(placement, conditions, leader, site, voters).commit)


def outage(
    placement: Placement, conditions: Conditions, leader: Member, lost_site: str = ""
) -> float | None:
    """Estimate the time from a leader freeze to the next commit; None without a quorum.

    The first follower campaigns about one election timeout after the freeze. It then needs a round
    trip for pre-votes, and a round trip with a sync for votes, its first entry and the write.
    """
    others = [voter for voter in placement.voters if voter != leader and voter.site != lost_site]
    if len(others) < placement.quorum:
        return None
    detection = ELECTION_TICKS * heartbeat(placement, conditions)
    rounds = (latency(placement, conditions, each, each.site, others) for each in others)
    return detection + fmean(each.read + 3 * each.commit for each in rounds)


def downtime(placement: Placement, conditions: Conditions, leader: Member) -> float:
    """The expected time in a year without a quorum, or in a failover.

    Sites fail independently of each other, and so do the members of a site that is up.
    """
    chances = [1.0]  # of each number of voters that are up
    member, site = conditions.member_availability, conditions.site_availability
    for count in placement.sites.values():
        here = [
            site * math.comb(count, up) * member**up * (1 - member) ** (count - up)
            for up in range(count + 1)
        ]
        here[0] += 1 - site
        together = [0.0] * (len(chances) + count)
        for before, chance in enumerate(chances):
            for up, other in enumerate(here):
                together[before + up] += chance * other
        chances = together
    failovers = conditions.failovers * (outage(placement, conditions, leader) or 0.0)
    return YEAR * sum(chances[: placement.quorum]) + failovers
