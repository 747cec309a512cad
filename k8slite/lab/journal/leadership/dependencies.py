"""Lists what a leader's clients need besides the leader, whose outage explains a silence. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Set
from typing import NamedTuple

from k8slite.lab.journal import (
    ClientStarted,
    FaultSpan,
    Journal,
    LoadStarted,
    Readiness,
    RoleChanged,
)
from k8slite.lab.journal.traits import Trait


class Dependency(NamedTuple):
    """Components or pods, of which the clients need `running_min` to be running."""

    names: Set[str]
    running_min: int = 1

    def is_down_under(self, faults: Iterable[FaultSpan]) -> bool:
        """Whether these faults together certainly leave too few running."""
        stops = (span for span in faults if span.has(Trait.STOPS | Trait.SHUTS_DOWN))
        stopped = {target.removeprefix("pod/") for span in stops for target in span.fault.targets}
        return bool(self.names) and len(self.names - stopped) < self.running_min


def of_api_clients(journal: Journal) -> list[Dependency]:
    """A client of the API, such as a Lease's holder, needs a quorum and one API server."""
    names = {seen.name for seen in journal.of(Readiness) if seen.kind == "component"}
    names.update(target for span in journal.faults for target in span.fault.targets)
    return [_quorum(journal), Dependency({name for name in names if name.startswith("apiserver")})]


def of_store_clients(journal: Journal) -> list[Dependency]:
    """A `store` load needs only a quorum. Other loads reach the store through the API."""
    is_direct = any(started.kind == "store" for started in journal.of(LoadStarted))
    return [_quorum(journal)] if is_direct else of_api_clients(journal)


def of_application_clients(journal: Journal, app: str) -> list[Dependency]:
    """An application's clients need their own pods. What the application needs is unknown."""
    loads = {started.load for started in journal.of(LoadStarted) if started.app == app}
    return [Dependency({each.pod for each in journal.of(ClientStarted) if each.load in loads})]


def _quorum(journal: Journal) -> Dependency:
    members = {role.member for role in journal.of(RoleChanged)}
    return Dependency(members, len(members) // 2 + 1)
