"""Draws conclusions from `raftkv bench --failures`, and says which need more rounds. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from itertools import pairwise
from typing import Any, Final, NamedTuple

from raftkv.bench.report.labels import cluster_names
from raftkv.bench.report.rounds import DEGRADED, ESTIMATE, site_state
from raftkv.bench.report.sizes import Cost, count, describe_change, is_informative

Row = dict[str, Any]

TRIM: Final = 0.2
"""From five rounds on, a comparison ignores the best and the worst, as the medians do."""


class Question(NamedTuple):
    """A load that needs more rounds with these sizes of raftkv."""

    state: str
    is_latency: bool
    sizes: list[int]


def advice(rows: Sequence[Row]) -> list[str]:
    """Report wrong writes, what a larger cluster buys, the loss of sites, and how etcd compares."""
    losses = [
        f"{row['store']} with {row['members']} members {field.upper()} {count(row[field], noun)}."
        for row in rows
        for field, noun in (("lost", "acknowledged write"), ("duplicated", "write"))
        if row.get(field)
    ]
    steps = [_step_up(*pair) for pair in _steps(rows)]
    sites = [_about_sites(row) for row in rows if row["store"] == "raftkv" and "sites" in row]
    return [*losses, *steps, *sites, *_comparisons(rows)]


def _about_sites(row: Row) -> str:
    if fatal := [site for site in row["sites"] if site_state(site) not in row]:
        return f"The loss of {' or '.join(fatal)} stops {row['placement']}."
    worst = max(row["sites"], key=lambda site: row[site_state(site)]["p50_ms"])
    return (
        f"{row['placement']} survives the loss of any site. Writes are slowest without {worst}, "
        f"at a p50 of {row[site_state(worst)]['p50_ms']:.1f} ms."
    )


def _comparisons(rows: Sequence[Row]) -> Iterator[str]:
    named = list(zip(cluster_names(rows), rows, strict=True))
    others = {name: row for name, row in named if row["store"] != "raftkv"}
    for name, ours in named:
        theirs = others.get(name)
        if theirs is None or theirs is ours:
            continue
        change = _change(theirs, ours, "healthy", "per_second")
        if change["ratio"] is None:
            continue
        interval = "too few rounds for an interval"
        if is_informative(change):
            interval = "95% interval {:.2f} to {:.2f}".format(*change["interval"])
        same = ours.get("protocol") == "etcd"
        yield (
            f"With {name}, raftkv's healthy throughput is {change['ratio']:.2f} times etcd's "
            f"({interval}), and its p50 is {ours['healthy']['p50_ms']:.1f} ms against "
            f"{theirs['healthy']['p50_ms']:.1f} ms, over "
            f"{'the same protocol' if same else 'different protocols'}."
        )


def _steps(rows: Sequence[Row]) -> Iterator[tuple[Row, Row]]:
    pairs = pairwise(row for row in rows if row["store"] == "raftkv")
    return ((small, large) for small, large in pairs if small["members"] < large["members"])


def _change(small: Row, large: Row, state: str, field: str) -> Row:
    return Cost(field, large[state], small[state], TRIM).estimate()


def _throughput_field(rows: Sequence[Row]) -> str:
    ours = [row for row in rows if row["store"] == "raftkv"]
    return ESTIMATE if all(ESTIMATE in row["healthy"] for row in ours) else "per_second"


def _gains_a_spare(small: Row, large: Row) -> bool:
    """Whether only the larger cluster has a majority without the dead and the slow follower."""
    return bool(small["tolerates"] == 1 < large["tolerates"])


def next_question(rows: Sequence[Row]) -> Question | None:
    """Choose the load to repeat: first for what more members buy, then for what they cost."""
    steps = list(_steps(rows))
    for state, field, pairs in (
        (DEGRADED, "p50_ms", [pair for pair in steps if _gains_a_spare(*pair)]),
        ("healthy", _throughput_field(rows), steps),
    ):
        undecided = [pair for pair in pairs if not _is_settled(_change(*pair, state, field))]
        if sizes := sorted({row["members"] for pair in undecided for row in pair}):
            return Question(state, field == "p50_ms", sizes)
    return None


def _is_settled(change: Row) -> bool:
    return bool(change["decided"]) and is_informative(change)


def _step_up(small: Row, large: Row) -> str:
    buys = f"tolerates {count(large['tolerates'], 'failure')} instead of {small['tolerates']}"
    if large["tolerates"] == small["tolerates"]:
        buys = "tolerates no additional failure"
    unsure = ""
    if small["tolerates"]:
        latency = _change(small, large, DEGRADED, "p50_ms")
        span = f"from {small[DEGRADED]['p50_ms']:.1f} to {large[DEGRADED]['p50_ms']:.1f} ms"
        if latency["decided"] and latency["interval"][1] < 1:
            buys += f", and cuts the p50 latency with one follower down and another slow {span}"
        elif _gains_a_spare(small, large):
            doubt = "" if latency["decided"] else ", but more rounds are needed to be sure"
            unsure = f" With one follower down and another slow, the p50 goes {span}{doubt}."
    return (
        f"Going from {small['members']} to {large['members']} members {buys}; "
        f"{', and '.join(_costs(small, large))}.{unsure}"
    )


def _costs(small: Row, large: Row) -> Iterator[str]:
    before, after = small["healthy"], large["healthy"]
    if 0 < before["leader_bytes"] < after["leader_bytes"]:
        more = after["leader_bytes"] / before["leader_bytes"] - 1
        yield f"the leader writes {more:.0%} more bytes"
    latency = _change(small, large, "healthy", "p50_ms")
    if latency["decided"] and latency["interval"][0] > 1:
        yield f"the healthy p50 rises from {before['p50_ms']:.1f} to {after['p50_ms']:.1f} ms"
    field = _throughput_field([small, large])
    what = (
        "the estimated throughput on separate hosts" if field == ESTIMATE else "healthy throughput"
    )
    if is_informative(change := _change(small, large, "healthy", field)):
        yield f"{what} changes by {describe_change(change)}"
    else:
        yield f"there were too few rounds to compare {what}"
