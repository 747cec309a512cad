"""The rules that a fault gives a pod's tracer, and the calls that matched them (pure).

The tracer imports this, so it needs only the standard library.
"""

from __future__ import annotations

import random
import re
from collections import Counter, deque
from collections.abc import Sequence
from typing import Any, Final, NamedTuple

from k8slite.lab.base.path_patterns import matches, patterns_of

POINTS_MAX: Final = 2000
UNMASKED_MAX: Final = 300
"""How many points keep their exact paths, since only several names show which are random."""
RECENT_MAX: Final = 12
SHORT_WRITE: Final = -1
"""In place of an errno: only a part of the bytes is written."""


class Rule(NamedTuple):
    """Specifies which syscalls a fault matches, and the action to take on them."""

    calls: Sequence[str] = ()
    """The kinds of the calls. Without any, the rule only observes."""
    is_after: bool = False
    path: str = ""
    """A pattern. Without one, all files on the pod's volumes match."""
    to: str = ""
    following: str = ""
    nth: int = 1
    containers: Sequence[str] = ()
    only_new: bool = False
    """Whether it ignores the processes that ran before it."""
    times: int = 1
    """How many calls it hits; 0 for all."""
    share: float = 1.0
    error: int = 0
    delay: float = 0.0
    """Without an error and a delay, the thread is held for as long as the rule exists."""
    freezes: bool = False
    """Whether all other threads are then held too, at their next system call."""
    stalls: bool = False
    """Whether other threads are then held too, before they change a file."""
    operations: Sequence[str] = ()
    """In place of `calls`: the operations as `file_calls.py` names them, which are finer."""
    expression: str = ""
    """In place of `path`: a regular expression."""
    loses_data: bool = True
    """Whether a failed sync loses its data, if the file is on a disk."""
    seed: str = ""
    """It decides which calls belong to the `share`."""


class Event(NamedTuple):
    """A call of a program on a file."""

    time: float
    kind: str
    """The kind of its point; "" if it changes no data."""
    operation: str
    path: str
    to: str
    following: str
    """The kind of the program's previous call on this file, if that was seen."""
    is_on_volume: bool
    is_temporary: bool
    """Whether it creates the file as mkstemp does."""


class Watch:
    """The state of one rule, which was given to the tracer at the time `since`."""

    def __init__(self, rule: Rule, since: float) -> None:
        self.rule = rule
        self.since = since
        self._rng = random.Random(rule.seed)
        self.hits = 0
        self._matched = 0
        self._first_hit: Event | None = None
        self._points: Counter[tuple[str, ...]] = Counter()
        self._unmasked: Counter[tuple[str, ...]] = Counter()
        self._temporary: Counter[str] = Counter()
        """How often each path was created as mkstemp does it."""
        self._recent: deque[Event] = deque(maxlen=RECENT_MAX)

    def observe(self, event: Event) -> None:
        """Count a call for the list of the program's points."""
        if not self._changes_data(event):
            return
        if event.is_temporary:
            self._temporary[event.path] += 1
        self._unmasked[event.kind, event.path, event.to, event.following] += 1
        if len(self._unmasked) > UNMASKED_MAX:
            self._points = self._all_points()
            self._unmasked.clear()
            self._temporary = Counter(dict(list(self._temporary.items())[-UNMASKED_MAX:]))
        if not self.hits:
            self._recent.append(event)

    @property
    def is_full(self) -> bool:
        return len(self._points) >= POINTS_MAX

    def _all_points(self) -> Counter[tuple[str, ...]]:
        counted = self._points + self._unmasked
        paths = frozenset(path for point in counted for path in point[1:3])
        once = frozenset(path for path, count in self._temporary.items() if count == 1)
        patterns = patterns_of(paths, once)
        points = Counter[tuple[str, ...]]()
        for (kind, path, to, following), count in counted.items():
            point = kind, patterns[path], patterns[to], following
            if point in points or len(points) < POINTS_MAX:
                points[point] += count
        return points

    def wants(self, event: Event) -> bool:
        """Count a matching call, and return whether the fault should hit it."""
        rule = self.rule
        is_named = event.kind in rule.calls or event.operation in rule.operations
        if not (is_named and self._fits_path(event)):
            return False
        # Once calls fail, the program's order of calls is another.
        if rule.following not in ("", event.following) and not self.hits:
            return False
        self._matched += 1
        is_spent = 0 < rule.times <= self.hits
        return self._matched >= rule.nth and not is_spent and self._rng.random() < rule.share

    def stalls(self, event: Event) -> bool:
        """Whether a call must wait, so that the files stay as they were at the point."""
        return self.rule.stalls and self.hits > 0 and self._changes_data(event)

    def hit(self, event: Event) -> None:
        self.hits += 1
        self._first_hit = self._first_hit or event

    def _changes_data(self, event: Event) -> bool:
        is_data = event.is_on_volume or self._fits_path(event)
        return is_data and bool(event.kind)

    def _fits_path(self, event: Event) -> bool:
        rule = self.rule
        if rule.expression:
            return any(re.fullmatch(rule.expression, each) for each in (event.path, event.to))
        if rule.to:
            return matches(rule.to, event.to) and matches(rule.path or "*", event.path)
        if not rule.path:
            return event.is_on_volume
        return any(matches(rule.path, each) for each in (event.path, event.to) if each)

    def report(self) -> dict[str, Any]:
        """Report the observed calls as JSON. `recent` ends with the first call that was hit."""
        recent = [each for each in self._recent if each is not self._first_hit]
        if self._first_hit:
            recent.append(self._first_hit)
        return {
            "hits": self.hits,
            "matched": self._matched,
            "points": [[*point, count] for point, count in self._all_points().items()],
            "recent": [
                [each.time, each.kind or each.operation, each.path, each.to] for each in recent
            ],
        }
