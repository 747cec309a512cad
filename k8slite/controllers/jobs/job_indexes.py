"""Indexes of an Indexed Job as text, such as "1,3-5" in its status (pure)."""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Iterator
from itertools import chain

from k8slite.api import meta
from k8slite.api.meta import Obj
from k8slite.api.values.numbers import is_count

INDEX = "batch.kubernetes.io/job-completion-index"


def index_of(pod: Obj) -> int | None:
    text = meta.annotations(pod).get(INDEX, "")
    return int(text) if is_count(text) else None


class Indexes:
    """A set of indexes. It is kept as ranges, since "0-2000000000" is a valid text."""

    def __init__(self, text: str | None = None, below: int = 2**31) -> None:
        """Create the set, dropping indexes of `below` or more, since `completions` can shrink."""
        self._bounds: list[int] = []
        """Start and stop of each range, ascending."""
        for part in filter(None, (text or "").split(",")):
            first, _, last = part.partition("-")
            self._add(int(first), min(int(last or first) + 1, below))

    def _add(self, start: int, stop: int) -> None:
        if start < stop:
            left = bisect_left(self._bounds, start)
            right = bisect_right(self._bounds, stop)
            self._bounds[left:right] = [start, stop][
                left % 2 : 2 - right % 2
            ]  # odd: within a range

    def _ranges(self) -> Iterator[range]:
        return map(range, self._bounds[::2], self._bounds[1::2])

    def add(self, index: int) -> None:
        self._add(index, index + 1)

    def absent(self, below: int) -> Iterator[int]:
        """Iterate over the indexes that are not in the set, in ascending order."""
        stops = [*(start for start in self._bounds[::2] if start < below), below]
        gaps = map(range, [0, *self._bounds[1::2]], stops)
        return chain.from_iterable(gaps)

    def __or__(self, other: Indexes) -> Indexes:
        return Indexes(f"{self},{other}")

    def __contains__(self, index: int | None) -> bool:
        return index is not None and bisect_right(self._bounds, index) % 2 == 1

    def __len__(self) -> int:
        return sum(map(len, self._ranges()))

    def __str__(self) -> str:
        return ",".join(
            f"{each[0]}-{each[-1]}" if len(each) > 2 else ",".join(map(str, each))
            for each in self._ranges()
        )
