"""Generates valid histories of concurrent clients, in Jepsen's format (pure)."""

from __future__ import annotations

import random
from collections.abc import Iterator
from typing import Any

Line = dict[str, Any]


def set_history(operations: int, clients: int = 10) -> Iterator[Line]:
    """Adds by several clients at once, and a final read."""
    for first in range(0, operations, clients):
        for kind in ("invoke", "ok"):
            for value in range(first, min(first + clients, operations)):
                yield {"process": value % clients, "type": kind, "f": "add", "value": value}
    yield {"process": 0, "type": "invoke", "f": "read", "value": None}
    yield {"process": 0, "type": "ok", "f": "read", "value": list(range(operations))}


def register_history(
    operations: int,
    chance: random.Random,
    *,
    keys: int = 1,
    clients: int = 10,
    values: int = 5,
    unknown: float = 0.01,
) -> Iterator[Line]:
    """Generate a register history in which the fraction `unknown` of calls ends with `info`."""
    held: dict[int, int] = {}
    invoked: dict[int, Line] = {}
    answers: dict[int, Line] = {}
    while operations or invoked or answers:
        client = chance.randrange(clients)
        if client in answers:
            yield answers.pop(client)
        elif client in invoked:
            line = invoked.pop(client)
            timed_out = chance.random() < unknown
            answer = line if timed_out and chance.random() < 0.5 else _apply(line, held)
            answers[client] = {**line, "type": "info"} if timed_out else answer
        elif operations:
            operations -= 1
            f = chance.choice(("read", "write", "cas"))
            key = chance.randrange(keys)
            old = chance.randrange(values)
            new = chance.randrange(values)
            value = {"read": None, "write": new, "cas": [old, new]}[f]
            line = {"process": client, "type": "invoke", "f": f, "key": key, "value": value}
            invoked[client] = line
            yield line


def _apply(line: Line, held: dict[int, int]) -> Line:
    f, key, value = line["f"], line["key"], line["value"]
    if f == "read":
        return {**line, "type": "ok", "value": held.get(key)}
    if f == "cas" and held.get(key) != value[0]:
        return {**line, "type": "fail"}
    held[key] = value[1] if f == "cas" else value
    return {**line, "type": "ok"}
