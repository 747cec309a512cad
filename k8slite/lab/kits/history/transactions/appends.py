"""Checks that list-append transactions satisfy an isolation level (pure)."""

from __future__ import annotations

import math
from collections.abc import Iterable, Iterator, Sequence
from itertools import pairwise
from typing import Any, Final, Self

import attrs

from k8slite.grammar.fields import choice, option
from k8slite.lab.checkers.histories.history import HistoryChecker, shown, when
from k8slite.lab.journal import Call, HistoryDoubted, Journal, LoadEnded, LoadStarted
from k8slite.lab.journal.verdict import Cause, Check, Mark, Measurement, Result, Violation
from k8slite.lab.kits.history.transactions.cycles import Cycles
from k8slite.lab.kits.history.transactions.dependencies import add_orders, dependencies
from k8slite.lab.kits.history.transactions.explanation import Explained, explain_cycle, explain_flaw
from k8slite.lab.kits.history.transactions.graph import KIND_BITS
from k8slite.lab.kits.history.transactions.levels import (
    DIVERGED,
    KINDS,
    LEVELS,
    LOST,
    SYNONYMS,
    Kind,
    Level,
    Order,
)
from k8slite.lab.kits.history.transactions.lists import Lists

EXAMPLE: Final = '[["append", 3, 17], ["r", 5, null]]'
ATOMS: Final = frozenset({int, str})
TOLD_MAX: Final = 12
ENOUGH: Final = 100
SHARE_MIN: Final = 0.1
"""A count below `ENOUGH` is negligible if it is also at most this share of the whole."""
SMALL: Final = 20
"""The number of commits below which a history is an example, in which one dependency suffices."""


class Analysis:
    """Analyzes calls that are sorted by invocation. See `Lists` for `final_from`."""

    def __init__(self, calls: Sequence[Call], final_from: float = math.inf) -> None:
        self.lists = Lists(calls, final_from)
        graph = dependencies(self.lists)
        targets = {edge >> KIND_BITS for edges in graph.values() for edge in edges}
        self.has_dependencies = bool(targets)
        self.conflicting = sum(bool(graph[node]) for node in targets if node < len(calls))
        """How many transactions have both an incoming and an outgoing dependency."""
        add_orders(graph, calls, self.lists.committed)
        self._cycles = Cycles(self.lists, graph)
        self.kinds = [k for k in KINDS if k in self.lists.flaws or k in self._cycles.found]
        """The kinds of anomalies that were found, the plainest first."""
        unbroken = [level for level in LEVELS.values() if not self._cycles.breaks(level)]
        self.satisfied = [level for level in unbroken if level not in self._cycles.undecided]
        self.undecided = [level for level in unbroken if level in self._cycles.undecided]

    def plainest(self, level: Level) -> Kind | None:
        """The forbidden kind of anomaly whose example has the fewest transactions, or None."""
        cycles = self._cycles.found
        forbidden = filter(level.forbids, self.kinds)
        return min(forbidden, key=lambda k: len(cycles[k]) if k in cycles else 2, default=None)

    def explain(self, kind: Kind) -> Explained:
        """An example of one of `kinds`."""
        if kind in self.lists.flaws:
            return explain_flaw(self.lists, self.lists.flaws[kind])
        return explain_cycle(self.lists, kind, self._cycles.found[kind])


