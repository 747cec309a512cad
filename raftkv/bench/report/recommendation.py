"""Chooses among the clusters that `raftkv bench --failures` has measured for one store. Pure.

The questions, in order:
1. Does it survive the loss of any member, and of any site?
2. Among placements of one size: which writes fastest when healthy, and then after a failure?
3. More members are worth their cost only if they keep writes clearly faster after a failure.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from itertools import groupby
from typing import Any, Final, NamedTuple

from raftkv.base.words import pluralize
from raftkv.bench.report.rounds import DEGRADED, site_state, states_of
from raftkv.bench.report.spread import compare

Row = dict[str, Any]

CLEAR_RATIO: Final = 0.8
"""A latency must fall at least this far to decide between two clusters."""
FAILURES: Final = {
    "one_down": "one follower down",
    DEGRADED: "one follower down and another slow",
}
LEADER_FAULTS: Final = {"leader_killed": "leader killed", "leader_frozen": "leader frozen"}


class Choice(NamedTuple):
    """The recommended cluster, and the smaller one that it beats in the given `state`, if any."""

    row: Row
    beaten: Row | None = None
    state: str = ""


def choose(rows: Sequence[Row]) -> Choice | None:
    """Recommend one of a store's clusters. None if there is no choice, or if data was damaged."""
    if len(rows) < 2 or any(row["lost"] or row.get("duplicated") for row in rows):
        return None
    safest = max(map(_safety, rows))
    candidates = sorted((row for row in rows if _safety(row) == safest), key=_size)
    smallest, *larger = (_fastest(list(alike)) for _, alike in groupby(candidates, _size))
    choice = Choice(smallest)
    for row in larger:
        if row["tolerates"] > choice.row["tolerates"] and (state := _gain(row, choice.row)):
            choice = Choice(row, choice.row, state)
    return choice


def _size(row: Row) -> int:
    return int(row["members"])


def fatal_sites(row: Row) -> list[str]:
    return [site for site in row.get("sites", ()) if site_state(site) not in row]


def _safety(row: Row) -> tuple[bool, bool]:
    return row["tolerates"] > 0, not fatal_sites(row)


def _fastest(rows: Sequence[Row]) -> Row:
    """Choose among placements of one size. Those that are about as fast when healthy are tied."""
    best = min(row["healthy"]["p50_ms"] for row in rows)
    tied = [row for row in rows if CLEAR_RATIO * row["healthy"]["p50_ms"] <= best]
    return min(
        tied, key=lambda row: sum(row[state]["p50_ms"] for state in FAILURES if state in row)
    )


def _gain(large: Row, small: Row) -> str:
    """Return the first failure in which the larger cluster is clearly faster, or ""."""
    if _is_faster(small["healthy"], large["healthy"]) and "sites" in large:
        return ""  # Its majority is further away, so every write would pay for a rare gain.
    shared = (state for state in FAILURES if state in small)
    return next((state for state in shared if _is_faster(large[state], small[state])), "")


def _is_faster(one: Row, other: Row) -> bool:
    """Whether the p50 is clearly lower, and the rounds or else the predictions confirm that."""
    if one["p50_ms"] > CLEAR_RATIO * other["p50_ms"]:
        return False
    if "predicted_ms" in one and one["predicted_ms"] <= CLEAR_RATIO * other["predicted_ms"]:
        return True
    return compare(one["p50_ms_by_round"], other["p50_ms_by_round"]).is_real


def worst_outage(row: Row) -> tuple[int, str] | None:
    """Return the longest single outage in milliseconds, and the fault that caused it."""
    faults = states_of([row]) | LEADER_FAULTS
    outages = (
        (gap, fault[0].lower() + fault[1:])
        for state, fault in faults.items()
        for gap in row.get(state, {}).get("gaps_ms", ())
    )
    return max(outages, default=None)


def describe(choice: Choice, rows: Sequence[Row]) -> str:
    """Word a recommendation. `rows` are all clusters of its store."""
    row = choice.row
    where = ""
    if "leader_site" in row:
        where = f" as {row['placement']}, with the leader in {row['leader_site']}"
    sentences = [
        f"Recommended for {row['store']}: {pluralize(row['members'], 'member')}{where}.",
        f"It tolerates {pluralize(row['tolerates'], 'failure')}, and its healthy p50 is "
        f"{row['healthy']['p50_ms']:.1f} ms.",
        *_reasons(choice, rows),
    ]
    if worst := worst_outage(row):
        sentences.append(f"Its worst outage was {worst[0]:,} ms ({worst[1]}).")
    return " ".join(sentences)


def _reasons(choice: Choice, rows: Sequence[Row]) -> Iterator[str]:
    row, beaten, state = choice
    if beaten is not None:
        yield (
            f"With {FAILURES[state]}, the p50 is {row[state]['p50_ms']:.1f} ms, against "
            f"{beaten[state]['p50_ms']:.1f} ms with {pluralize(beaten['members'], 'member')}."
        )
    if fatal := fatal_sites(row):
        yield f"The loss of {' or '.join(fatal)} stops it, and no measured placement is safer."
    elif "sites" in row:
        yield "It survives the loss of any site."
    safe = (other for other in rows if _safety(other) == _safety(row))
    safer = (other for other in safe if other["tolerates"] > row["tolerates"])
    if larger := min(safer, key=_size, default=None):
        yield from _doubts(larger, row)
        yield (
            f"These rounds show no clear gain in latency from {larger['members']} members; choose "
            f"them if you must survive {pluralize(larger['tolerates'], 'failure')} at once."
        )


def _doubts(large: Row, small: Row) -> Iterator[str]:
    """Name the gains of a larger cluster that are big enough, but that the rounds cannot prove."""
    for state, words in FAILURES.items():
        if state not in small or _is_faster(large[state], small[state]):
            continue
        if large[state]["p50_ms"] <= CLEAR_RATIO * small[state]["p50_ms"]:
            yield (
                f"This choice is uncertain: with {words}, the p50 of {large['members']} members "
                f"was {large[state]['p50_ms']:.1f} ms, against {small[state]['p50_ms']:.1f} ms. "
                "Repeat the benchmark with more --rounds."
            )
