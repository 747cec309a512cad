"""Arms the faults that target an application's first start, and monitors that start."""

from __future__ import annotations

import contextlib
from collections.abc import AsyncIterator, Sequence
from typing import Final

import attrs
import trio

from k8slite.grammar.fields import duration_text
from k8slite.lab.journal import JournalWriter
from k8slite.lab.journal.fault_records import NeverServed
from k8slite.lab.runner.nemesis import Nemesis, RunningFault
from k8slite.lab.runner.observers import Observers
from k8slite.lab.scenario.steps import Inject, Step, walk
from k8slite.lab.scenario.values import Scenario
from k8slite.lab.targets.apps import AppPods
from k8slite.lab.targets.notation import Target
from k8slite.lab.workloads import NotReady
from k8slite.lab.world import CannotInject
from raftkv.base.nursery import open_background

LOOK_SECONDS: Final = 0.2
PATIENCE_SECONDS: Final = 60.0
"""What the loads get beyond `setupTimeout` if no fault strikes, since they have no limit here."""


@attrs.define
class FirstStart:
    """The first start of a run. Made by `open_first_start`."""

    faults: list[RunningFault] = attrs.Factory(list)
    has_served: bool = False
    """Set by the runner when the loads have begun."""

    @property
    def may_be_hit(self) -> bool:
        """Whether the setup must leave it to this class to give up."""
        return not all(each.only_observes for each in self.faults)

    @property
    def healed(self) -> float | None:
        """The time at which the last triggered fault was healed, or None if none has been."""
        return max((each.end for each in self.faults if each.healed.is_set()), default=None)


@contextlib.asynccontextmanager
async def open_first_start(
    scenario: Scenario,
    steps: Sequence[Step],
    nemesis: Nemesis,
    observers: Observers,
    journal: JournalWriter,
) -> AsyncIterator[FirstStart]:
    """Arm the steps marked `start: first` for the duration of a block that runs the setup.

    If the application does not serve within `recoveryTimeout` after such a fault, that is recorded,
    and the block ends with NotReady.
    """
    start = FirstStart()

    async def whole_apps(targets: list[AppPods]) -> list[Target]:
        return [app.selection for each in targets for app in scenario.apps if app.name == each.app]

    nemesis.find_pods = whole_apps
    for _, step in walk(tuple(steps)):
        if isinstance(step, Inject) and step.is_at_first_start:
            with contextlib.suppress(CannotInject):  # its record makes the run inconclusive
                start.faults.append(await nemesis.start(step.fault, step.name))
    if not start.may_be_hit:
        yield start
        return
    async with open_background() as nursery:
        nursery.start_soon(_watch, start, scenario, observers, journal)
        yield start


async def _watch(
    start: FirstStart, scenario: Scenario, observers: Observers, journal: JournalWriter
) -> None:
    limit = journal.now() + scenario.setup_timeout + PATIENCE_SECONDS
    while not start.has_served:
        if start.healed is None and journal.now() > limit:
            raise NotReady("the application does not serve, although no fault has struck yet")
        if start.healed is not None and journal.now() > start.healed + scenario.recovery_timeout:
            await observers.read_logs()
            journal.write(NeverServed(start.healed, journal.now()))
            waited = duration_text(scenario.recovery_timeout)
            raise NotReady(f"the application does not serve {waited} after a fault at its start")
        await trio.sleep(LOOK_SECONDS)