@attrs.frozen(kw_only=True)
class AppendHistory(HistoryChecker):
    kind = "appendHistory"
    workload = "append"
    functions = ("txn",)

    isolation: str = option(
        choice(*LEVELS, *SYNONYMS),
        "the isolation level that must hold",
        "serializable",
        is_criterion=True,
    )
    final_from: float = attrs.field(default=math.inf, repr=False)
    """From when on reads are final, and must have all acknowledged appends. `for_load` sets it."""

    @property
    def _level(self) -> Level:
        return LEVELS[SYNONYMS.get(self.isolation, self.isolation)]

    @property
    def uses_real_time(self) -> bool:
        return self._level.order is Order.REALTIME

    def for_load(self, journal: Journal, load: LoadStarted) -> Self:
        checker = super().for_load(journal, load)
        ends = [each.t for each in journal.of(LoadEnded) if each.load == load.load]
        # If the wait for missing appends ended without a result, no read is final.
        is_open = any(each.load == load.load for each in journal.of(HistoryDoubted))
        if is_open or not (load.app and ends):
            return checker
        return attrs.evolve(checker, final_from=max(*ends, journal.phase("recovery") or 0.0))

    def wrong_value(self, call: Call) -> str:
        if type(call.value) is not list:
            return f"a transaction is a list such as {EXAMPLE}, not {shown(call.value)}"
        for each in call.value:
            if not _is_operation(each):
                form = '["append", key, element] or ["r", key, null], with integers or strings'
                return f"an operation of a transaction is {form}, not {shown(each)}"
        if call.outcome != "ok":
            return ""
        if type(call.result) is not list or len(call.result) != len(call.value):
            return f"the completion must repeat the transaction's operations: {shown(call.result)}"
        for asked, answer in zip(call.value, call.result, strict=True):
            if not _answers(asked, answer):
                fix = "a read returns a list, and an append is repeated"
                return f"{shown(answer)} is not a valid answer to {shown(asked)}; {fix}"
        return ""

    def misfit(self, calls: Iterable[Call], functions: Sequence[str] = ()) -> str:
        calls = list(calls)
        return super().misfit(calls, functions) or _repeated_append(list(map(_scoped, calls)))

    def check_calls(self, calls: Sequence[Call]) -> Check:
        level = self._level
        analysis = Analysis([*map(_scoped, calls)], self.final_from)
        committed = sum(call.outcome == "ok" for call in calls)
        measured = [
            Measurement("transactions", len(calls)),
            Measurement("committed", committed),
            Measurement("conflicting", analysis.conflicting),
        ]
        remark = "; ".join(_remarks(analysis, calls, has_passed=level in analysis.satisfied))
        if kind := analysis.plainest(level):
            explained = analysis.explain(kind)
            violation = _violation(self.isolation, kind, explained, analysis.lists)
            check = self.conclude("", [violation], measured, remark=remark)
            return attrs.evolve(check, marks=_marks(explained, calls, analysis.lists))
        if doubt := _untested(analysis, len(calls), committed):
            return self.conclude("", (), measured, doubt, cause=Cause.UNTESTED)
        check = self.conclude(
            f"the history satisfies {self.isolation}", (), measured, remark=remark
        )
        if level in analysis.satisfied:
            return check
        doubt = "the search for an order of the unread appends gave up; read every key at the end"
        return attrs.evolve(check, result=Result.INCONCLUSIVE, text=doubt)


def _is_operation(each: Any) -> bool:
    if type(each) is not list or len(each) != 3 or type(each[1]) not in ATOMS:
        return False
    return bool(each[0] == "r" or (each[0] == "append" and type(each[2]) in ATOMS))


def _answers(asked: list[Any], answer: Any) -> bool:
    if not _is_operation(answer) or answer[0] != asked[0] or answer[1] != asked[1]:
        return False
    value = answer[2]
    if asked[0] == "append":
        return bool(value == asked[2])
    return value is None or (type(value) is list and ATOMS.issuperset(map(type, value)))


def _scoped(call: Call) -> Call:
    """The call with its own key, if it has one, as a prefix of the keys of its lists."""

    def scoped(operations: list[Any]) -> list[Any]:
        return [[f, f"{call.key}/{key!r}", value] for f, key, value in operations]

    if not call.key:
        return call
    result = scoped(call.result) if call.outcome == "ok" else None
    return call._replace(value=scoped(call.value), result=result)


def _repeated_append(calls: Sequence[Call]) -> str:
    """The error message if an element is appended to a key twice, failed appends aside; else ""."""
    lines: dict[tuple[Any, Any], int] = {}
    for call in calls:
        for f, key, element in call.value if call.outcome != "fail" else ():
            if f == "append":
                if (key, element) in lines:
                    again = f"{shown(element)} was appended to key {shown(key)} in line"
                    fix = "append a different element to the key each time"
                    return f"line {call.invoked}: {again} {lines[key, element]} already; {fix}"
                lines[key, element] = call.invoked
    return ""


