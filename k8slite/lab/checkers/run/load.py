"""Checks that there were enough writes, each load kept its rate, and every fault met requests."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterator
from operator import itemgetter
from typing import Final

from k8slite.lab.checkers.changes import (
    register_loads,
)
from k8slite.lab.checkers.checker import Checker
from k8slite.lab.journal import (
    Journal,
    LoadEnded,
    LoadStarted,
)
from k8slite.lab.journal.verdict import Check, Measurement, Subject

WRITES_MIN: Final = 10
SENT_SHARE_MIN: Final = 0.8
"""Of the requests that were due. A runner that falls further behind has measured itself."""
NEAR_SECONDS: Final = 1.0


class EnoughLoad(Checker):
    kind = "load"
    subject = Subject.RUN
    always = True

    def check(self, journal: Journal) -> Check:
        writes = sum(
            op.acknowledged for load in register_loads(journal) for op in journal.ops.get(load, ())
        )
        measured = [
            Measurement("requests", sum(map(len, journal.ops.values()))),
            Measurement("acknowledged writes", writes, limit=WRITES_MIN, at_least=True),
        ]
        doubt = next(_gaps_in_load(journal), "")
        if writes < WRITES_MIN:
            doubt = (
                f"too little load: {writes} acknowledged writes; raise the rate, or run for longer"
            )
        return self.conclude("there was enough load", (), measured, doubt)


def _gaps_in_load(journal: Journal) -> Iterator[str]:
    ends = {each.load: each.t for each in journal.of(LoadEnded)}
    for load in journal.of(LoadStarted):
        due = int(load.rate * (ends.get(load.load, load.t) - load.t))
        sent = len(journal.ops.get(load.load, ()))
        if sent < int(SENT_SHARE_MIN * due) or not sent:
            yield f"too little load: {load.load} sent {sent} of the {due} requests that were due"
    for span in journal.faults:
        bounds = (span.start - NEAR_SECONDS, span.end + NEAR_SECONDS)
        found = (
            [bisect_left(ops, t, key=itemgetter(0)) for t in bounds] for ops in journal.ops.values()
        )
        if all(first == last for first, last in found):
            yield f"too little load: no request was due during `{span.text}`; raise the rate"
