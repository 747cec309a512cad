"""A member that catches up pauses regularly, and still reaches the others."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from raftkv.server.catch_up import REST_SECONDS, CatchUp

PIECE, PIECE_SECONDS = 100, 0.01
"""Entries that it takes at a time, and how long that is work."""


def catch_up(missing: int, written_at_once: float = 0) -> tuple[float, float]:
    """Simulate catching up by `missing` entries; returns the seconds of work and of rest.

    `written_at_once`: entries that the leader adds while the member processes one piece.
    """
    told: list[bool] = []
    node = SimpleNamespace(last_index=0, known_commit=missing)
    member = CatchUp(node, told.append)
    member.check()
    worked = rested = 0.0
    while node.known_commit - node.last_index > PIECE:
        assert worked < 1000, "it never gets there"
        node.last_index += PIECE
        worked += PIECE_SECONDS
        rested += member.rest(PIECE_SECONDS)
        node.known_commit = missing + int(written_at_once * (worked + rested) / PIECE_SECONDS)
        member.check()
    node.last_index = node.known_commit
    member.check()
    assert told == [True, False]
    return worked, rested


def test_it_rests_longer_than_it_works() -> None:
    worked, rested = catch_up(10_000)
    assert rested == pytest.approx(2 * worked)


def test_who_was_not_away_hurries() -> None:
    member = CatchUp(SimpleNamespace(last_index=0, known_commit=99), lambda _: None)
    member.check()
    assert member.behind
    assert member.rest(PIECE_SECONDS) == 0.0


@pytest.mark.parametrize("share", [0.1, 0.5, 0.7, 0.95])
def test_it_reaches_a_leader_that_writes_on(share: float) -> None:
    worked, rested = catch_up(10_000, share * PIECE)
    assert 0 < rested <= REST_SECONDS
    assert worked > 1


def test_a_slow_disk_does_not_make_it_rest_for_long() -> None:
    member = CatchUp(SimpleNamespace(last_index=0, known_commit=500), lambda _: None)
    assert member.rest(3.0) == 0.0
    member.check()
    assert member.rest(3.0) == 0.05
