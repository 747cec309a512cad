"""Compares a verdict with the truth."""

from typing import NamedTuple

TOLERANCE_SECONDS = 1.0


class Score(NamedTuple):
    result: str
    mistakes: list[str]
    """Any of "wrong PASS", "wrong FAIL", "inconclusive", "wrong cause" and "wrong duration"."""
    error: float
    """The largest difference between a measured and a true duration."""


def score(case, truth, verdict):
    result = verdict.result.value
    mistakes = []
    if result not in ("pass", "fail"):
        mistakes.append("inconclusive")
    elif result != truth.result:
        mistakes.append(f"wrong {result.upper()}")
    violations = (check.violation for check in verdict.checks if check.violation)
    causes = {diagnosis.cause for violation in violations for diagnosis in violation.diagnoses}
    if result == "fail" and causes != {case.cause} - {""}:
        mistakes.append("wrong cause")
    failovers = [failover.total for failover in verdict.failovers if failover.role == "ctl"]
    measured = (m for check in verdict.checks for m in check.measurements)
    overlaps = [m.value for m in measured if m.name == "two at once"]
    pairs = [(truth.failover, failovers), (truth.overlap, overlaps)]
    error = max(
        (abs(true - max(ours, default=0)) for true, ours in pairs if true is not None), default=0
    )
    if error > TOLERANCE_SECONDS:
        mistakes.append("wrong duration")
    return Score(result, mistakes, error)
