"""Reduces a failing scenario to the fewest faults, by delta debugging. Pure.

Waits stay while faults are removed, so the remaining faults keep their times. The result is minimal
in that it passes, or fails in another way, without any one of its faults.
"""

from __future__ import annotations

import itertools
from collections.abc import Callable, Collection, Iterator
from functools import partial

import attrs

from k8slite.grammar.fields import Invalid
from k8slite.lab.scenario import steps as s
from k8slite.lab.scenario.references import check_references
from k8slite.lab.scenario.values import Scenario

Steps = tuple[s.Step, ...]
FirstFailing = Callable[[Iterator[Scenario]], Scenario | None]
"""Runs scenarios, and returns the first one that fails like the original."""


def faults_of(steps: Steps) -> list[s.Inject]:
    """The faults among expanded steps."""
    return [step for _, step in s.walk(steps) if isinstance(step, s.Inject)]


def shrink(scenario: Scenario, seed: int, first_failing: FirstFailing) -> Scenario:
    """Find the smallest variant of a scenario that still fails with `seed`, and pin that seed."""
    best = attrs.evolve(scenario, seed=seed, steps=s.expand(scenario.steps, seed))
    while True:
        found = first_failing(filter(None, map(partial(_valid, best), _smaller(best.steps))))
        if found is None:
            return best
        best = found


def removals(count: int) -> Iterator[range]:
    """Yield ranges of faults to try removing: all, each half, each quarter, and so on."""
    size = count
    while size:
        for start in reversed(range(0, count, size)):  # late faults are the least likely causes
            yield range(start, min(start + size, count))
        size = (size + 1) // 2 if size > 1 else 0


def _smaller(steps: Steps) -> Iterator[Steps]:
    """Yield simpler versions of the steps, simplest first.

    Versions with fewer faults come first, then versions without trailing and leading waits, and
    with adjacent waits merged.
    """
    for removed in removals(len(faults_of(steps))):
        yield _without(steps, removed) or (s.Wait(1.0),)
    joined = _joined(steps)
    is_wait = [isinstance(step, s.Wait) for step in joined]
    first = int(is_wait[:1] == [True])
    last = len(joined) - (is_wait[-1:] == [True])
    tried = [(), steps]
    for each in (joined[first:last], joined[first:], joined[:last], joined):
        if each not in tried:
            tried.append(each)
            yield each


def _without(steps: Steps, removed: Collection[int]) -> Steps:
    """Remove the faults with these indexes, and any steps that only healed them."""
    numbers = itertools.count()
    rest = _filtered(steps, lambda x: not isinstance(x, s.Inject) or next(numbers) not in removed)
    faults = faults_of(rest)
    return _filtered(rest, lambda x: not isinstance(x, s.Heal) or any(map(x.ends, faults)))


def _filtered(steps: Steps, keep: Callable[[s.Step], bool]) -> Steps:
    kept: list[s.Step] = []
    for step in steps:
        if isinstance(step, s.Sequence | s.Parallel):
            inner = _filtered(step.steps, keep)
            kept += [attrs.evolve(step, steps=inner)] if inner else []
        elif keep(step):
            kept.append(step)
    return tuple(kept)


def _joined(steps: Steps) -> Steps:
    joined: list[s.Step] = []
    for step in steps:
        if joined and isinstance(step, s.Wait) and isinstance(last := joined[-1], s.Wait):
            joined[-1] = s.Wait(round(last.seconds + step.seconds, 6))
        else:
            joined.append(step)
    return tuple(joined)


def _valid(scenario: Scenario, steps: Steps) -> Scenario | None:
    """The scenario with these steps. None if a window of `expect` names a fault that is gone."""
    try:
        changed = attrs.evolve(scenario, steps=steps)
        check_references(changed)
    except Invalid:
        return None
    return changed
