"""Runs simulations on all usable CPUs, each in a new fork, so that none leaves state behind."""

from __future__ import annotations

from collections.abc import Callable, Generator, Iterable
from typing import TypeVar

from k8slite.lab.experiments import capacity
from k8slite.lab.experiments.pool import Pool, WorkerFailed

A = TypeVar("A")
T = TypeVar("T")


def in_parallel(
    function: Callable[[A], T], items: Iterable[A], jobs: int | None = None
) -> Generator[T, None, None]:
    """Yield the results for the items, in their order. Closing the generator kills the workers.

    Raises WorkerFailed, or the Invalid that the function has raised.
    """
    with Pool[A, T](lambda item, _: function(item), is_simulated=True) as pool:
        for _, result in pool.run(items, capacity.Admission(jobs or capacity.cores())):
            if isinstance(result, WorkerFailed):
                raise result
            yield result
