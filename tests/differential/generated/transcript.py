"""Requests with the answers of kube-apiserver, which can be replayed without it."""

from __future__ import annotations

import lzma
import re
import time
from collections.abc import Iterable, Iterator
from itertools import count
from pathlib import Path
from random import Random
from typing import Any, NamedTuple

import orjson

from tests.differential.generated.cases import FAMILIES, TRIALS
from tests.differential.generated.quirks import quirk_of
from tests.differential.generated.trials import Trial, leaves, smaller
from tests.differential.requests import Request
from tests.differential.server import Server

RECORDED = Path(__file__).with_name("recorded.json.xz")
SETTLE_SECONDS = 5.5
"""kube-apiserver delays the creation of objects whose CRD is less than 5 seconds old."""
_MARK = re.compile(r"\br\d+(=.*)?$|factor of [^(]*|expression '.*' resulted in error", re.DOTALL)

Answer = dict[str, str]
"""The facts that must agree, each with the text that it was taken from."""


class Case(NamedTuple):
    family: str
    request: Request
    expected: Answer

    @property
    def trial(self) -> Trial | None:
        """The trial that ends with this request, if it belongs to one."""
        is_write = self.family in TRIALS and self.request.title.startswith("[")
        return Trial.loads(self.request.title) if is_write else None

    def quirk(self, found: Answer) -> str:
        """Return the name of the known quirk that explains another answer, or ""."""
        return quirk_of(trial, self.expected, found) if (trial := self.trial) else ""


def ask(server: Server, request: Request) -> Answer:
    """Return the status, the results of rules, the invalid fields and the resulting object."""
    status, body, warnings = server.send(server.with_version(request))
    obj = orjson.loads(body) if body.startswith(b"{") else {}
    answer = {f"status {status}": obj.get("message", "")[:400]}
    for warning in warnings:
        if mark := _MARK.search(re.sub(r"\\(.)", r"\1", warning[7:-1])):
            answer[mark[0]] = warning
        elif "unknown field" in warning:
            answer[warning] = ""
    if status >= 300:
        for cause in (obj.get("details") or {}).get("causes") or ():
            # The servers stop at different stages of a CRD's checks, so only costs must agree.
            is_compared = "customresourcedef" not in request.path or (
                "factor of" in cause["message"] and cause["field"].startswith("spec.validation")
            )
            if "field" in cause and is_compared:
                answer[_fact(cause["field"], cause["message"])] = cause["message"][-300:]
    elif status and re.match("/apis/(apps|generated)", request.path):
        answer |= dict.fromkeys(leaves(_stored(obj, request), ""), "")
    return answer


def _stored(obj: Any, request: Request) -> Any:
    """Return the parts of an object that depend on neither time nor chance."""
    metadata = obj.pop("metadata")
    stored = {**obj, "annotations": metadata.get("annotations")}
    if "fieldManager" not in request.path:  # only trials name their managers
        return stored
    stored["generation"] = metadata.get("generation")
    for entry in metadata.get("managedFields", ()):
        owner = [
            entry.get(key, "") for key in ("manager", "operation", "apiVersion", "subresource")
        ]
        stored.setdefault("owners", {})[" ".join(owner)] = entry["fieldsV1"]
    return stored


def _fact(field: str, message: str) -> str:
    mark = _MARK.search(message)
    if mark is None or re.search("(compilation|instantiation) failed", message):
        return field
    return f"{field}: {mark[0]}{' error' if re.search('(evaluating|for) rule: ', message) else ''}"


def record(server: Server, seeds: Iterable[int], families: Iterable[str]) -> list[Case]:
    """Generate the cases of these seeds with the help of kube-apiserver."""
    cases: list[Case] = []

    def start(family: str, seed: int) -> Iterator[None]:
        def send(request: Request) -> bool:
            # Mutating policies are beta in 1.34.
            path = request.path.replace("/v1/mutating", "/v1beta1/mutating")
            answer = ask(server, request._replace(path=path))
            if "status 0" not in answer:  # kube-apiserver panicked
                cases.append(Case(family, request, answer))
            return not answer.keys().isdisjoint(("status 200", "status 201"))

        return FAMILIES[family](Random(f"{family} {seed}"), f"{family}{seed}", send)

    running = [
        start(family, seed)
        for number, seed in enumerate(seeds)
        for family in families
        if number == 0 or family != "regressions"
    ]
    for each in running:
        next(each)
    time.sleep(SETTLE_SECONDS)
    for each in running:
        next(each, None)
    return cases


def replay(server: Server, cases: Iterable[Case]) -> Iterator[tuple[Case, Answer]]:
    """Yield the cases to which a server gives another answer, with that answer.

    After a difference, the rest of a trial is skipped, because its object may differ.
    """
    diverged = set()
    for case in cases:
        target = _target(case)
        if target in diverged:
            continue
        found = ask(server, case.request)
        if target is None and "dryRun" not in case.request.path:
            # After a read, our server has seen all earlier writes.
            server.send(Request("", "GET", "/api/v1/namespaces/default"))
        if found.keys() != case.expected.keys():
            diverged |= {target} - {None}
            yield case, found


def _target(case: Case) -> tuple[str, str] | None:
    """Return the kind and name of the object that a trial's request writes."""
    body = case.request.body
    return (body["kind"], body["metadata"]["name"]) if case.trial else None


_NAMES = (f"s{number}" for number in count())


def shrink(theirs: Server, ours: Server, case: Case, found: Answer) -> tuple[Case, Answer]:
    """Remove writes and values from a trial for as long as it has an unexplained difference."""
    for trial in smaller(case.trial) if case.trial else ():
        requests = trial.requests(next(_NAMES))
        cases = (Case(case.family, request, ask(theirs, request)) for request in requests)
        for simpler, answer in replay(ours, cases):
            if not simpler.quirk(answer):
                return shrink(theirs, ours, simpler, answer)
    return case, found


def describe(case: Case, found: Answer) -> str:
    """Show with `-` what only kube-apiserver said, and with `+` what only the other server said."""
    lines = [f"{case.family}: {case.request.title}"]
    for sign, one, other in (("-", case.expected, found), ("+", found, case.expected)):
        lines += [f"  {sign} {fact}  {one[fact]!r}" for fact in one if fact not in other]
    return "\n".join(lines)


def save(path: Path, cases: Iterable[Case]) -> None:
    path.write_bytes(lzma.compress(orjson.dumps([*cases], default=list)))


def load(path: Path) -> list[Case]:
    rows = orjson.loads(lzma.decompress(path.read_bytes()))
    return [Case(family, Request(*request), answer) for family, request, answer in rows]
