"""Compares what k8slite said about a test with the truth."""

from typing import NamedTuple

from k8slite.lab.checkers import judge
from k8slite.lab.journal import read_journal
from tests.accuracy.programs.catalog import PROGRAMS

MISTAKES = ("wrong PASS", "wrong FAIL", "wrong cause", "untested advice", "fix failed")


class Answer(NamedTuple):
    result: str
    fixes: dict[str, str]
    """The printed fix for each cause."""
    reason: str = ""


def answer_in(row):
    """Read one test of `k8slite chaos leader --output json`."""
    fixes = {diagnosis["cause"]: diagnosis["fix"] for diagnosis in row["diagnoses"]}
    return Answer(row["result"], fixes, row["reason"])


def judged_again(journal_file):
    verdict = judge(read_journal(journal_file))
    violations = [check.violation for check in verdict.checks if check.violation]
    fixes = {found.cause: found.fix for violation in violations for found in violation.diagnoses}
    return Answer(verdict.result.value, fixes, verdict.decisive.text if verdict.decisive else "")


def score(program, truth, answer):
    """Return "right", "inconclusive", "unknown truth" or the gravest of the `MISTAKES`."""
    is_decided = answer.result in ("pass", "fail")
    if is_decided and truth.result not in (answer.result, "unknown"):
        return f"wrong {answer.result.upper()}"
    if answer.result != "pass" and answer.fixes.keys() - truth.causes.keys():
        return "wrong cause"
    if not is_decided:
        return "inconclusive"
    if truth.result == "unknown":
        return "unknown truth"
    return "right" if answer.result == "pass" else _score_of_failure(program, answer)


def _score_of_failure(program, answer):
    if not answer.fixes:
        return "wrong cause"
    if any(other.fixed_by == program.name for other in PROGRAMS.values()):
        return "fix failed"
    followed = {cause for cause, words in program.advice if words in answer.fixes.get(cause, "")}
    return "right" if followed == answer.fixes.keys() else "untested advice"
