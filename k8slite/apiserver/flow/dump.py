"""The state of all priority levels as a table for people (`dump_priority_levels`). Pure."""

from __future__ import annotations

from collections.abc import Iterable

from k8slite.apiserver.flow.levels import Level

_COLUMNS: tuple[str, ...] = (
    "PriorityLevelName",
    "ActiveQueues",
    "IsIdle",
    "IsQuiescing",
    "WaitingRequests",
    "ExecutingRequests",
    "DispatchedRequests",
    "RejectedRequests",
    "TimedoutRequests",
    "CancelledRequests",
)


def levels_text(levels: Iterable[Level]) -> str:
    """Format the priority levels as a table with kube-apiserver's columns.

    Some columns are constant: a removed level has no requests, and a request that waits too long
    counts as rejected.
    """
    rows = [_COLUMNS]
    for level in sorted(levels, key=lambda level: level.name):
        idle = not level.at_work and not level.waiting
        counts = level.waiting, level.at_work, level.dispatched, level.refused, 0, 0
        rows.append((level.name, str(level.flows), str(idle).lower(), "false", *map(str, counts)))
    widths = [max(len(row[i]) for row in rows) + 1 for i in range(len(_COLUMNS))]
    return "".join(
        " ".join(f"{cell},".ljust(width) for cell, width in zip(row[:-1], widths, strict=False))
        + f" {row[-1]}\n"
        for row in rows
    )
