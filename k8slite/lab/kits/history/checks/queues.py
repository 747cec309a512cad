"""Checks that a queue delivers each acknowledged message once, in any order. Pure."""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Hashable, Iterator, Mapping, Sequence
from operator import attrgetter
from typing import Any, Final, NamedTuple

import attrs

from k8slite.grammar.fields import choice, option
from k8slite.lab.checkers.histories.history import (
    EXAMPLES,
    HistoryChecker,
    Proof,
    by_key,
    identity,
    proof,
    shown,
)
from k8slite.lab.journal import Call, measures
from k8slite.lab.journal.verdict import Cause, Check, Measurement

AT_LEAST_ONCE: Final = "at-least-once"
SURPLUS_WORDS: Final = {
    "invented": "{} was delivered but never enqueued before",
    "dirty": "dirty read: {} was delivered, although its enqueue had failed",
    "duplicated": "{} was delivered more often than it was enqueued, which only "
    "`delivery: at-least-once` allows",
}


@attrs.define
class _Message:
    """The calls that may have enqueued one value, and those that returned it."""

    value: Any
    enqueues: list[Call] = attrs.Factory(list)
    deliveries: list[Call] = attrs.Factory(list)

    def surplus(self) -> list[Call]:
        """The deliveries that no earlier enqueue accounts for."""
        matched, surplus = 0, []
        for delivery in self.deliveries:
            if matched < len(self.enqueues) and self.enqueues[matched].invoked < delivery.completed:
                matched += 1
            else:
                surplus.append(delivery)
        return surplus

    def missing(self) -> list[Call]:
        """The acknowledged enqueues for which no delivery is left."""
        left = list(self.deliveries)
        missing = []
        for enqueue in reversed(self.enqueues):
            if enqueue.outcome != "ok":
                continue
            if left and left[-1].completed > enqueue.invoked:
                left.pop()
            else:
                missing.append(enqueue)
        return missing


@attrs.frozen(kw_only=True)
class QueueHistory(HistoryChecker):
    kind = "queueHistory"
    workload = "queue"
    functions = ("enqueue", "dequeue", "drain")

    delivery: str = option(
        choice("exactly-once", AT_LEAST_ONCE),
        "how often the queue may deliver a message (default: exactly-once)",
        "exactly-once",
        is_criterion=True,
    )

    def wrong_value(self, call: Call) -> str:
        if call.f == "enqueue" and call.value is None:
            return "an enqueue needs its message as its value"
        if call.f == "drain" and call.outcome == "ok" and not isinstance(call.result, list):
            return f"a drain returns a list such as [3, 7], not {shown(call.result)}"
        return ""

    def check_calls(self, calls: Sequence[Call]) -> Check:
        acknowledged = sum(call.f == "enqueue" and call.outcome == "ok" for call in calls)
        failed = {
            (call.key, identity(call.value)): call
            for call in reversed(calls)
            if call.f == "enqueue" and call.outcome == "fail"
        }
        keys = [(same, _messages(same)) for same in by_key(calls)]
        surplus = [s for _, messages in keys for m in messages for s in _surplus(m, failed)]
        counts = Counter(each.label for each in surplus)
        if self.delivery == AT_LEAST_ONCE:
            surplus = [each for each in surplus if each.label != "duplicated"]
        losses = [loss for same, messages in keys if (loss := _loss(same, messages))]
        certain = [loss for loss in losses if loss.certain]
        lost = sum(loss.certain for loss in certain)
        proofs = [min(surplus, key=lambda each: each.delivery.completed).proof()] if surplus else []
        if certain:
            text = f"lost {lost:,} of {acknowledged:,} acknowledged messages"
            missing = certain[0].missing
            proofs = [proof(text, "lost", missing[0], [*missing[:EXAMPLES], *certain[0].emptied])]
        culprits = [(each.delivery, each.label) for each in surplus]
        culprits += [(call, "lost") for loss in certain for call in loss.missing]
        was_read = any(call.f != "enqueue" and call.outcome == "ok" for call in calls)
        measured = [
            Measurement(measures.ACKNOWLEDGED, acknowledged),
            Measurement(measures.LOST, math.nan if losses and not lost else lost),
            Measurement("invented", counts["invented"] + counts["dirty"] if was_read else math.nan),
            Measurement(measures.DUPLICATED, counts["duplicated"] if was_read else math.nan),
        ]
        doubt, cause = (losses[0].doubt, Cause.UNREAD) if losses else ("", None)
        if not acknowledged:
            doubt, cause = "no enqueue was acknowledged", Cause.UNTESTED
        often = "at least once" if self.delivery == AT_LEAST_ONCE else "once"
        claim = f"each acknowledged message was delivered {often}"
        return self.conclude_from(claim, proofs, measured, doubt, culprits, cause)


