"""Generates transaction histories from a database model at each isolation level (pure)."""

from __future__ import annotations

import random
from collections import defaultdict
from collections.abc import Iterator
from typing import Any, Final

Line = dict[str, Any]
APPENDS_PER_KEY: Final = 16
KEYS_PER_FINAL_READ: Final = 8


class Database:
    """Keeps all versions of its lists. An append locks its key, and fails if it is locked.

    With `lag`, a snapshot may be so many commits old, as on a replica.
    """

    def __init__(self, isolation: str, lag: int, chance: random.Random) -> None:
        self.lists: dict[int, list[tuple[int, int]]] = defaultdict(list)
        """Each element with the number of its commit."""
        self._isolation, self._lag, self._chance = isolation, lag, chance
        self._locked: dict[int, list[int]] = {}
        self._commits = 0

    def run(self, operations: list[Any], result: list[Any]) -> Iterator[None]:
        """Carry out a transaction step by step. `result` is left empty if it is aborted."""
        snapshot = self._commits - self._chance.randint(0, self._lag)
        has_snapshot = not self._isolation.startswith("read-")
        own: dict[int, list[int]] = {}
        answers = []
        for f, key, element in operations:
            yield
            if f == "r":
                until = snapshot if has_snapshot else self._commits
                pending = self._locked if self._isolation == "read-uncommitted" else own
                seen = [each for commit, each in self.lists[key] if commit <= until]
                answers.append([f, key, seen + pending.get(key, [])])
            elif key in own or key not in self._locked:
                self._locked[key] = own[key] = [*own.get(key, ()), element]
                answers.append([f, key, element])
            else:
                break
        yield
        validates_reads = self._isolation == "serializable" and own
        validated = [key for _, key, _ in operations] if validates_reads else own
        is_outdated = any(c > snapshot for key in validated for c, _ in self.lists[key][-1:])
        if len(answers) == len(operations) and not (has_snapshot and is_outdated):
            self._commits += 1
            result += answers
        for key, elements in own.items():
            del self._locked[key]
            self.lists[key] += [(self._commits, element) for element in elements if result]


def append_history(
    transactions: int,
    chance: random.Random,
    isolation: str = "serializable",
    *,
    clients: int = 10,
    keys: int = 20,
    lag: int = 0,
    unknown: float = 0.01,
) -> Iterator[Line]:
    """Generate transactions on `keys` keys at a time, followed by reads of all keys.

    The share `unknown` ends with `info`, and goes on in the database.
    """
    database = Database(isolation, lag, chance)
    asked = _transactions(chance, keys)
    running: list[tuple[Line | None, list[Any], Iterator[None]]] = []
    idle = list(range(clients))
    while transactions or running:
        if transactions and idle and chance.random() < 0.5:
            transactions -= 1
            result: list[Any] = []
            operations = next(asked)
            invocation = {"process": idle.pop(), "type": "invoke", "f": "txn", "value": operations}
            yield invocation
            running.append((invocation, result, database.run(operations, result)))
        elif running:
            line, result, steps = running.pop(chance.randrange(len(running)))
            if line and chance.random() < unknown / 4:
                yield {**line, "type": "info"}
                idle.append(line["process"] + clients)
                line = None
            if next(steps, True) is None:
                running.append((line, result, steps))
            elif line:
                yield {**line, "type": "ok" if result else "fail", "value": result or line["value"]}
                idle.append(line["process"])
    yield from _final_reads(database, idle[0])


def _transactions(chance: random.Random, keys: int) -> Iterator[list[Any]]:
    """Up to four operations each. A key is replaced when it is full, so that reads stay short."""
    active = list(range(keys))
    appended = [0] * keys
    fresh = keys
    while True:
        operations: list[Any] = []
        for slot in chance.choices(range(keys), k=chance.randint(1, 4)):
            if chance.random() < 0.5:
                operations.append(["r", active[slot], None])
                continue
            appended[slot] += 1
            operations.append(["append", active[slot], appended[slot]])
            if appended[slot] == APPENDS_PER_KEY:
                active[slot], appended[slot], fresh = fresh, 0, fresh + 1
        yield operations


def _final_reads(database: Database, process: int) -> Iterator[Line]:
    keys = sorted(database.lists)
    for first in range(0, len(keys), KEYS_PER_FINAL_READ):
        some = keys[first : first + KEYS_PER_FINAL_READ]
        line = {"process": process, "type": "invoke", "f": "txn"}
        yield {**line, "value": [["r", key, None] for key in some]}
        lists = [["r", key, [element for _, element in database.lists[key]]] for key in some]
        yield {**line, "type": "ok", "value": lists}
