"""Describes the site and the disk speed of each member. Pure."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping

import attrs

from raftkv.bench.sites.round_trips import RoundTrips


@attrs.frozen
class Member:
    """A member at a site, with a name like london-2. `slow_seconds` is added to each sync."""

    name: str
    site: str
    voter: bool = True
    slow_seconds: float = 0.0


@attrs.frozen
class Placement:
    """The members of a cluster in their sites, voters first. An id is a position, from 1."""

    members: tuple[Member, ...]
    round_trips: RoundTrips

    @property
    def voters(self) -> tuple[Member, ...]:
        return tuple(member for member in self.members if member.voter)

    @property
    def quorum(self) -> int:
        return len(self.voters) // 2 + 1

    @property
    def sites(self) -> dict[str, int]:
        """The number of voters, by site."""
        return dict(Counter(member.site for member in self.voters))

    def leader_in(self, site: str) -> Member:
        """The voter of a site with the fastest disk."""
        here = (member for member in self.voters if member.site == site)
        return min(here, key=lambda member: member.slow_seconds)

    def id_of(self, member: Member) -> int:
        return self.members.index(member) + 1

    def __str__(self) -> str:
        return ",".join(f"{site}={count}" for site, count in self.sites.items())


def place(
    voters: Mapping[str, int],
    learners: Mapping[str, int],
    slow_disks: Mapping[str, float],
    round_trips: RoundTrips,
) -> Placement:
    """Make a placement from numbers of members by site.

    `slow_disks` are by member or by site. Raises ValueError if a round trip is not known.
    """
    numbers: Counter[str] = Counter()
    members = []
    for counts, votes in ((voters, True), (learners, False)):
        for site in Counter(counts).elements():
            numbers[site] += 1
            name = f"{site}-{numbers[site]}"
            members.append(Member(name, site, votes, slow_disks.get(name, slow_disks.get(site, 0))))
    for site in numbers:
        for other in numbers:
            round_trips.between(site, other)
    return Placement(tuple(members), round_trips)