def _messages(calls: Sequence[Call]) -> list[_Message]:
    found: dict[Hashable, _Message] = {}

    def message(value: Any) -> _Message:
        return found.setdefault(identity(value), _Message(value))

    for call in calls:
        if call.f == "enqueue":
            message(call.value).enqueues.append(call)
    for call in sorted(calls, key=attrgetter("completed")):
        if call.f != "enqueue" and call.outcome == "ok" and call.result is not None:
            for value in call.result if call.f == "drain" else [call.result]:
                message(value).deliveries.append(call)
    return list(found.values())


class _Surplus(NamedTuple):
    """A delivery that no enqueue accounts for, and the calls that show it."""

    label: str
    value: Any
    delivery: Call
    calls: Sequence[Call]

    def proof(self) -> Proof:
        text = SURPLUS_WORDS[self.label].format(shown(self.value))
        return proof(text, self.label, self.delivery, self.calls)


def _surplus(message: _Message, failed: Mapping[tuple[str, Hashable], Call]) -> Iterator[_Surplus]:
    cited = [*message.enqueues[:EXAMPLES], *message.deliveries[:EXAMPLES]]
    for delivery in message.surplus():
        refused = failed.get((delivery.key, identity(message.value)))
        if any(each.invoked < delivery.completed for each in message.enqueues[:1]):
            yield _Surplus("duplicated", message.value, delivery, cited)
        elif refused is not None and refused.invoked < delivery.completed:
            yield _Surplus("dirty", message.value, delivery, [refused])
        else:
            yield _Surplus("invented", message.value, delivery, cited)


class _Loss(NamedTuple):
    """The acknowledged enqueues of one queue that were never delivered."""

    missing: Sequence[Call]
    certain: int
    """How many of them are certainly lost."""
    emptied: Sequence[Call]
    """The call that found the queue empty in the end."""
    doubt: str
    """Why the messages beyond `certain` may not be lost."""


def _loss(calls: Sequence[Call], messages: Sequence[_Message]) -> _Loss | None:
    missing = [call for message in messages for call in message.missing()]
    if not missing:
        return None
    written = max(c.completed for c in calls if c.f == "enqueue" and c.outcome == "ok")
    takes = [call for call in calls if call.f != "enqueue"]
    final = [call for call in takes if call.outcome == "ok" and call.invoked > written]
    emptied = [call for call in final if call.f == "drain" or call.result is None]
    undelivered = f"{len(missing):,} of the acknowledged messages were not delivered"
    if not emptied:
        why = f"{undelivered}, but no drain follows the last acknowledged enqueue"
        return _Loss(missing, 0, (), why)
    deliveries = (call for call in final if call.f == "dequeue" and call.result is not None)
    if max((call.invoked for call in deliveries), default=0) > max(c.completed for c in emptied):
        return _Loss(
            missing,
            0,
            (),
            f"{undelivered}, but the history ends while other messages are still arriving",
        )
    taken = sum(len(missing) if c.f == "drain" else 1 for c in takes if c.outcome == "info")
    why = f"{undelivered}, but a dequeue or drain with an unknown outcome may have taken them"
    return _Loss(missing, max(0, len(missing) - taken), emptied[-1:], why)
