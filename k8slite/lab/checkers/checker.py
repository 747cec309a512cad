"""The base class of all checkers. Pure."""

from __future__ import annotations

import contextlib
from abc import ABC, abstractmethod
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from typing import ClassVar, Final, Self

import attrs

from k8slite.grammar.fields import TEXT, Type, option, record
from k8slite.lab.journal import Journal
from k8slite.lab.journal.verdict import Cause, Check, Measurement, Result, Subject, Violation
from k8slite.lab.targets.apps import App

_UNPROCESSED_OPTION: Final = type(attrs.field())


@attrs.frozen(kw_only=True)
class Checker(ABC):
    """Judges one property of a run from its journal.

    A subclass sets `kind` and implements `check`. If it has options, it declares them with
    `option` and is decorated with `attrs.frozen(kw_only=True)`; they are its fields in `expect`.
    """

    kind: ClassVar[str]
    """The checker's key in `expect`, and the name of its check unless the scenario gives one."""
    subject: ClassVar[Subject] = Subject.APPLICATION
    """What its checks are about."""
    always: ClassVar[bool] = False
    """Whether it judges every run, instead of those that list it in `expect`."""
    needs_cluster: ClassVar[bool] = True
    """If false, `always` includes the runs that do not check a cluster, such as a history file."""
    safety: ClassVar[bool] = False
    """Whether the records prove its violations, as for a lost write. Other failures are only
    inconclusive if the system was unhealthy before the faults, or the journal is damaged."""
    timed: ClassVar[bool] = False
    """Whether it limits a time, so that a machine without free CPUs can make it fail."""
    short: ClassVar[str] = ""
    """The option whose value may stand for the whole entry, as `max` does in `writeGap: 2s`."""

    name: str = option(TEXT, "the name of this check in the verdict", "")
    position: int = attrs.field(default=-1, eq=False, repr=False)
    """Its index in `expect`. `judge` sets it."""

    def __init_subclass__(cls) -> None:
        if "kind" in vars(cls) and cls.check is Checker.check:
            raise TypeError(f"the checker {cls.__name__} needs a method check(self, journal)")

    @property
    def sees_data(self) -> bool:
        """Whether it can notice that data is lost. The headline warns if no checker can."""
        return not self.timed

    @property
    def virtual_address(self) -> str:
        """The virtual address that the cluster must provide for this check, or ""."""
        return ""

    @abstractmethod
    def check(self, journal: Journal) -> Check | Iterable[Check]:
        """Judge a run. It reads nothing but the journal, so that the run can be judged again.

        A checker that always applies returns no check for a run that does not concern it.
        """

    def check_references(self, loads: Collection[str], faults: Collection[str]) -> None:  # noqa: B027
        """Raise Invalid if an option names none of the scenario's loads or faults."""

    def check_apps(self, apps: Mapping[str, App]) -> None:  # noqa: B027
        """Raise Invalid if an option names none of the scenario's applications."""

    def conclude(
        self,
        claim: str,
        violations: Iterable[Violation] = (),
        measurements: Sequence[Measurement] = (),
        doubt: str = "",
        remark: str = "",
        cause: Cause | None = None,
    ) -> Check:
        """Build a check from a checker's findings.

        It fails with the first violation, is inconclusive if there is a `doubt`, and otherwise
        passes with `claim`. `cause` classifies the doubt.
        """
        check = conclude(self.name or self.kind, claim, violations, measurements, doubt, cause)
        return attrs.evolve(check, subject=self.subject, timed=self.timed, remark=remark)

    def result(self, result: Result, text: str) -> Check:
        """A check with this result, and without measurements."""
        return attrs.evolve(self.conclude(text), result=result)

    def skip(self, why: str) -> Check:
        """Return a skipped check, with the reason why it does not apply to this run."""
        return self.result(Result.SKIPPED, why)

    @classmethod
    def entry_type(cls) -> Type:
        """Return the field type of this checker's entry in `expect`."""
        if any(isinstance(each, _UNPROCESSED_OPTION) for each in vars(cls).values()):
            raise TypeError(f"{cls.__name__} has options, so it needs @attrs.frozen(kw_only=True)")
        return record(cls, short=cls.short)

    @classmethod
    def entries(cls, journal: Journal) -> Iterator[Self]:
        """The readable entries of this kind in the `expect` of a run."""
        for written in journal.run.expect:
            with contextlib.suppress(KeyError, ValueError):
                yield cls.entry_type().read(written[cls.kind])


def conclude(
    name: str,
    claim: str,
    violations: Iterable[Violation] = (),
    measurements: Sequence[Measurement] = (),
    doubt: str = "",
    cause: Cause | None = None,
) -> Check:
    """Like `Checker.conclude`, for a check of this name."""
    first = min(violations, key=lambda violation: violation.t, default=None)
    if first is not None:
        return Check(name, Result.FAIL, first.text, measurements, first, cause=first.cause)
    if doubt:
        return Check(name, Result.INCONCLUSIVE, doubt, measurements, cause=cause)
    return Check(name, Result.PASS, claim, measurements)
