"""The limits of one evaluation. Pure.

*Cost* is counted as in Kubernetes (`runtime_cost`), and decides what is accepted. It ignores some
operations that take time or memory here: thirty times `.map(x, x + x)` cost little and make
gigabytes. So these are also counted as *work*, in bytes, with a limit that no sensible expression
reaches before that of the cost.
"""

from __future__ import annotations

from collections.abc import Mapping
from contextvars import ContextVar
from typing import Any

from attrs import Factory, define

COST_MAX = 1_000_000
STEP = 32
"""The work of a simple operation in Python."""
BUDGET = 4_000_000 * STEP
"""The limit of work."""
EXCEEDED = "operation cancelled: actual cost limit exceeded"


class Exceeded(Exception):
    """Raised when an evaluation exceeds a limit.

    It is not a ValueError, so that `||` and `&&` cannot swallow it.
    """


@define
class Account:
    """The state of one evaluation."""

    variables: Mapping[str, Any] = Factory(dict)
    slots: list[Any] = Factory(list)
    """The values of the variables of comprehensions."""
    decisions: Mapping[str, str] = Factory(dict)
    """What `authorizer` has answered so far, by request."""
    cost: int = 0
    work: int = 0


account: ContextVar[Account] = ContextVar("account")


def charge(work: int) -> None:
    """Count work of the current evaluation, before it is done. Raises Exceeded."""
    current = account.get()
    current.work += work
    if current.work > BUDGET:
        raise Exceeded
