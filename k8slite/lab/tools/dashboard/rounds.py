"""The results of checking an application's data, which is done in rounds. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Any

import attrs

from k8slite.lab.journal.verdict import Check, Result


@attrs.define
class Rounds:
    """Keeps the latest results, and each earlier one that did not pass.

    A round judges only its own calls, so its PASS says nothing about an earlier loss.
    """

    results: Sequence[dict[str, Any]] = ()
    """As JSON, with the oldest first."""

    def add(self, start: float, end: float, checks: Iterable[Check]) -> None:
        """Add the checks of the calls that were made from `start` to `end`."""
        kept = (r for r in self.results if r["result"] not in (Result.PASS, Result.SKIPPED))
        added = (
            {"start": start, "end": end, "result": check.result.value, "text": check.text}
            for check in checks
        )
        self.results = [*kept, *added]
