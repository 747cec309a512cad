"""The cause of a failure, with its fix. Pure."""

from __future__ import annotations

import enum
from collections.abc import Iterable
from typing import Any, Self

from attrs import field, frozen

from k8slite.lab.journal.fixes import Change, Fix, as_fix, change_to_json


class Causes(enum.StrEnum):
    """The base of the lists of causes, from which `make docs` generates the manual's tables.

    A member is declared as `NAME = "nameInJson", "What happened.", "The usual fix."`.
    """

    evidence: str
    usual_fix: str

    def __new__(cls, name: str, evidence: str = "", usual_fix: str = "", *_: str) -> Self:
        member = str.__new__(cls, name)
        member._value_ = name
        member.evidence = evidence
        member.usual_fix = usual_fix
        return member


@frozen
class Diagnosis:
    """Why requests failed or a workload stayed down, according to the journal."""

    cause: str
    """A stable identifier, such as `terminatingPod`, which a subclass of `Causes` declares."""
    text: str
    remedy: Fix = field(default=Fix(), alias="fix", converter=as_fix)
    depends_on_speed: bool = False
    """Whether a busy machine can bring it about."""
    requests: int = 0
    """How many of the offending requests it explains."""
    workload: str = ""
    """The workload that has the flaw, as NAMESPACE/NAME, if the cause lies in one."""

    @property
    def fix(self) -> str:
        return str(self.remedy)

    @property
    def changes(self) -> tuple[Change, ...]:
        return self.remedy.changes

    @property
    def key(self) -> tuple[str, str]:
        """A verdict has one diagnosis for each cause and workload."""
        return self.cause, self.workload

    def to_json(self) -> dict[str, Any]:
        return {
            "cause": str(self.cause),
            "text": self.text,
            "fix": self.fix,
            "requests": self.requests,
            "workload": self.workload or None,
            "changes": [change_to_json(change) for change in self.changes],
        }


def distinct(diagnoses: Iterable[Diagnosis]) -> list[Diagnosis]:
    """Keep the first diagnosis of each cause and workload."""
    first: dict[tuple[str, str], Diagnosis] = {}
    for diagnosis in diagnoses:
        first.setdefault(diagnosis.key, diagnosis)
    return list(first.values())