def _untested(analysis: Analysis, total: int, committed: int) -> str:
    """Why the history could hardly have shown an anomaly, if that is so."""

    def is_almost_nothing(part: int, whole: int) -> bool:
        return part < ENOUGH and part <= SHARE_MIN * whole

    if is_almost_nothing(committed, total):
        return f"only {committed:,} of {total:,} transactions committed"
    if analysis.kinds:
        return ""
    few = committed >= SMALL and is_almost_nothing(analysis.conflicting, committed)
    if few or not analysis.has_dependencies:
        count = f"only {analysis.conflicting:,} of {committed:,} committed transactions conflicted"
        return f"{count}; let them read and append to the same few keys"
    return ""


def _remarks(analysis: Analysis, calls: Sequence[Call], *, has_passed: bool) -> Iterator[str]:
    satisfied = analysis.satisfied
    strongest = [
        level.name
        for level in satisfied
        if not any(other.implies(level) for other in satisfied if other != level)
    ]
    weaker = " and all weaker levels" if len(satisfied) > len(strongest) else ""
    yield f"satisfies {', '.join(strongest) or 'no level'}{weaker}"
    if analysis.undecided:
        yield f"undecided: {', '.join(level.name for level in analysis.undecided)}"
    if analysis.kinds:
        allowed = ", which the tested level allows" if has_passed else ""
        yield f"has {', '.join(kind.term for kind in analysis.kinds)}{allowed}"
    if (missing := len(analysis.lists.missing)) and {LOST, DIVERGED}.isdisjoint(analysis.kinds):
        yield f"the last reads lack {missing:,} of the appends acknowledged before them"
    if len(calls) >= SMALL and all(0 < a.completed < b.invoked for a, b in pairwise(calls)):
        yield "no two transactions ran at the same time"


def _violation(level: str, kind: Kind, explained: Explained, lists: Lists) -> Violation:
    anomaly, calls = explained
    details = [
        f"{when(call)}: process {call.process}: {each.name}: "
        + ", ".join("..." if at is None else each.operations[at] for at in each.abridged)
        + f" -> {call.outcome}"
        for each, call in zip(anomaly.transactions[:TOLD_MAX], calls, strict=False)
    ]
    details += [each.text for each in anomaly.dependencies[:TOLD_MAX]]
    if len(calls) > TOLD_MAX:
        details.append(f"and so on, through {len(calls):,} transactions; -o json has them all")
    if kind in (LOST, DIVERGED):
        t = calls[0].end
        text = _absence(lists)
        details.append(anomaly.conclusion)
    else:
        t = max(call.end for call in calls)
        term = "" if anomaly.kind.replace("-", " ") == anomaly.name else f" ({anomaly.kind})"
        text = f"{anomaly.name}{term}, which {level} forbids: {anomaly.conclusion}"
    return Violation(t, text, details, cause=kind.cause, anomaly=anomaly)


def _absence(lists: Lists) -> str:
    """The sentence on the appends that final reads lack."""
    if not lists.lost:
        return f"the replicas have diverged on {len(lists.diverged):,} of the appends"
    acknowledged = sum(lists.calls[writer].outcome == "ok" for writer in lists.lost)
    parts = []
    if acknowledged:
        noun = "append" if acknowledged == 1 else "appends"
        parts.append(f"{acknowledged:,} acknowledged {noun}")
    if only_read := len(lists.lost) - acknowledged:
        noun = "append" if only_read == 1 else "appends"
        parts.append(f"{only_read:,} unacknowledged {noun} that had been read")
    return f"lost {', and '.join(parts)}"


def _marks(explained: Explained, calls: Sequence[Call], lists: Lists) -> list[Mark]:
    """Mark the transactions whose appends are missing from final reads, or else the example's."""
    for label, writers in (("lost", lists.lost), ("missing", lists.diverged)):
        if writers:
            return [Mark(calls[n].load, calls[n].invoked, label) for n in sorted(set(writers))]
    return [Mark(call.load, call.invoked, "anomalous") for call in explained.calls]
