"""The interface of the observers that kits and plugins add to a run, and their table."""

from __future__ import annotations

from collections.abc import Mapping
from typing import ClassVar, Final, Protocol

import attrs
import trio

from k8slite.client.client import Client
from k8slite.lab.base.kits import of_kits
from k8slite.lab.base.table import Table
from k8slite.lab.journal import JournalWriter, Record
from k8slite.lab.journal.work_records import WorkWatched
from k8slite.lab.scenario.steps import AppCondition
from k8slite.lab.scenario.values import Scenario
from k8slite.lab.targets.pods import PodInfo
from k8slite.lab.world import World


class FollowedApp(Protocol):
    """What the runner knows of an application's pods and leader at this moment."""

    hit_at: float
    """When a fault last hit the leader."""
    watched: WorkWatched | None
    """How the leader's work is watched, if it is."""

    @property
    def deposed(self) -> PodInfo | None:
        """The leader that a fault has hit last, or else the first leader."""

    @property
    def wall_origin(self) -> float | None:
        """The wall-clock time at which the journal began. None unless the pods are inspected."""

    def all_pods(self) -> list[PodInfo]:
        """Its pods, including deleted pods whose containers still run."""

    def listed_pods(self) -> list[PodInfo]:
        """Its pods that the API still has."""

    def why_unready(self) -> str:
        """Name a pod that is not ready, or say why there is not exactly one leader; else ""."""

    def works(self) -> tuple[bool, str]:
        """Whether all pods run, one leads, and no observer has a doubt; and why not."""


@attrs.frozen(kw_only=True)
class ObserverContext:
    """The resources available to an observer."""

    scenario: Scenario
    world: World
    api: Client
    """A client of the cluster's API. Its requests fail while a fault keeps the API down."""
    journal: JournalWriter
    nursery: trio.Nursery
    """Runs background tasks, which are cancelled when the run ends."""
    apps: Mapping[str, FollowedApp]
    """The pods and leaders of the scenario's applications, by name, from `wait_ready` on."""


class Observer:
    """Records what a checker needs to know, beside the loads of a run.

    A subclass sets `kind`, and overrides the methods that it needs. The runner makes one instance
    for each run, and awaits `prepare`, `wait_ready`, `recover` and `finish` in this order. A run
    that ends early skips the rest of them.
    """

    kind: ClassVar[str]
    """Its name among the observers."""

    def __init__(self, context: ObserverContext) -> None:
        self.context = context

    @classmethod
    def with_checks(cls, scenario: Scenario, world: World) -> Scenario:
        """Return the scenario with the entries of `expect` that this cluster always gets."""
        return scenario

    @classmethod
    def wanted(cls, scenario: Scenario, world: World) -> bool:
        """Whether a run needs this observer. By default, every run does."""
        return True

    async def prepare(self) -> None:
        """Begin before the setup is applied."""

    async def wait_ready(self, seconds: float) -> None:
        """Begin once the setup is ready. The loads wait for it, so return within `seconds`."""

    def saw_record(self, record: Record) -> None:
        """Take note of a record that was just written. This must not block."""

    def condition(self, until: AppCondition) -> tuple[bool, str] | None:
        """Say whether the condition of a `wait` step holds, and why not. None if it is unknown."""
        return None

    async def recover(self, seconds: float) -> None:
        """Wait up to `seconds` until the subject works again, after all faults were healed."""

    def doubt(self, app: str) -> str:
        """Say what must still be observed before an application counts as recovered, or ""."""
        return ""

    async def app_recovered(self, app: str) -> None:
        """Record the state of an application that has recovered."""

    async def finish(self) -> None:
        """Record the final state. The loads stop afterwards."""


OBSERVERS: Final[Table[Observer]] = Table(Observer, "k8slite.observers", lambda: of_kits(Observer))
