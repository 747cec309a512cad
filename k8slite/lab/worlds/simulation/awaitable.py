"""Awaitable fault handles, which `SimCluster` returns to its async callers."""

from __future__ import annotations

from collections.abc import Generator
from typing import Any, Self

import trio

from k8slite.lab.faults.methods import ActiveFault


class AwaitableFault(ActiveFault):
    """A fault that has begun. Awaiting it only lets other tasks run, and gives the fault."""

    def __await__(self) -> Generator[Any, None, Self]:
        yield from trio.lowlevel.checkpoint().__await__()  # noqa: ASYNC105
        return self
