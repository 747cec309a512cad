"""Draws conclusions from `raftkv bench --failures`, and says which need more rounds. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from itertools import pairwise
from typing import Any, NamedTuple

from raftkv.base.words import pluralize
from raftkv.bench.report.labels import cluster_names
from raftkv.bench.report.recommendation import choose, describe, fatal_sites
from raftkv.bench.report.rounds import DEGRADED, ESTIMATE, site_state
from raftkv.bench.report.sizes import Cost, describe_change, is_informative

Row = dict[str, Any]


class Question(NamedTuple):
    """A load that needs more rounds with these sizes of a store."""

    state: str
    is_latency: bool
    sizes: list[int]
    store: str = "raftkv"


def advice(rows: Sequence[Row]) -> list[str]:
    """Report wrong writes, then each store's recommendation, sizes and sites, then the ratios."""
    losses = [
        f"{row['store']} with {row['members']} members {field.upper()} "
        f"{pluralize(row[field], noun)}."
        for row in rows
        for field, noun in (("lost", "acknowledged write"), ("duplicated", "write"))
        if row.get(field)
    ]
    stores = _by_store(rows).values()
    recommendations = [describe(choice, own) for own in stores if (choice := choose(own))]
    steps = [_step_up(*pair) for own in stores for pair in _steps(own)]
    sites = [_about_sites(row) for own in stores for row in own if "sites" in row]
    return [*losses, *recommendations, *steps, *sites, *_comparisons(rows)]


def _by_store(rows: Sequence[Row]) -> dict[str, list[Row]]:
    stores: dict[str, list[Row]] = {}
    for row in rows:
        stores.setdefault(row["store"], []).append(row)
    return stores


def _about_sites(row: Row) -> str:
    cluster = f"{row['store']} as {row['placement']}"
    if fatal := fatal_sites(row):
        return f"The loss of {' or '.join(fatal)} stops {cluster}."
    worst = max(row["sites"], key=lambda site: row[site_state(site)]["p50_ms"])
    fragile = [site for site, voters in row["sites"].items() if voters >= row["tolerates"]]
    further = "and of one more member"
    if len(fragile) == len(row["sites"]):
        further = "but then one more failure stops it"
    elif fragile:
        further = f"but without {' or '.join(fragile)}, one more failure stops it"
    return (
        f"{cluster} survives the loss of any site, {further}. Writes are slowest without {worst}, "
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
    """Pair the clusters of one store with the next larger ones."""
    return (
        (small, large) for small, large in pairwise(rows) if small["members"] < large["members"]
    )


def _change(small: Row, large: Row, state: str, field: str) -> Row:
    return Cost(field, large[state], small[state]).estimate()


def _throughput_field(rows: Sequence[Row]) -> str:
    return ESTIMATE if all(ESTIMATE in row["healthy"] for row in rows) else "per_second"


def _gains_a_spare(small: Row, large: Row) -> bool:
    """Whether only the larger cluster has a majority without the dead and the slow follower."""
    return bool(small["tolerates"] == 1 < large["tolerates"])


def next_question(rows: Sequence[Row]) -> Question | None:
    """Choose the load to repeat: first for what more members buy, then for what they cost."""
    for is_latency in (True, False):
        for store, own in _by_store(rows).items():
            state, field = (
                (DEGRADED, "p50_ms") if is_latency else ("healthy", _throughput_field(own))
            )
            pairs = [pair for pair in _steps(own) if not is_latency or _gains_a_spare(*pair)]
            undecided = [pair for pair in pairs if not _is_settled(_change(*pair, state, field))]
            if sizes := sorted({row["members"] for pair in undecided for row in pair}):
                return Question(state, is_latency, sizes, store)
    return None


def _is_settled(change: Row) -> bool:
    return bool(change["decided"]) and is_informative(change)


def _step_up(small: Row, large: Row) -> str:
    buys = f"tolerates {pluralize(large['tolerates'], 'failure')} instead of {small['tolerates']}"
    if large["tolerates"] == small["tolerates"]:
        buys = "tolerates no additional failure"
    notes = ""
    if small["tolerates"]:
        one_down = _change(small, large, "one_down", "p50_ms")
        before, after = small["one_down"]["p50_ms"], large["one_down"]["p50_ms"]
        if "sites" in large or one_down["real"]:
            notes = f" With one follower down, the p50 goes from {before:.1f} to {after:.1f} ms."
        latency = _change(small, large, DEGRADED, "p50_ms")
        span = f"from {small[DEGRADED]['p50_ms']:.1f} to {large[DEGRADED]['p50_ms']:.1f} ms"
        if latency["real"] and latency["ratio"] < 1:
            buys += f", and cuts the p50 latency with one follower down and another slow {span}"
        elif _gains_a_spare(small, large):
            doubt = "" if latency["decided"] else ", but more rounds are needed to be sure"
            notes += f" With one follower down and another slow, the p50 goes {span}{doubt}."
    return (
        f"Going from {small['members']} to {large['members']} members of {small['store']} {buys}; "
        f"{', and '.join(_costs(small, large))}.{notes}"
    )


def _costs(small: Row, large: Row) -> Iterator[str]:
    before, after = small["healthy"], large["healthy"]
    if 0 < before["leader_bytes"] < after["leader_bytes"]:
        more = after["leader_bytes"] / before["leader_bytes"] - 1
        yield f"the leader writes {more:.0%} more bytes"
    latency = _change(small, large, "healthy", "p50_ms")
    if latency["real"] and latency["ratio"] > 1:
        yield f"the healthy p50 rises from {before['p50_ms']:.1f} to {after['p50_ms']:.1f} ms"
    field = _throughput_field([small, large])
    what = (
        "the estimated throughput on separate hosts" if field == ESTIMATE else "healthy throughput"
    )
    if is_informative(change := _change(small, large, "healthy", field)):
        yield f"{what} changes by {describe_change(change)}"
    else:
        yield f"there were too few rounds to compare {what}"
