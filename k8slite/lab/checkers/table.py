"""The table of all checkers, and the format of `expect` that follows from it. Pure."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from typing import Final

from k8slite.grammar.fields import Type, at, one_of
from k8slite.lab.base.kits import of_kits
from k8slite.lab.base.table import Table
from k8slite.lab.checkers.application.ready import ApplicationReady
from k8slite.lab.checkers.checker import Checker
from k8slite.lab.checkers.conditions.command import CommandProbe
from k8slite.lab.checkers.conditions.http import HttpProbe
from k8slite.lab.checkers.conditions.object_state import ObjectState
from k8slite.lab.checkers.control_plane.checksums import Checksums
from k8slite.lab.checkers.control_plane.healthy import Healthy
from k8slite.lab.checkers.control_plane.leaders import Leaders
from k8slite.lab.checkers.control_plane.leases import Leases
from k8slite.lab.checkers.control_plane.linearizable import Linearizable
from k8slite.lab.checkers.control_plane.lost_writes import LostWrites
from k8slite.lab.checkers.control_plane.watches import Watches
from k8slite.lab.checkers.control_plane.writes import Writes
from k8slite.lab.checkers.findings import Findings
from k8slite.lab.checkers.histories.history import HistoryChecker
from k8slite.lab.checkers.limits.errors import Errors
from k8slite.lab.checkers.limits.latency import Latency
from k8slite.lab.checkers.limits.limit import Outage
from k8slite.lab.checkers.limits.recovery import Recovery
from k8slite.lab.checkers.limits.write_gap import WriteGap
from k8slite.lab.checkers.run.baseline import Baseline
from k8slite.lab.checkers.run.completion import Completion
from k8slite.lab.checkers.run.egress import Egress
from k8slite.lab.checkers.run.faults import FaultsTookEffect
from k8slite.lab.checkers.run.load import EnoughLoad
from k8slite.lab.checkers.run.mixed_versions import MixedVersions
from k8slite.lab.checkers.run.overlap import Overlap
from k8slite.lab.checkers.run.postponements import TimeoutsKept
from k8slite.lab.checkers.run.untested import Untested

CHECKERS: Final[Table[Checker]] = Table(
    Checker,
    "k8slite.checkers",
    lambda: [
        Completion,
        Baseline,
        Egress,
        FaultsTookEffect,
        Overlap,
        EnoughLoad,
        TimeoutsKept,
        Writes,
        Linearizable,
        Watches,
        Leaders,
        Checksums,
        Leases,
        Healthy,
        ApplicationReady,
        *of_kits(Checker),
        Findings,
        WriteGap,
        Recovery,
        Latency,
        Errors,
        Outage,
        LostWrites,
        MixedVersions,
        Untested,
        ObjectState,
        HttpProbe,
        CommandProbe,
    ],
)

CONDITIONS: Final[Mapping[str, Type]] = {
    cls.kind: cls.entry_type() for cls in (ObjectState, HttpProbe, CommandProbe)
}
"""The entries that the runner can probe, so that a step can wait for them."""


def always_applied() -> list[str]:
    """The words of the checkers that judge every run."""
    return [kind for kind, cls in CHECKERS.items() if cls.always]


def history_checkers() -> list[HistoryChecker]:
    """The checkers of the calls of applications' clients, including those of plug-ins."""
    return [cls() for cls in CHECKERS.values() if issubclass(cls, HistoryChecker)]


def expect_entry() -> Type:
    """The type of an entry of `expect`, with the checkers that the table has now."""
    kinds = {kind: cls.entry_type() for kind, cls in CHECKERS.items() if not cls.always}
    return one_of("expectation", kinds, lambda checker: checker.kind)


EXPECTATION: Final = Type(
    lambda written: expect_entry().read(written),
    {"$ref": "#/definitions/expectation"},
    lambda checker: {checker.kind: checker.entry_type().write(checker)},
)
"""Like `expect_entry()`, but it consults the table at each use."""


def check_references(
    expect: Sequence[Checker], loads: Collection[str], faults: Collection[str]
) -> None:
    """Raise Invalid for an entry that names a load or fault which the scenario lacks.

    `loads` and `faults` have both the names and the kinds. The path begins with the entry's index.
    """
    for index, checker in enumerate(expect):
        with at(index, checker.kind):
            checker.check_references(loads, faults)
