"""Sorts the calls of applications' clients into the lanes that `assets/application.js` draws. Pure.

A lane is named `calls/APP/POD`, or `marks/APP/POD` for the calls that a check has marked, such as
lost writes. POD is the database member that acknowledged the call, or else the client's own pod. It
is empty in a history that another tool recorded.
The HTTP requests that a pod got are in `requests//POD`.
"""

from __future__ import annotations

from bisect import bisect_right
from collections import deque
from collections.abc import Iterable, Iterator
from operator import attrgetter
from typing import Any, Final

from k8slite.lab.checkers.histories.history import call_text
from k8slite.lab.journal import Call, ClientStarted, Journal, LoadStarted, Op, Record
from k8slite.lab.journal.application_records import ServedBy
from k8slite.lab.journal.verdict import Cause, Check
from k8slite.lab.report.requests import Requests

EARLY_MAX: Final = 1000
PROOF: Final = "proof"
PROOFS_MAX: Final = 6
"""The most calls shown as proof for each check. More would push the picture off the screen."""


class Lanes:
    """Adds lanes for client calls to `requests`, alongside the loads' own lanes."""

    def __init__(self, requests: dict[str, Requests]) -> None:
        self._requests = requests
        self._apps: dict[str, str] = {}
        self._pods: dict[tuple[str, str], str] = {}
        self._servers: dict[tuple[str, str], list[ServedBy]] = {}
        self._early: dict[str, deque[Call]] = {}
        """The calls that test a load's clients, before its application is known."""

    def add(self, record: Record) -> Requests | None:
        """Add a record, and return the lane that it extended, if any."""
        match record:
            case LoadStarted():
                self._apps[record.load] = record.app
                for call in self._early.pop(record.load, ()):
                    self._add("calls", call, "")
            case ClientStarted():
                self._pods[record.load, record.process] = record.pod
            case ServedBy():
                self._servers.setdefault((record.load, record.process), []).append(record)
            case Call() if record.load not in self._apps:
                self._early.setdefault(record.load, deque(maxlen=EARLY_MAX)).append(record)
            case Call():
                return self._add("calls", record, "")
            case Op() if record.pod:  # it is in the lane of its load too, which fills sooner
                self._lane(f"requests//{record.pod}").add(record)
        return None

    def mark(self, journal: Journal, checks: Iterable[Check]) -> list[dict[str, Any]]:
        """Add the calls that checks marked, and return the proof of each first violation."""
        marked = [check for check in checks if check.marks]
        calls = {(call.load, call.invoked): call for call in journal.of(Call)} if marked else {}
        proofs: list[dict[str, Any]] = []
        for check in marked:
            found = [(calls[mark.load, mark.invoked], mark.label) for mark in check.marks]
            for call, label in found:
                if label != PROOF:
                    self._add("marks", call, label)
            proofs += self._proofs(found, check)
        return proofs

    def _proofs(self, marked: list[tuple[Call, str]], check: Check) -> Iterator[dict[str, Any]]:
        at = check.violation.t if check.violation else 0.0
        labels = {call.invoked: label for call, label in marked if label != PROOF}
        culprits = [call for call, label in marked if label != PROOF]
        first = min(culprits, key=lambda call: abs(call.end - at), default=None)
        cited = [call for call, label in marked if label == PROOF]
        chosen = {call.invoked: call for call in (*filter(None, [first]), *cited)}
        names: dict[int, str] = {}
        if check.violation and check.violation.anomaly and check.cause is not Cause.LOST:
            # The marks are the anomaly's transactions, whose operations its own drawing shows.
            chosen = {call.invoked: call for call in culprits}
            transactions = check.violation.anomaly.transactions
            names = {at: each.name for at, each in zip(chosen, transactions, strict=False)}
        for _, call in sorted(list(chosen.items())[:PROOFS_MAX]):
            app, pod = self._place(call)
            label = labels.get(call.invoked, "")
            text = names.get(call.invoked) or call_text(call)
            yield {
                "app": app,
                "pod": pod,
                "t": call.t,
                "end": call.end,
                "text": text,
                "label": label,
            }

    def _place(self, call: Call) -> tuple[str, str]:
        client = call.load, call.process
        servers = self._servers.get(client, ()) if call.outcome == "ok" else ()
        index = bisect_right(servers, call.t, key=attrgetter("t"))
        server = servers[index - 1].pod if index else ""
        return self._apps.get(call.load) or call.load, server or self._pods.get(client, "")

    def _add(self, prefix: str, call: Call, label: str) -> Requests:
        lane = self._lane("/".join((prefix, *self._place(call))))
        lane.append(call.t, call.end, (call.f, call.outcome, label))
        return lane

    def _lane(self, name: str) -> Requests:
        if name not in self._requests:
            self._requests[name] = Requests(name)
        return self._requests[name]
