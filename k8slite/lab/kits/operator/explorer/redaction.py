"""Hides the Secrets' values that an operator has copied into other objects. Pure.

Runs are compared with the real values, so this happens only after a run has been judged.
"""

from __future__ import annotations

import attrs

from k8slite.lab import journal as j
from k8slite.lab.journal.files import changed_lines
from k8slite.lab.journal.secrets.hiding import Passwords
from k8slite.lab.kits.operator.explorer.findings import Bug, PlanResult


def redacted_result(result: PlanResult, passwords: Passwords) -> PlanResult:
    violated = result.violated
    if violated:
        diff = list(map(passwords.hide, violated.diff))
        violated = violated._replace(text=passwords.hide_in_message(violated.text), diff=diff)
    return attrs.evolve(
        result,
        reason=passwords.hide_in_message(result.reason),
        violated=violated,
        requests=list(map(passwords.hide, result.requests)),
        note=passwords.hide_in_message(result.note),
        journal=_with_digests(result.journal, passwords),
    )


def redacted_bug(bug: Bug, passwords: Passwords) -> Bug:
    return attrs.evolve(
        bug,
        sentence=passwords.hide_in_message(bug.sentence),
        diff=list(map(passwords.hide, bug.diff)),
        journal=_with_digests(bug.journal, passwords),
    )


def _with_digests(journal: bytes, passwords: Passwords) -> bytes:
    """Replace the values with digests, so that `chaos report` still finds the same differences."""

    def change(record: j.Record) -> j.Record:
        match record:
            case j.ObjectChanged():
                return record._replace(object=passwords.digest_data(record.object))
            case j.OperatorRequest():
                return record._replace(request=passwords.digest_data(record.request))
            case j.Checkpoint():
                return record._replace(expected=passwords.digest_data(record.expected))
        return record

    return changed_lines(journal, change)
