"""Runs one scenario in one world and writes its journal, which is checked separately.

setup:     wait until the cluster is healthy, apply the manifests, wait until they are ready
steps:     start the loads, then the steps
recovery:  heal all faults, wait until the cluster is healthy again, read the final state
"""

from __future__ import annotations

import contextlib
import math
import os
from collections.abc import AsyncIterator, Mapping, Sequence
from datetime import UTC, datetime
from typing import Any, Final

import attrs
import trio

from k8slite.cluster.health.probe import WAITING_FOR_NETWORK
from k8slite.cluster.settings.timings import Timings
from k8slite.lab.base.user_code import first_error, user_error
from k8slite.lab.checkers.table import CHECKERS, always_applied
from k8slite.lab.faults.world import FaultWorld
from k8slite.lab.journal import End, JournalWriter, Phase, Run, Step
from k8slite.lab.journal.egress_records import EgressBlocked
from k8slite.lab.journal.fault_records import EndedEarly
from k8slite.lab.journal.secrets.hiding import Passwords
from k8slite.lab.objects.client import ManifestRefused, ObjectClient
from k8slite.lab.runner.early_end import Decided, EarlyEnd
from k8slite.lab.runner.first_start import open_first_start
from k8slite.lab.runner.nemesis import open_nemesis
from k8slite.lab.runner.observers import Observers, open_observers
from k8slite.lab.runner.observers.realism import record_settings
from k8slite.lab.runner.secrets import reading_secrets
from k8slite.lab.runner.setup import Setup, set_up
from k8slite.lab.runner.steps import run_steps
from k8slite.lab.scenario.addresses import check_subnet
from k8slite.lab.scenario.format import mapping_of
from k8slite.lab.scenario.observer import OBSERVERS
from k8slite.lab.scenario.passwords import documents_of, shown_expectation
from k8slite.lab.scenario.steps import Step as ScenarioStep
from k8slite.lab.scenario.steps import Wait, expand
from k8slite.lab.scenario.values import Scenario
from k8slite.lab.workloads import NotReady, open_loads
from k8slite.lab.workloads.loads import Loads, setting_up
from k8slite.lab.workloads.workload import LoadClient
from k8slite.lab.world import BlocksEgress, HasAddresses, TracksFlows, WorldError
from k8slite.pinned_code import require_unchanged
from raftkv.base.nursery import open_background
from raftkv.base.version import VERSION

HEALTHY_SECONDS: Final = 30.0
MARGIN_SECONDS: Final = 1.0
"""Load runs for so long before the first step and after the recovery, to show what is normal."""
CLEAN_SECONDS: Final = 10.0


async def run(
    scenario: Scenario,
    world: FaultWorld,
    journal: JournalWriter,
    *,
    seed: int = 0,
    command: str = "",
    about: Mapping[str, Any] | None = None,
    keep: bool = False,
    timings: Timings | None = None,
) -> None:
    """Run the scenario. However this ends, its faults are healed and the journal has an end.

    `command` repeats the run. `keep`: leave the objects that the scenario has created.
    `timings` are the cluster's, for the verdict's caveats.
    Raises Invalid for a mistake in the scenario that only the cluster can see.
    """
    header = _header(scenario, world, journal.passwords)
    if scenario.checks_cluster:
        for observer in OBSERVERS.values():
            scenario = observer.with_checks(scenario, world)
        expect = [shown_expectation(each, journal.passwords) for each in scenario.checkers]
        header = header._replace(expect=expect)
    about = {"k8slite": VERSION, **(about or {})}
    early_end = EarlyEnd(lambda: _blocked_egress(world, journal))
    if scenario.ends_early:
        journal.listeners.append(early_end.saw_record)
    journal.write(header._replace(seed=seed, command=command, about=about))
    if timings is not None:
        record_settings(timings, journal)
    try:
        try:
            async with reading_secrets(world, journal):
                if scenario.checks_cluster:
                    await _experiment(scenario, world, journal, seed, keep, early_end)
                else:
                    await _steps_only(scenario, world, journal, seed, keep)
        finally:
            for blocked in _blocked_egress(world, journal):
                journal.write(blocked)
            # After an upgrade nodes may refuse to start pods, which is not the application's fault.
            if world.kind != "simulation":
                require_unchanged()
    except BaseException as error:
        cause = first_error(error)
        if isinstance(cause, Decided):
            journal.write(EndedEarly(journal.now()))
            journal.write(End(journal.now()))
        elif isinstance(cause, NotReady):
            journal.write(Step(0.0, journal.now(), "not ready", str(cause), cause.cause or ""))
            journal.write(End(journal.now()))
        elif text := user_error(cause) or (isinstance(cause, WorldError) and str(cause)):
            journal.write(End(journal.now(), "error", text))
        elif isinstance(cause, Exception):
            journal.write(End(journal.now(), "error", f"{type(cause).__name__}: {cause}"))
            raise cause from None
        else:
            journal.write(End(journal.now(), "interrupted"))
            raise
    else:
        journal.write(End(journal.now()))
    finally:
        journal.hide_again()


