"""Runs many seeds in parallel, in one worker process per core with low priority.

`python -m tests.sim.pool 0:20 [--story kv]` prints the trace hash of each seed in order and, on
stderr, how often each counted event occurred.
"""

from __future__ import annotations

import argparse
import contextlib
import logging
import multiprocessing
import os
import sys
import threading
import traceback
import warnings
from collections import Counter
from collections.abc import Iterable, Iterator
from concurrent.futures import ProcessPoolExecutor
from pathlib import Path
from typing import Any, NamedTuple

from tests.sim import aging, bulk, operating, reshaping, scenario, strangers

STORIES: dict[str, Any] = {
    "kv": scenario,
    "bulk": bulk,
    "aging": aging,
    "reshaping": reshaping,
    "operating": operating,
    "strangers": strangers,
}


class Played(NamedTuple):
    """The result of a seed; `failure` is empty on success."""

    seed: int
    reached: Counter[str]
    trace_hash: str
    failure: str


def play_one(story: str, seed: int) -> Played:
    """Run one seed in this process. A failure is returned, not raised."""
    try:
        outcome = STORIES[story].play(seed)
    except (Exception, BaseExceptionGroup) as error:
        told = "".join(traceback.format_exception(error))
        replay = f"replay: python -m tests.sim.replay {seed} --story {story}"
        return Played(seed, Counter(), "", f"{told}\n{replay}\n")
    return Played(seed, outcome.result.reached, outcome.trace_hash, "")


def _begin() -> None:
    """Set up a worker: warnings are errors, no logging, low priority.

    It ends with its parent process, even if that is killed.
    """
    # Linux shares the processor between sessions first, so the nice value of the session counts.
    os.setsid()
    os.nice(19)
    with contextlib.suppress(OSError):
        Path("/proc/self/autogroup").write_text("19")
    warnings.simplefilter("error")
    logging.disable(logging.CRITICAL)
    threading.Thread(target=_end_with_parent, daemon=True).start()


def _end_with_parent() -> None:
    parent = multiprocessing.parent_process()
    if parent is not None:
        parent.join()
        os._exit(1)


class Pool:
    """Worker processes, which end with the context."""

    def __init__(self) -> None:
        spawn = multiprocessing.get_context("spawn")  # trio's and pytest's state stays here
        self._workers = ProcessPoolExecutor(os.cpu_count(), spawn, _begin)

    def __enter__(self) -> Pool:
        return self

    def __exit__(self, *error: object) -> None:
        self._workers.shutdown(cancel_futures=True)

    def play(self, story: str, seeds: Iterable[int]) -> Iterator[Played]:
        """Run the seeds in parallel; yields the results in their order."""
        futures = [self._workers.submit(play_one, story, seed) for seed in seeds]
        for future in futures:
            yield future.result()


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("seeds", help="FIRST:LAST")
    parser.add_argument("--story", choices=sorted(STORIES), default="kv")
    arguments = parser.parse_args()
    first, _, last = arguments.seeds.partition(":")
    failed = 0
    reached: Counter[str] = Counter()
    with Pool() as pool:
        for played in pool.play(arguments.story, range(int(first), int(last))):
            sys.stdout.write(f"{played.seed} {played.trace_hash}\n")
            sys.stderr.write(played.failure)
            failed += bool(played.failure)
            reached.update(played.reached)
    sys.stderr.write(", ".join(f"{name} {n}" for name, n in sorted(reached.items())) + "\n")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
