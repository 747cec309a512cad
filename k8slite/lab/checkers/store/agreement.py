"""Raft's safety properties, checked from outside: one leader per term, one log, growing terms.

It receives the observed state of members, and raises Disagreement at the first contradiction.
"""

from __future__ import annotations

Member = int | str
"""The id or the name of a member."""


class Disagreement(AssertionError):
    """Two members contradict each other, or one contradicts itself."""


class Agreement:
    """Everything observed so far that must remain true."""

    def __init__(self) -> None:
        self.leaders: dict[int, Member] = {}
        """Who led which term."""
        self._entries: dict[int, tuple[int, int, Member]] = {}
        self._terms: dict[Member, int] = {}
        self._commits: dict[tuple[Member, int], int] = {}
        self._states: dict[int, tuple[int, Member]] = {}
        self._lost: dict[Member, None] = {}

    def lost(self, member: Member) -> None:
        """Ignore a member from now on, because its disk was replaced."""
        self._lost[member] = None

    def saw_leader(self, member: Member, term: int) -> None:
        """Record a leader, and check election safety: at most one leader per term."""
        if member in self._lost:
            return
        other = self.leaders.setdefault(term, member)
        if other != member:
            raise Disagreement(f"term {term} has two leaders: {other} and {member}")

    def saw_member(self, member: Member, life: int, term: int, commit: int) -> None:
        """A member's term never decreases; nor does its commit index, except by a restart."""
        if member in self._lost:
            return
        before = self._terms.get(member, 0)
        if term < before:
            raise Disagreement(f"member {member} went back from term {before} to {term}")
        self._terms[member] = term
        index = self._commits.get((member, life), 0)
        if commit < index:
            raise Disagreement(f"member {member} went back from commit {index} to {commit}")
        self._commits[member, life] = commit

    def saw_committed(self, member: Member, index: int, term: int, digest: int) -> None:
        """Record a committed entry, and check that all members agree on it."""
        if member in self._lost:
            return
        other = self._entries.setdefault(index, (term, digest, member))
        if other[:2] != (term, digest):
            raise Disagreement(
                f"index {index} is {other[:2]} at member {other[2]} "
                f"and {(term, digest)} at member {member}"
            )

    def saw_state(self, member: Member, applied: int, digest: int) -> None:
        """Members that applied the same entries hold the same state."""
        other = self._states.setdefault(applied, (digest, member))
        if other[0] != digest:
            raise Disagreement(f"the state at {applied} differs between {other[1]} and {member}")

    @property
    def committed(self) -> int:
        """The number of indexes compared."""
        return len(self._entries)
