"""Awaitable fault handles, which `SimCluster` returns to its async callers."""

from __future__ import annotations

from collections.abc import Callable, Generator
from typing import Any, Self

import trio

from k8slite.lab.faults.injection import Injection
from k8slite.lab.faults.methods import ActiveFault, FaultMethods
from netsim import SimHost


class AwaitableFault(ActiveFault):
    """A fault that has begun. Awaiting it only lets other tasks run, and gives the fault."""

    def __await__(self) -> Generator[Any, None, Self]:
        yield from trio.lowlevel.checkpoint().__await__()  # noqa: ASYNC105
        return self


class RestartUnlessAwaited(AwaitableFault):
    """A graceful restart that begins when it is first used, or when the caller next waits.

    If the caller awaits it instead, it asked to start a host that already runs: nothing happens.
    """

    def __init__(
        self, cluster: FaultMethods, names: list[str], begin: Callable[[], ActiveFault], on: SimHost
    ) -> None:
        list.__init__(self, names)
        self._cluster = cluster
        self._begin = begin
        self._injection: Injection | None = None
        self._is_awaited = False
        on.start(self._begin_soon)

    @property
    def injection(self) -> Injection:
        if self._injection is None:
            self._injection = self._begin().injection
        return self._injection

    @injection.setter
    def injection(self, value: Injection) -> None:
        self._injection = value

    async def _begin_soon(self) -> Injection | None:
        return None if self._is_awaited else self.injection

    def __await__(self) -> Generator[Any, None, Self]:
        self._is_awaited = True
        return super().__await__()
