"""The cost that one evaluation may cause, counted in bytes that it handles. Pure.

The library limits iterations but not sizes, and thirty times `.map(x, x + x)` make gigabytes. So
whatever is put into a new value, compared or passed to a function is charged first (`guards` adds
these calls). No value can then be larger than the variables and the budget together.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from contextvars import ContextVar
from typing import Any

import orjson
from attrs import Factory, define

__all__ = ["BUDGET", "EXCEEDED", "STEP", "Account", "account", "charge", "metered", "weight"]

STEP = 32
"""The cost of a simple operation, and of an item beside its text."""
BUDGET = 2_000_000 * STEP
"""Kubernetes allows a million steps. Ours are counted less precisely, and must not end sooner."""
EXCEEDED = "operation cancelled: actual cost limit exceeded"


@define
class Account:
    """The state of one evaluation."""

    decisions: Mapping[str, str] = Factory(dict)
    """What `authorizer` has answered so far, by request."""
    undecided: str = ""
    """The first request without a decision."""
    left: int = BUDGET
    """To be checked at the end, too, since `||` and `&&` can discard the error of `charge`."""
    has_listed_optional: bool = False


account: ContextVar[Account] = ContextVar("account")


def charge(cost: int) -> bool:
    """Returns True. Raises ValueError once the budget is spent."""
    current = account.get()
    current.left -= cost
    if current.left < 0:
        raise ValueError(EXCEEDED)
    return True


def weight(value: Any) -> int:
    """Roughly the memory of a value, with everything that it contains."""
    if isinstance(value, (str, bytes, bytearray)):
        return len(value)
    text = orjson.dumps(value, default=str, option=orjson.OPT_NON_STR_KEYS)
    return len(text) + STEP * text.count(b",")


def metered(function: Callable[..., Any]) -> Callable[..., Any]:
    """The function, with its arguments and its result charged."""

    def call(*given: Any) -> Any:
        charge(sum(map(weight, given)))
        result = function(*given)
        charge(weight(result))
        return result

    return call
