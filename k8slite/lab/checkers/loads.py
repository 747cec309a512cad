"""Selects the loads of a journal, and their requests within a window. Pure."""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import pairwise
from typing import Final, NamedTuple

from k8slite.lab.checkers.windows import Interval
from k8slite.lab.journal import Journal, LoadEnded, LoadStarted, Op, Unsent
from k8slite.lab.journal.verdict import Subject, seconds

SAMPLES_MIN: Final = 10
HELD_BACK_REMEDY: Final = "raise the `concurrency` of the load, or lower its rate"


def loads_named(journal: Journal, word: str) -> list[str]:
    """The loads with this name, or else of this kind; all for the empty word."""
    kinds = dict.fromkeys(journal.ops, "")
    kinds.update((each.load, each.kind) for each in journal.of(LoadStarted))
    return [word] if word in kinds else [n for n, kind in kinds.items() if word in ("", kind)]


def outcomes_of(journal: Journal, loads: Iterable[str]) -> list[str]:
    """List the outcome of each request that these loads scheduled, as checks and timelines count.

    A request is not a call: it may fail before it is sent, and a database has further clients.
    """
    return [op.outcome for load in loads for op in journal.ops.get(load, ())]


def load_subject(journal: Journal, load: str) -> Subject:
    """Whether a load tests the control plane or the application."""
    ours = any(e.load == load and e.kind in ("api", "store") for e in journal.of(LoadStarted))
    return Subject.CONTROL_PLANE if ours else Subject.APPLICATION


def _as_planned(journal: Journal) -> dict[str, list[Op]]:
    """The requests of the loads that the runner held back, with the unsent ones as failures."""
    found: dict[str, list[Op]] = {op.load: [] for op in journal.of(Op) if op.held}
    for t, end, load, error, _ in journal.of(Unsent):
        found.setdefault(load, []).append(Op(t, end, end, load, "request", "fail", error=error))
    for load, ops in found.items():
        ops += (op._replace(t=op.t - op.held) for op in journal.ops.get(load, ()))
        ops.sort(key=lambda op: op.t)
    return found


class Scope(NamedTuple):
    """The requests that a limit applies to: one load's requests within a window's intervals."""

    journal: Journal
    load: str
    parts: Sequence[Interval]
    planned: bool = False
    """Whether the delays and omissions of the runner count, as if the system had caused them."""

    @property
    def ops(self) -> Sequence[Op]:
        """All of the load's operations, including those outside the window."""
        own = self.journal.ops.get(self.load, ())
        return self.journal.derived(_as_planned).get(self.load, own) if self.planned else own

    @property
    def was_held_back(self) -> bool:
        """Whether the runner's own limits delayed or dropped a request of the load."""
        return self.load in self.journal.derived(_as_planned)

    def held_back(self) -> list[Interval]:
        """The intervals during which the runner held back a request, one per request."""
        unsent = (each for each in self.journal.of(Unsent) if each.load == self.load)
        delayed = (Interval(op.t - op.held, op.t) for op in self.ops if op.held)
        return [*delayed, *(Interval(each.t, each.end) for each in unsent)]

    def gaps(self, counts: Callable[[Op], bool]) -> Iterator[Interval]:
        """The times between successes, cut to the window and to the time in which the load ran."""
        ops = self.ops
        ends = sorted(op.end for op in ops if counts(op))
        stopped = [each.t for each in self.journal.of(LoadEnded) if each.load == self.load]
        last = stopped[0] if stopped else ops[-1].t
        for part in self.parts:
            start = max(part.start, ops[0].t)
            stop = min(part.stop, last)
            if start < stop:
                inside = ends[bisect_right(ends, start) : bisect_left(ends, stop)]
                yield from map(Interval._make, pairwise([start, *inside, stop]))


def too_few(ops: Sequence[Op], where: str) -> str:
    if len(ops) >= SAMPLES_MIN:
        return ""
    return f"too little load: {len(ops)} requests of {where}, and {SAMPLES_MIN} are needed"


def op_text(op: Op) -> str:
    outcome = f"{op.outcome}: {op.error}" if op.error else op.outcome
    outcome += f" (at {op.pod.partition('/')[2]})" if op.pod else ""
    return f"due at {op.t:.3f}s, ended after {seconds(op.end - op.t)}: {outcome}"


def errors_text(ops: Sequence[Op]) -> str:
    """A summary of the failures, such as "15 of 304 failed (timeout)"; "" without any."""
    failed = [op for op in ops if op.outcome != "ok"]
    return f"{len(failed):,} of {len(ops):,} failed ({common_errors(failed)})" if failed else ""


def error_count_text(ops: Sequence[Op]) -> str:
    """Count the failures for a check that tolerates them, as in "15 errors (timeout)"."""
    failed = [op for op in ops if op.outcome != "ok"]
    count = "1 error" if len(failed) == 1 else f"{len(failed):,} errors"
    return f"{count} ({common_errors(failed)})"


def common_errors(failed: Sequence[Op]) -> str:
    """List the most frequent errors. Those that look alike once they are shortened count as one."""
    errors = Counter(_shortened(op.error or op.outcome) for op in failed)
    if len(errors) == 1:
        return next(iter(errors))
    common = [f"{count:,} {error}" for error, count in errors.most_common(3)]
    return "; ".join(common) + ("; ..." if len(errors) > len(common) else "")


def _shortened(error: str) -> str:
    """Cut out the middle of a long error, because its reason usually comes last."""
    return error if len(error) <= 80 else f"{error[:30]}...{error[-47:]}"


def succeeded(op: Op) -> bool:
    """Whether it is an acknowledged write, or a successful request of which no more is known."""
    return op.acknowledged or (op.kind == "request" and op.outcome == "ok")
