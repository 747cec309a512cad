"""Ends a run once it has failed with a known cause, if nobody needs its cluster afterwards."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence

import trio

from k8slite.lab.checkers import judge
from k8slite.lab.journal import Journal, Record
from k8slite.lab.journal.verdict import Result, Verdict


class Decided(Exception):
    """Raised to skip the remaining steps and the recovery."""


def is_explained(verdict: Verdict) -> bool:
    """Whether a verdict is FAIL, and has a cause for each of its failures."""
    failed = [check for check in verdict.checks if check.result is Result.FAIL]
    has_causes = all(check.violation and check.violation.diagnoses for check in failed)
    return verdict.result is Result.FAIL and has_causes


class EarlyEnd:
    """A journal listener, which needs all records from the first on.

    `unwritten` returns the records that the run writes only at its end.
    """

    def __init__(self, unwritten: Callable[[], Sequence[Record]] = tuple) -> None:
        self._unwritten = unwritten
        self._records: list[Record] = []

    def saw_record(self, record: Record) -> None:
        self._records.append(record)

    async def is_decided(self, read_logs: Callable[[], Awaitable[None]]) -> bool:
        """Whether the run has failed already. Call it only while no fault is active.

        A fault must last until its own outcome is known, since that may change the cause.
        """
        if (await self._judge()).result is not Result.FAIL:
            return False
        await read_logs()  # Events and logs tell the cause
        return is_explained(await self._judge())

    async def _judge(self) -> Verdict:
        """Judge in a thread, so that the loads keep their schedule."""
        return await trio.to_thread.run_sync(judge, Journal([*self._records, *self._unwritten()]))
