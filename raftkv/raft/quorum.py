"""Majorities of voters. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from enum import Enum


class Ballot(Enum):
    WON = "won"
    LOST = "lost"
    OPEN = "open"


def majority(size: int) -> int:
    """The size of the smallest majority; any two majorities share a voter."""
    assert size > 0
    return size // 2 + 1


def majority_index(values: Sequence[int]) -> int:
    """The highest value that a majority has reached. `values`: one for each voter.

    In ascending order, a majority is at or above the element at (n-1)//2.
    """
    assert values
    return sorted(values)[(len(values) - 1) // 2]


def count_votes(voters: Sequence[int], votes: Mapping[int, bool]) -> Ballot:
    """Whether an election is won, lost or open. `votes`: answers by id; only voters count."""
    needed = majority(len(voters))
    granted = sum(1 for voter in voters if votes.get(voter) is True)
    refused = sum(1 for voter in voters if votes.get(voter) is False)
    assert granted + refused <= len(voters)
    if granted >= needed:
        return Ballot.WON
    return Ballot.LOST if refused > len(voters) - needed else Ballot.OPEN


def has_quorum(voters: Sequence[int], present: Iterable[int]) -> bool:
    """Whether the voters among `present` (without duplicates) are a majority."""
    count = sum(1 for member in present if member in voters)
    assert count <= len(voters)
    return count >= majority(len(voters))
