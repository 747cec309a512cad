"""The variable `authorizer` in CEL expressions: collects the parts of a request, then checks it.
Pure.

Requests and decisions pass through the evaluator as JSON. An evaluation cannot wait for a webhook,
so it ends with the first request that is undecided, and is repeated when the decision is known.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import orjson

from k8slite.api.cel.budget import account


class NoDecision(Exception):
    """Raised when an authorization check has no result yet. The message is the check as JSON."""


def _part(key: str, *, required: bool = False) -> Callable[..., str]:
    def add(text: str, *values: str) -> str:
        if required and not values[0].strip():
            raise ValueError(f"{key} must not be empty")
        return orjson.dumps({**orjson.loads(text or "{}"), key: ":".join(values)}).decode()

    return add


def _check(text: str, verb: str) -> str:
    current = account.get()
    question = _part("verb")(text, verb)
    if question not in current.decisions:
        raise NoDecision(question)
    return current.decisions[question]


FUNCTIONS: tuple[tuple[str, str, str, Callable[..., Any]], ...] = (
    (".path", "As", "P", _part("path", required=True)),
    (".group", "As", "G", _part("group")),
    (".serviceAccount", "Ass", "A", _part("account")),
    (".resource", "Gs", "R", _part("resource", required=True)),
    *(
        (f".{key}", "Rs", "R", _part(key))
        for key in ("subresource", "namespace", "name", "fieldSelector", "labelSelector")
    ),
    (".check", "Ps", "D", _check),
    (".check", "Rs", "D", _check),
    (".allowed", "D", "b", lambda text: orjson.loads(text)["allowed"]),
    (".reason", "D", "s", lambda text: orjson.loads(text)["reason"]),
    (".errored", "D", "b", lambda text: bool(orjson.loads(text)["error"])),
    (".error", "D", "s", lambda text: orjson.loads(text)["error"]),
)
