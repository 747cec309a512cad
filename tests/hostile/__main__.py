"""`python -m tests.hostile [PATTERN]` tries all fields, or those with a matching path."""

from __future__ import annotations

import logging
import multiprocessing
import os
import re
import resource
import signal
import sys
import traceback
from collections.abc import Sequence
from functools import cache

from tests.hostile.assault import BATCH, Case, cases, simulate
from tests.unforeseen import nothing_unforeseen

MEMORY_BYTES_MAX = 3 << 30
PATIENCE_SECONDS = 20


def _give_up(*_: object) -> None:
    raise RuntimeError(f"still busy after {PATIENCE_SECONDS} s")


def attempt(batch: Sequence[Case]) -> tuple[int, str]:
    """The number of accepted objects, and the failure if there is one."""
    logging.disable(logging.WARNING)
    resource.setrlimit(resource.RLIMIT_AS, (MEMORY_BYTES_MAX, MEMORY_BYTES_MAX))
    signal.signal(signal.SIGALRM, _give_up)
    signal.alarm(PATIENCE_SECONDS)
    try:
        with nothing_unforeseen():
            return simulate(batch), ""
    except Exception as error:  # any error is a finding: it is printed, and the exit code is 1
        while isinstance(error, ExceptionGroup):
            error = error.exceptions[0]
        where = "".join(traceback.format_tb(error.__traceback__)[-3:])
        return 0, f"{batch[0].title} to {batch[-1].title}: {error!r:.200}\n{where}"
    finally:
        signal.alarm(0)


@cache
def chosen() -> list[Case]:
    return [case for case in cases() if re.match("".join(sys.argv[1:]), case.title)]


def _attempt_from(first: int) -> tuple[int, str]:
    return attempt(chosen()[first : first + BATCH])


def main() -> int:
    starts = range(0, len(chosen()), BATCH)
    accepted = failures = 0
    with multiprocessing.get_context("fork").Pool(os.cpu_count()) as pool:
        for count, failure in pool.imap_unordered(_attempt_from, starts):
            accepted += count
            failures += bool(failure)
            print(f"\n{failure}" if failure else ".", end="", flush=True)
    print(f"\n{len(chosen())} objects, {accepted} accepted; {failures} batches failed")
    return int(failures > 0)


if __name__ == "__main__":
    sys.exit(main())
