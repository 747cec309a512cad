"""Decides from their markers where tests run, in which order, and which may run side by side."""

from collections import defaultdict
from typing import NamedTuple

import pytest

from tests.suites import has_marker

HOST = "host"
ISOLATED = "isolated"
BACKGROUND = "background"


class Batch(NamedTuple):
    """Tests that one worker runs in order."""

    lane: str
    changes_machine: bool
    items: list


def _changes_machine(item):
    return has_marker(item, "machine", "root") and not has_marker(item, "vm")


def _lane_of(item, *, isolates):
    # The short suite must also finish on a machine that is never idle.
    if has_marker(item, "simulated") and has_marker(item, "long", "campaign"):
        return BACKGROUND
    return ISOLATED if isolates and not has_marker(item, "host_network", "vm") else HOST


def _scope_of(item):
    """Return the node whose tests stay together.

    That is usually the file, because its last test may check what the others have reached.
    """
    return item if has_marker(item, "lengthy") else item.getparent(pytest.Module)


def _rank(batch):
    """Start with what probably takes longest, so that no worker is left alone at the end."""
    return [
        not any(has_marker(item, *names) for item in batch.items)
        for names in (["vm"], ["lengthy"], ["machine", "root"], ["slow", "tool", "simulated"])
    ]


def batches_of(items, *, isolates):
    """Divide the tests into batches, in the order in which they should start."""
    groups = defaultdict(list)
    for item in items:
        lane = _lane_of(item, isolates=isolates)
        groups[lane, _changes_machine(item), _scope_of(item)].append(item)
    batches = [Batch(lane, changes, tests) for (lane, changes, _), tests in groups.items()]
    return sorted(batches, key=_rank)


def may_start(batch, running, *, jobs):
    """Whether a batch may run beside the running ones. At most `jobs` have real deadlines."""
    if batch.lane == BACKGROUND:
        return True
    rivals = [other for other in running if other.lane != BACKGROUND]
    if len(rivals) >= jobs:
        return False
    if not batch.changes_machine:
        return True
    lanes = [other.lane for other in rivals if other.changes_machine]
    if batch.lane == HOST and HOST in lanes:
        return False
    # A cluster has many processes, and its verdicts turn inconclusive if they wait for a CPU.
    return len(lanes) < max(1, jobs - 1)


def assign_groups(items):
    """Prepare for `pytest -n`, whose workers all share the host."""
    for item in items:
        group = "machine" if _changes_machine(item) else item.nodeid.partition("::")[0]
        item.add_marker(pytest.mark.xdist_group(group))
