"""The cases of the fault matrix, and their results. Pure."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Final, NamedTuple

from attrs import frozen

from k8slite.cluster.timings import DEFAULT, FAST, Timings

__all__ = ["FAULTS", "TARGETS", "TIMINGS", "Case", "Result", "Target", "cases"]

TIMINGS: Final = {"default": DEFAULT, "fast": FAST}
FAULTS: Final = ("kill", "pause", "partition", "partition-store", "drop", "delay", "fill")
"""The actions of `k8slite chaos` with their defaults. `partition-store` cuts an API server off from
the store only."""
CONTROL_PLANE: Final = ("raft", "apiserver", "scheduler", "controller-manager")


class Target(NamedTuple):
    """The roles of one control plane that are hit, and whether they are the leaders. An API server
    is always the one that the components are using."""

    roles: tuple[str, ...]
    leads: bool


TARGETS: Final = {
    "raft-leader": Target(("raft",), leads=True),
    "raft-follower": Target(("raft",), leads=False),
    "apiserver": Target(("apiserver",), leads=False),
    "scheduler-leader": Target(("scheduler",), leads=True),
    "scheduler-standby": Target(("scheduler",), leads=False),
    "controller-manager-leader": Target(("controller-manager",), leads=True),
    "controller-manager-standby": Target(("controller-manager",), leads=False),
    "control-plane-with-leaders": Target(CONTROL_PLANE, leads=True),
    "control-plane-without-leaders": Target(CONTROL_PLANE, leads=False),
}


class Case(NamedTuple):
    """Keys of TIMINGS and TARGETS, and one of FAULTS."""

    timings: str
    target: str
    fault: str

    @property
    def is_possible(self) -> bool:
        roles = TARGETS[self.target].roles
        if self.fault == "partition-store":
            return roles == ("apiserver",)
        return self.fault != "fill" or "raft" in roles

    def step(self, hit: Sequence[str]) -> dict[str, Any]:
        """Its fault on these components, as the step of a scenario."""
        if self.fault == "partition-store":
            return {"partition": {"target": hit, "peers": "raft-all"}}
        return {self.fault: {"target": hit}}

    @property
    def table(self) -> Timings:
        return TIMINGS[self.timings]

    @property
    def on_request_path(self) -> bool:
        """Whether requests pass through what is hit."""
        return not {"raft", "apiserver"}.isdisjoint(TARGETS[self.target].roles)


def cases() -> list[Case]:
    """All possible cases."""
    every = (Case(a, b, c) for a in TIMINGS for b in TARGETS for c in FAULTS)
    return [case for case in every if case.is_possible]


@frozen
class Result:
    """`gap_seconds`: the longest time that a write needed to succeed, including its retries. The
    first write begins with the fault. `violations`: the promises that were broken."""

    case: Case
    gap_seconds: float
    violations: tuple[str, ...]
