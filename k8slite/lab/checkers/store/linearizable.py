"""Checks linearizability: one order of all operations explains every response, in real time.

This is the algorithm of Wing and Gong with Lowe's memoization, as in porcupine: go through calls
and returns, choose an operation that can take effect next, backtrack when stuck, and never visit
the same (completed operations, state) twice. Keys are independent registers and are checked
separately. An operation without a response may come last, which is equivalent to never.
"""

from __future__ import annotations

import math

from k8slite.lab.checkers.store.history import History, Operation, Outcome

Register = tuple[bytes | None, int | None]
"""(value or None for absent, mod revision or None where nobody saw it)."""
ABSENT: Register = (None, 0)


class NotLinearizable(AssertionError):
    """Raised when no order of operations explains a key's responses. The message lists them."""

    def __init__(self, message: str, stuck: Operation) -> None:
        super().__init__(message)
        self.stuck = stuck
        """The first answered operation that the longest valid order lacks."""


class SearchTooLong(Exception):
    """The search gave up, so the history may or may not be linearizable."""


def check_linearizable(
    history: History, start: dict[bytes, Register] | None = None, *, states_max: float = math.inf
) -> int:
    """Raise NotLinearizable, or return how many operations were ordered.

    `start` gives the keys that existed before the history began. Raises SearchTooLong if a key
    needs more than `states_max` states.
    """
    by_key: dict[bytes, list[Operation]] = {}
    for operation in history.operations:
        if operation.outcome is Outcome.FAILED or operation.kind in ("peek", "list"):
            continue  # reads of old revisions or of many keys are checked by check_revisions
        if operation.outcome is Outcome.UNKNOWN and operation.kind == "get":
            continue
        by_key.setdefault(operation.key, []).append(operation)
    for key, operations in by_key.items():
        first = ABSENT if start is None else start.get(key, ABSENT)
        stuck = _unexplained(operations, first, states_max)
        if stuck is not None:
            lines = "\n  ".join(str(operation) for operation in operations)
            raise NotLinearizable(f"no order explains the answers for {key!r}:\n  {lines}", stuck)
    return sum(map(len, by_key.values()))


def step(state: Register, operation: Operation) -> list[Register]:
    """The possible states of the key after `operation` takes effect in `state`.

    Empty if its response contradicts `state`.
    """
    value, revision = state
    known = operation.outcome is Outcome.OK
    if operation.kind == "put":
        return [(operation.argument, operation.revision)]
    if operation.kind == "get":
        found, at = operation.result if operation.result is not None else (None, 0)
        agrees = found == value and (revision is None or at == revision)
        return [(value, at)] if agrees else []
    if operation.kind == "delete":
        if not known:
            return [ABSENT]
        return [ABSENT] if operation.result == (value is not None) else []
    expected, written = operation.argument
    matches = revision is None or revision == expected
    if revision is None and (expected == 0) != (value is None):
        matches = False
    if not known:
        return [(written, None)] if matches else [state]
    if operation.result:
        return [(written, operation.revision)] if matches else []
    return [state] if revision is None or not matches else []


def _unexplained(
    operations: list[Operation], start: Register, states_max: float
) -> Operation | None:
    """Search depth-first over the operations that may come next, skipping visited states."""
    ordered = sorted(operations, key=lambda operation: (operation.called, operation.returned))
    must = sum(1 << number for number, o in enumerate(ordered) if o.outcome is Outcome.OK)
    visited: set[tuple[int, Register]] = set()
    stack: list[tuple[int, Register]] = [(0, start)]
    longest = 0
    while stack:
        done, state = stack.pop()
        if done & must == must:
            return None
        if (done, state) in visited:
            continue
        visited.add((done, state))
        if len(visited) > states_max:
            raise SearchTooLong
        longest = max(longest, done & must, key=int.bit_count)
        stack.extend(reversed(_next(ordered, done, state)))
    left = must & ~longest
    return ordered[(left & -left).bit_length() - 1]


def _next(ordered: list[Operation], done: int, state: Register) -> list[tuple[int, Register]]:
    """List the candidates to linearize next: those called before any pending one returned.

    Only those whose response fits the state are returned.
    """
    found: list[tuple[int, Register]] = []
    earliest_return = math.inf
    for number, operation in enumerate(ordered):
        if done >> number & 1:
            continue
        if operation.called > earliest_return:
            break
        earliest_return = min(earliest_return, operation.returned)
        for after in step(state, operation):
            found.append((done | 1 << number, after))
    return [
        (after_done, after)
        for after_done, after in found
        if _called(ordered, done, after_done) <= earliest_return
    ]


def _called(ordered: list[Operation], done: int, after_done: int) -> float:
    return ordered[(done ^ after_done).bit_length() - 1].called
