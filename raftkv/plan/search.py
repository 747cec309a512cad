"""Finds the best way to spread a number of members over some of the offered sites. Pure.

Thirty sites allow millions of spreads. But if no site has a quorum, a write takes at least the
round trip from the leader to one other site. So pairs of sites are tried from the nearest on, and
the search ends at the first pair that is slower than the best spread so far.
"""

from __future__ import annotations

import itertools
import math
from collections.abc import Iterator, Mapping
from statistics import fmean
from typing import Final

import attrs

from raftkv.bench.sites import formulas
from raftkv.bench.sites.formulas import Conditions
from raftkv.bench.sites.placement import Placement, place
from raftkv.plan.assessment import PRECISION, Assessment, assess, rank, spreads

EFFORT: Final = 40_000
"""Bounds the search: after EFFORT / size² spreads, a pair of sites is completed only with the sites
nearest to it. That finds the quickest writes too, but among equally quick spreads perhaps not the
one with the least downtime."""
SPREADS_OF_PAIR: Final = 200
"""The most spreads that are tried for one pair of sites and one number of sites."""


@attrs.frozen
class Offer:
    """The sites to choose from. `everywhere` has voters in each of them, and the learners."""

    everywhere: Placement
    conditions: Conditions
    leader: str = ""
    slow_disks: Mapping[str, float] = attrs.field(factory=dict)

    def placed(self, voters: Mapping[str, int]) -> Placement:
        learners = [member.site for member in self.everywhere.members if not member.voter]
        counts = {site: learners.count(site) for site in learners}
        return place(voters, counts, self.slow_disks, self.everywhere.round_trips)


def best_spreads(size: int, offer: Offer) -> list[Assessment]:
    """The best even spread; and before it, if that is another, the best over all the sites.

    If there are enough sites to survive the loss of any one, only spreads that do so count.
    """
    sites = list(offer.everywhere.sites)
    may_fail = (size - 1) // 2
    fewest = math.ceil(size / may_fail) if may_fail else math.inf
    best = _Best(offer)
    widest = _Best(offer)
    if len(sites) < fewest:
        for count in range(1, min(size, len(sites)) + 1):
            for chosen in itertools.combinations(sites, count):
                best.consider(spreads(size, chosen))
    else:
        _search(size, int(fewest), best)
    if len(sites) <= size:
        widest.consider(spreads(size, sites))
    return [each for each in (widest.found, best.found) if each]


class _Best:
    """The best of the spreads that it has been shown."""

    def __init__(self, offer: Offer) -> None:
        self.offer = offer
        self.found: Assessment | None = None
        self.tried: set[frozenset[tuple[str, int]]] = set()
        self._order = {site: n for n, site in enumerate(offer.everywhere.sites)}

    @property
    def commit(self) -> float:
        """The time of a write that a spread must match to be better; infinite if any may be."""
        is_sound = self.found and not self.found.leaderless and not self.found.fatal_sites
        return round(self.found.commit, PRECISION) if self.found and is_sound else math.inf

    def consider(self, candidates: Iterator[dict[str, int]]) -> None:
        conditions, leader = self.offer.conditions, self.offer.leader
        for voters in candidates:
            key = frozenset(voters.items())
            if key in self.tried or (leader and leader not in voters):
                continue
            self.tried.add(key)
            in_order = sorted(voters, key=self._order.__getitem__)
            placement = self.offer.placed({site: voters[site] for site in in_order})
            if not _suits_witnesses(placement, conditions):
                continue
            commit = formulas.best_site(placement, conditions, placement.voters, leader)[1]
            if round(commit, PRECISION) <= self.commit:
                each = assess(placement, conditions, leader)
                self.found = min(self.found or each, each, key=rank)


def _suits_witnesses(placement: Placement, conditions: Conditions) -> bool:
    """Whether the witnesses are a minority, and no site has fewer voters than one of theirs."""
    sites, witnesses = placement.sites, conditions.witnesses
    most = max((sites.get(site, 0) for site in witnesses), default=0)
    is_even = all(count >= most for site, count in sites.items() if site not in witnesses)
    return is_even and formulas.can_be_led(placement, conditions)


def _search(size: int, fewest: int, best: _Best) -> None:
    everywhere, conditions = best.offer.everywhere, best.offer.conditions
    sites = list(everywhere.sites)
    between = everywhere.round_trips.between
    slow = {site: everywhere.leader_in(site).slow_seconds for site in sites}
    trip = {a: {b: between(a, b) + slow[b] for b in sites} for a in sites}
    fixed = conditions.sync_seconds + conditions.work_seconds
    pairs = sorted(
        (fmean(between(c, a) for c in conditions.clients or (a,)) + trip[a][b] + fixed, a, b)
        for a, b in itertools.permutations(sites, 2)
        if best.offer.leader in ("", a) and a not in conditions.witnesses
    )
    for quickest, a, b in pairs:
        is_thorough = len(best.tried) < EFFORT / size**2
        least = round(quickest, PRECISION)
        if least > best.commit or (least == best.commit and not is_thorough):
            break
        if best.found and not formulas.is_in_time(conditions, trip[a][b] + fixed):
            continue
        others = [site for site in sites if site not in (a, b)]
        near_leader = sorted(others, key=trip[a].__getitem__)
        near_both = sorted(others, key=lambda site: max(trip[a][site], trip[b][site]))
        for nearest in (near_leader, near_both):
            best.consider(itertools.islice(_completed(size, [a, b], nearest, fewest), 1))
        for count in range(fewest, min(size, len(sites)) + 1) if is_thorough else ():
            limit = min(SPREADS_OF_PAIR, EFFORT // size**3)
            best.consider(itertools.islice(_completed(size, [a, b], near_both, count), limit))


def _completed(
    size: int, pair: list[str], others: list[str], count: int
) -> Iterator[dict[str, int]]:
    """The spreads over `count` sites that include the pair. Earlier sites are preferred."""
    for more in itertools.combinations(others, count - len(pair)):
        yield from spreads(size, [*pair, *more])
