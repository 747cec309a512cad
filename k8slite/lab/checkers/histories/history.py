"""What the checkers of histories share: finding their calls, and showing them. Pure."""

from __future__ import annotations

import json
from abc import abstractmethod
from collections.abc import Hashable, Iterable, Iterator, Sequence
from operator import attrgetter
from typing import Any, ClassVar, Final

import attrs

from k8slite.lab.checkers.checker import Checker
from k8slite.lab.journal import Call, Journal, LoadStarted
from k8slite.lab.journal.verdict import Check, Violation

__all__ = ["EXAMPLES", "HistoryChecker", "by_key", "identity", "proof", "shown"]

EXAMPLES: Final = 3
"""How many anomalies of one kind a failure shows."""
VALUE_WIDTH: Final = 60


class HistoryChecker(Checker):
    """Judges the `Call`s of each load of one workload. The check has the name of the load."""

    always = True
    safety = True
    workload: ClassVar[str]
    functions: ClassVar[Sequence[str]]
    """The values of `f` that the workload has."""

    @abstractmethod
    def check_calls(self, calls: Sequence[Call]) -> Check:
        """Judge the calls of one load. They fit the workload, and are ordered by invocation."""

    def wrong_value(self, call: Call) -> str:
        """What the call's value must be like, if it is not."""
        return ""

    def misfit(self, calls: Iterable[Call]) -> str:
        """Why these calls are no history of this workload, if they are not."""
        for call in calls:
            if call.f not in self.functions:
                has = f"a {self.workload} has only {', '.join(self.functions)}"
                return f"line {call.invoked}: f is {shown(call.f)}, but {has}"
            if problem := self.wrong_value(call):
                return f"{_lines(call)}: {problem}"
        return ""

    def check(self, journal: Journal) -> Iterator[Check]:
        for load in journal.of(LoadStarted):
            if load.kind != self.workload:
                continue
            calls = [call for call in journal.of(Call) if call.load == load.load]
            if not calls:
                continue  # a user's own workload may have the same word, and other records
            calls.sort(key=attrgetter("invoked"))
            # Without some records, a value would seem to be lost or never written.
            doubt = "the journal is damaged" if journal.holes else self.misfit(calls)
            check = self.conclude("", doubt=doubt) if doubt else self.check_calls(calls)
            yield attrs.evolve(check, name=load.load)


def by_key(calls: Iterable[Call]) -> Iterable[list[Call]]:
    """The calls of each key, without those that certainly had no effect."""
    found: dict[str, list[Call]] = {}
    for call in calls:
        if call.outcome != "fail":
            found.setdefault(call.key, []).append(call)
    return found.values()


def identity(value: Any) -> Hashable:
    """A stand-in for a value of JSON that can be hashed, and tells `true` from 1."""
    if value is None or type(value) in (int, str, float):
        plain: Hashable = value
        return plain
    return (json.dumps(value, sort_keys=True),)


def shown(value: Any) -> str:
    """A value as JSON, shortened to fit into a sentence."""
    text = json.dumps(value, ensure_ascii=False)
    return text if len(text) <= VALUE_WIDTH else f"{text[:VALUE_WIDTH]}..."


def proof(text: str, culprit: Call, calls: Iterable[Call]) -> Violation:
    """A violation at the end of `culprit`, which lists it and `calls` in order of invocation."""
    distinct = {call.invoked: call for call in (culprit, *calls)}
    return Violation(culprit.end, text, [_described(distinct[at]) for at in sorted(distinct)])


def _lines(call: Call) -> str:
    return f"lines {call.invoked}-{call.completed}" if call.completed else f"line {call.invoked}"


def _described(call: Call) -> str:
    value = "" if call.value is None else f" {shown(call.value)}"
    key = f" (key {call.key})" if call.key else ""
    news = call.outcome == "ok" and (call.result != call.value or call.f == "read")
    result = f" {shown(call.result)}" if news else ""
    return f"{_lines(call)}: process {call.process}: {call.f}{value}{key} -> {call.outcome}{result}"