def _blocked_egress(world: FaultWorld, journal: JournalWriter) -> Sequence[EgressBlocked]:
    return world.blocked_egress(journal.now()) if isinstance(world, BlocksEgress) else ()


def _header(scenario: Scenario, world: FaultWorld, passwords: Passwords) -> Run:
    """The first record, without the scenario's passwords. These are hidden from now on."""
    is_real = world.kind != "simulation"
    # Commands and clients inherit our environment, in which CI keeps its secrets.
    passwords.learn(*documents_of(scenario), dict(os.environ) if is_real else {})
    return Run(
        name=scenario.name,
        world=world.kind,
        started=datetime.fromtimestamp(world.host.now(), UTC).isoformat() if is_real else "",
        scenario=passwords.hide_document(mapping_of(scenario)),
        expect=[shown_expectation(each, passwords) for each in scenario.checkers],
        always=scenario.checks_cluster,
        # A checker that cannot be loaded may be one that always applies, so the run cannot pass.
        checkers=[*always_applied(), *CHECKERS.left_out],
    )


async def _experiment(
    scenario: Scenario,
    world: FaultWorld,
    journal: JournalWriter,
    seed: int,
    keep: bool,
    early_end: EarlyEnd,
) -> None:
    if isinstance(world, HasAddresses):
        check_subnet(scenario, world.node_subnet)
    directory = scenario.directory
    apps = scenario.apps
    steps = expand(scenario.steps, seed)
    journal.write(Phase(journal.now(), "setup"))
    async with (
        open_nemesis(world, journal, seed, directory) as nemesis,
        _open_objects(world, keep) as objects,
        open_observers(world, journal, scenario.checkers, directory) as observers,
    ):

        async def end_if_decided() -> None:
            if scenario.ends_early and await early_end.is_decided(observers.read_logs):
                await observers.record_settings()
                raise Decided

        if scenario.spares_control_plane:
            nemesis.is_relaxed = True
            observers.relax()
        await observers.prepare(scenario)
        await _wait_for_setup(world, observers)
        async with open_first_start(scenario, steps, nemesis, observers, journal) as start:
            if start.may_be_hit:  # it then decides when to give up
                scenario = attrs.evolve(scenario, setup_timeout=math.inf)
            setup = Setup(scenario, world, objects, journal)
            await setup.carry_out()

            async def until_ready(clients: Sequence[LoadClient]) -> None:
                await setup.finish()
                async with setting_up(clients, scenario.setup_timeout):
                    await observers.follow(apps, scenario.setup_timeout, clients)

            nemesis.find_pods = observers.resolve
            async with open_loads(
                scenario.loads,
                world,
                journal,
                seed,
                directory,
                apps,
                until_ready,
                start.may_be_hit,
                observers.pod_at,
            ) as loads:
                start.has_served, nemesis.before_fault = True, loads.before_fault
                await trio.sleep(_margin_before(steps) if apps else MARGIN_SECONDS)
                await _wait_healthy(world, observers)  # the setup or the load may be too much
                await observers.begin(scenario)
                journal.write(Phase(journal.now(), "steps"))
                async with nemesis.in_charge():
                    is_stuck = await run_steps(
                        *(steps, world, journal, nemesis, objects, directory),
                        observers.apps,
                        observers.successions,
                        disruptions=observers.disruptions,
                        condition=observers.condition,
                        after_faults=end_if_decided,
                    )
                await end_if_decided()
                if isinstance(world, TracksFlows):
                    await world.forget_dead_flows()
                journal.write(Phase(journal.now(), "recovery"))
                if is_stuck:
                    scenario = attrs.evolve(scenario, recovery_timeout=MARGIN_SECONDS)
                await _recover(scenario, observers, loads)


