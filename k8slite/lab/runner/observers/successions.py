"""Follows the leaders of the control plane, for `wait: {until: {failover: raft}}`. Pure."""

from __future__ import annotations

from typing import Final

from k8slite.lab.checkers.control_plane.leases import COMPONENT_LEASES
from k8slite.lab.journal import FaultStarted, LeaseHeld, Phase, Record, RoleChanged

ROLES: Final = {lease: role for role, lease in COMPONENT_LEASES.items()}


class Successions:
    """A listener of the journal. Records may arrive late, so only their times count."""

    def __init__(self) -> None:
        self._terms: dict[str, dict[object, tuple[float, str]]] = {}
        """For each role and term, when it began and who led."""
        self._faults: list[FaultStarted] = []
        self._steps_began = 0.0

    def saw_record(self, record: Record) -> None:
        if type(record) is RoleChanged and record.role == "leader":
            self._began("raft", record.term, record.t, record.member)
        elif type(record) is LeaseHeld and record.holder and record.lease in ROLES:
            term = (record.holder, record.transitions)
            self._began(ROLES[record.lease], term, record.t, record.component or record.holder)
        elif type(record) is FaultStarted:
            self._faults.append(record)
        elif type(record) is Phase and record.name == "steps":
            self._steps_began = record.t

    def _began(self, role: str, term: object, t: float, leader: str) -> None:
        terms = self._terms.setdefault(role, {})
        terms[term] = min(terms.get(term, (t, leader)), (t, leader))

    def has_failed_over(self, role: str) -> tuple[bool, str]:
        """Return whether a new term has begun, and a description of the state if not.

        It must have begun after the last fault that hit a leader, or else during the steps.
        """
        terms = sorted(self._terms.get(role, {}).values())
        if not terms:
            return False, f"no {role} leader was seen"

        def leader_at(t: float) -> str:
            return max((term for term in terms if term[0] <= t), default=terms[0])[1]

        hits = (fault.t for fault in self._faults if leader_at(fault.t) in fault.aims)
        since = max(hits, default=self._steps_began)
        began, leader = terms[-1]
        return len(terms) > 1 and began > since, f"nobody has taken over from {leader}"
