"""Makes a check from what was found. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from k8slite.lab.journal.verdict import Check, Measurement, Result, Violation

__all__ = ["conclude"]


def conclude(
    name: str,
    claim: str,
    violations: Iterable[Violation] = (),
    measurements: Sequence[Measurement] = (),
    doubt: str = "",
) -> Check:
    """A check that fails with its first violation, and otherwise passes unless there is a doubt."""
    first = min(violations, key=lambda violation: violation.t, default=None)
    if first is not None:
        return Check(name, Result.FAIL, first.text, measurements, first)
    if doubt:
        return Check(name, Result.INCONCLUSIVE, doubt, measurements)
    return Check(name, Result.PASS, claim, measurements)
