"""Applies the formulas of `raftkv plan` to the states that the benchmark measures. Pure."""

from __future__ import annotations

from collections.abc import Collection

import attrs

from raftkv.bench.sites import formulas
from raftkv.bench.sites.placement import Member, Placement

OUTAGE_ROUND_TRIPS = 4
"""The round trips to a majority in `formulas.outage`."""


@attrs.frozen
class Prediction:
    """Predicts times in milliseconds. `extra_ms` is added to each round trip between members."""

    placement: Placement
    leader: Member
    client_site: str
    election_seconds: float
    extra_ms: float = 0.0

    @property
    def _conditions(self) -> formulas.Conditions:
        clients = (self.client_site,)
        return formulas.Conditions(clients=clients, election_seconds=self.election_seconds)

    def leader_without(self, down: Collection[Member]) -> Member:
        """Return the leader if it is up, and otherwise the best member to replace it."""
        if self.leader not in down:
            return self.leader
        site, _ = formulas.best_site(self.placement, self._conditions, self._up(down))
        return self.placement.leader_in(site)

    def write_ms(self, down: Collection[Member] = ()) -> float:
        """Predict the latency of a lone write. A quorum must be left."""
        leader = self.leader_without(down)
        found = formulas.latency(
            self.placement, self._conditions, leader, self.client_site, self._up(down)
        )
        return round(1000 * found.commit + self.extra_ms * (self.placement.quorum > 1), 1)

    def outage_ms(self, lost_site: str = "") -> float | None:
        """Predict the outage when the leader freezes, alone or with its whole site."""
        seconds = formulas.outage(self.placement, self._conditions, self.leader, lost_site)
        return seconds and round(1000 * seconds + OUTAGE_ROUND_TRIPS * self.extra_ms)

    def _up(self, down: Collection[Member]) -> list[Member]:
        return [voter for voter in self.placement.voters if voter not in down]
