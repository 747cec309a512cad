"""The transactions that prove an isolation anomaly, in the form that reports draw (pure)."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Final, Literal, NamedTuple

OPERATIONS_MAX: Final = 5
"""The most operations shown in full. Of more, only those that prove the anomaly are shown."""


class Participant(NamedTuple):
    """A transaction that takes part in an anomaly, and that ran from `t` to `end`."""

    name: str
    """The transaction's name in the explanation, such as `T1`."""
    process: str
    outcome: Literal["ok", "fail", "info"]
    t: float
    end: float
    operations: Sequence[str]
    """Its operations in words, such as "append 9 to key 5"."""
    involved: Sequence[int]
    """The indexes of the operations that prove the anomaly."""

    @property
    def abridged(self) -> list[int | None]:
        """The indexes of the operations to show. None stands for some that are left out."""
        shown: list[int | None] = []
        for index in range(len(self.operations)):
            if len(self.operations) <= OPERATIONS_MAX or index in self.involved:
                shown.append(index)
            elif not shown or shown[-1] is not None:
                shown.append(None)
        return shown


class Dependency(NamedTuple):
    """Why one transaction must precede another. Both are indexes of an anomaly's transactions."""

    source: int
    target: int
    kind: str
    """`ww`, `wr`, `rw`, `process` or `realtime`."""
    text: str
    operations: tuple[int, int] | None = None
    """The index of the operation in each of them, unless only their times order them."""


class Anomaly(NamedTuple):
    """One example of an anomaly."""

    kind: str
    """Its name in the literature, such as `G2-item`."""
    name: str
    """Its common name, such as `write skew`."""
    transactions: Sequence[Participant]
    dependencies: Sequence[Dependency]
    conclusion: str
    """The sentence that says what is wrong with them."""

    def to_json(self) -> dict[str, Any]:
        return {
            **self._asdict(),
            "transactions": [each._asdict() for each in self.transactions],
            "dependencies": [each._asdict() for each in self.dependencies],
        }