async def _recover(scenario: Scenario, observers: Observers, loads: Loads) -> None:
    """Wait until all works again, and read the final state."""
    await observers.recover(scenario.recovery_timeout, loads.recorded_until, scenario.is_hurried)
    # The load has already shown what is normal while the pods proved to stay ready.
    await trio.sleep(max(0.0, MARGIN_SECONDS - (observers.calm_seconds if scenario.apps else 0.0)))
    await observers.confirm_recovery()
    stopped = trio.current_time()
    await loads.finish(observers.dead_loads)
    if scenario.apps and trio.current_time() > stopped + MARGIN_SECONDS:
        await observers.read_logs()  # they tell what the final reads had to wait for


def _margin_before(steps: Sequence[ScenarioStep]) -> float:
    """Return how long to run the load before the steps. A long initial wait makes that zero."""
    first = steps[0].seconds if steps and isinstance(steps[0], Wait) else 0.0
    return 0.0 if first >= 2 * MARGIN_SECONDS else MARGIN_SECONDS


async def _steps_only(
    scenario: Scenario, world: FaultWorld, journal: JournalWriter, seed: int, keep: bool
) -> None:
    journal.write(Phase(journal.now(), "setup"))
    async with _open_objects(world, keep) as objects, open_nemesis(world, journal, seed) as nemesis:
        await set_up(scenario, world, objects, journal)
        journal.write(Phase(journal.now(), "steps"))
        steps = expand(scenario.steps, seed)
        await run_steps(steps, world, journal, nemesis, objects, scenario.directory)


async def _wait_for_setup(world: FaultWorld, observers: Observers) -> None:
    """Wait until the cluster is healthy, or lacks a network add-on, which the setup may install."""

    async def end_if_add_on_is_missing() -> None:
        reasons: Sequence[str] = ()
        while not any(WAITING_FOR_NETWORK in reason for reason in reasons):
            await trio.sleep(MARGIN_SECONDS)
            reasons = (await world.status())["reasons"]
        waiting.cancel()

    async with open_background() as nursery:
        with trio.CancelScope() as waiting:
            if world.kind == "processes":
                nursery.start_soon(end_if_add_on_is_missing)
            await _wait_healthy(world, observers)


async def _wait_healthy(world: FaultWorld, observers: Observers) -> None:
    with trio.move_on_after(HEALTHY_SECONDS):
        await observers.healthy()
        return
    reasons = "; ".join((await world.status())["reasons"])
    raise NotReady(f"the cluster is unhealthy before the first step: {reasons}")


@contextlib.asynccontextmanager
async def _open_objects(world: FaultWorld, keep: bool) -> AsyncIterator[ObjectClient]:
    async with world.open_api() as client:
        objects = ObjectClient(client, tracks_claims=not keep)
        try:
            yield objects
        finally:
            with (
                trio.move_on_after(CLEAN_SECONDS, shield=True),
                contextlib.suppress(ManifestRefused),
            ):
                if not keep:
                    await objects.delete_created()
