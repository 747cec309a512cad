"""A log of node changes, used to bring cached scores up to date. Pure."""

from __future__ import annotations

LOG_MAX = 16_384
"""How many changes of nodes are kept. A memo that is further behind is rebuilt."""


class ChangeLog:
    """Names of changed nodes in order. `first` is the number of the oldest entry."""

    __slots__ = ("first", "names")

    def __init__(self) -> None:
        self.names: list[str] = []
        self.first = 0

    def append(self, name: str) -> None:
        self.names.append(name)
        if len(self.names) > LOG_MAX:
            half = LOG_MAX // 2
            self.first += half
            del self.names[:half]
