"""Runs the observers of one cluster, and waits for its health and its recovery."""

from __future__ import annotations

import contextlib
import math
from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from functools import partial
from typing import Any, Final

import trio

from k8slite.api.kinds import PODS, by_gvk
from k8slite.client.client import Client
from k8slite.client.errors import REQUEST_ERRORS
from k8slite.cluster.health.verdict import own_reasons
from k8slite.grammar.fields import Invalid, Key, unknown
from k8slite.lab.checkers.checker import Checker
from k8slite.lab.checkers.conditions.object_state import ObjectState
from k8slite.lab.checkers.limits.recovery import Recovery
from k8slite.lab.faults.mesh import ChaosMesh
from k8slite.lab.journal import (
    AppState,
    FaultEnded,
    FaultStarted,
    Health,
    JournalWriter,
    LogLine,
    PodEvent,
    Probe,
    Readiness,
    Record,
)
from k8slite.lab.runner.observers.application import ApplicationObserver
from k8slite.lab.runner.observers.apps import AppObserver
from k8slite.lab.runner.observers.components import Components, members_behind
from k8slite.lab.runner.observers.disruptions import Disruptions
from k8slite.lab.runner.observers.leadership import client_probes, open_role_probes
from k8slite.lab.runner.observers.looking import why_impossible
from k8slite.lab.runner.observers.objects import ObjectObserver
from k8slite.lab.runner.observers.pods import PodObserver
from k8slite.lab.runner.observers.probes import Prober
from k8slite.lab.runner.observers.realism import RealismObserver
from k8slite.lab.runner.observers.settings import record_objects
from k8slite.lab.runner.observers.successions import Successions
from k8slite.lab.runner.observers.work import WorkObserver
from k8slite.lab.scenario.observer import OBSERVERS, Observer, ObserverContext
from k8slite.lab.scenario.steps import (
    Action,
    AppCondition,
    Apply,
    Inject,
    Maintenance,
    Manifests,
    Run,
    WaitUntil,
    walk,
)
from k8slite.lab.scenario.values import Scenario
from k8slite.lab.targets.apps import App, AppPods
from k8slite.lab.targets.notation import Target
from k8slite.lab.targets.places import nodes_target
from k8slite.lab.workloads.workload import LoadClient
from k8slite.lab.world import CannotInject, InspectsPods, Report, World, WorldError
from raftkv.base.nursery import open_background
from raftkv.base.starvation import stretched

STATUS_SECONDS: Final = 0.5
REPORTS_SECONDS: Final = 0.2
RELAXED_STATUS_SECONDS: Final = 4.0
"""The longest time between two statuses of a spared control plane, while nothing happens."""
RELAXED_REPORTS_SECONDS: Final = 1.0
"""Reports have their own timestamps, so reading them later changes no time in the journal."""
RELAXED_WATCH_SECONDS: Final = 120.0
"""Each new watch costs a TLS handshake. Pings still make the client leave a silent server."""
WAIT_SECONDS: Final = 0.1
STATUS_SECONDS_MAX: Final = 20.0
SETTLE_SECONDS: Final = 15.0
"""How long to wait for each lesser thing, such as the checksums of one revision."""
RELAPSE_SECONDS: Final = 30.0
"""How long to wait for a cluster that was healthy after healing, and is no longer."""
SURVEY_SECONDS: Final = 60.0
INSTANT: Final = 0.001
"""A tiny pause, which on virtual time parts a probe before the first step from one after it."""


class Observers:
    """The observers of a run, made by `open_observers`."""

    def __init__(
        self,
        world: World,
        client: Client,
        journal: JournalWriter,
        expect: Sequence[Checker],
        directory: str,
        nursery: trio.Nursery,
    ) -> None:
        self._world, self._client, self._journal = world, client, journal
        self._nursery = nursery
        self._started = world.host.now()
        self._prober = Prober(world, client, journal, expect, directory)
        self._pods = PodObserver(world, client, journal)
        self._application = ApplicationObserver(client, journal, self._pods, expect)
        limits = [each.longest for each in expect if isinstance(each, Recovery)]
        self._load_patience = max([SETTLE_SECONDS, *(limit + 1 for limit in limits)])
        self._components = Components(journal)
        self.successions = Successions()
        self.disruptions = Disruptions()
        self._realism = RealismObserver(client, journal, self._pods)
        self._objects = ObjectObserver(client, journal, self._pods)
        self.pod_at = self._objects.availability.pod_at
        self.apps: dict[str, AppObserver] = {}
        self._added: list[Observer] = []
        """The observers of kits and plugins."""
        self._work: WorkObserver | None = None
        self._needs_writes = False
        self._asking = trio.Lock()
        self._recovering = math.inf
        self._changed = 0.0
        """When the cluster, a pod, an application or a condition was last seen to change."""
        self._catch_up_to: int | None = None
        """The index of the store's log that each member must reach after healing."""
        self._is_relaxed = False
        self._status_due = 0.0
        self.sampled_at = 0.0
        """When the latest status was asked for. The journal has only changes of the health."""
        self._faults: set[int] = set()

    def relax(self) -> None:
        """Watch a control plane that gets no load: by its events, and only rarely by polling."""
        self._is_relaxed = True
        self._objects.watch_seconds = RELAXED_WATCH_SECONDS
        self._nursery.start_soon(self._objects.api.run)

    async def healthy(self) -> None:
        """Wait until the cluster is healthy. The caller limits the time."""
        while True:
            await self._sample()
            if not self._components.problems:
                return
            await trio.sleep(stretched(STATUS_SECONDS / 2))

    async def prepare(self, scenario: Scenario) -> None:
        """Add the observers that a scenario needs, before its setup. Raises WorldError."""
        context = ObserverContext(
            scenario=scenario,
            world=self._world,
            api=self._client,
            journal=self._journal,
            nursery=self._nursery,
            apps=self.apps,
        )
        wanted = (cls for cls in OBSERVERS.values() if cls.wanted(scenario, self._world))
        self._added = [cls(context) for cls in wanted]
        for added in self._added:
            await added.prepare()
        self._needs_writes = any(app.leader and app.leader.watches_work for app in scenario.apps)
        await self._inspect_pods(scenario.apps)

    async def _inspect_pods(self, apps: Sequence[App]) -> None:
        world = self._world
        if self._work or not any(app.leader for app in apps) or not isinstance(world, InspectsPods):
            return
        if inspector := await world.pod_inspector(needs_writes=self._needs_writes):
            self._work = WorkObserver(inspector, self._journal, world.host)
            self._nursery.start_soon(self._work.follow_writes)

    async def follow(
        self, apps: Sequence[App], seconds: float | None = None, clients: Sequence[LoadClient] = ()
    ) -> None:
        """Record the pods and leaders of applications from now on.

        With `seconds`, wait so long for each to have pods and one leader, and then for each added
        observer. Raises NotReady. Without, no `begin` is to follow, and their logs are read as they
        are written.
        """
        if apps:
            await self._objects.synced[PODS].wait()
        await self._inspect_pods(apps)
        leases = self._objects.leases
        for app in apps:
            observer = AppObserver(
                app,
                self._client,
                self._journal,
                self._pods,
                work=self._work,
                leases=leases,
                doubt=partial(self._doubt, app.name),
            )
            observer.new_probe = await open_role_probes(app, self._world, self._nursery)
            self.apps[app.name] = observer
            self.ask_clients(clients)
            if app.lease:
                self._objects.record_updates(app.lease)
            await self._nursery.start(observer.run)
        if seconds is not None:
            for observer in self.apps.values():
                await observer.begin(seconds)
            for added in self._added:
                await added.wait_ready(seconds)
        elif apps:
            self._nursery.start_soon(partial(self._pods.run, in_advance=True))

    def ask_clients(self, clients: Sequence[LoadClient]) -> None:
        """From now on, let these loads' clients answer the `client` leader rules."""
        for observer in self.apps.values():
            if probes := client_probes(observer.app, clients, self._nursery):
                observer.new_probe = probes

    def _doubt(self, app: str) -> str:
        return next(filter(None, (added.doubt(app) for added in self._added)), "")

    def condition(self, until: AppCondition) -> tuple[bool, str]:
        """Ask the added observers whether the condition of a `wait` step holds, and why not."""
        answers = filter(None, (added.condition(until) for added in self._added))
        return next(answers, (False, f"{until.app} is not observed"))

    async def resolve(self, targets: list[AppPods]) -> list[Target]:
        """The pods that targets such as `leader:NAME` stand for now. Raises CannotInject."""
        for name in dict.fromkeys(target.app for target in targets):
            if name not in self.apps:
                raise CannotInject(unknown("application", name, self.apps))
            if any(target.app == name and target.which != "app" for target in targets):
                await self.apps[name].wait_for_leader()
        # Nothing runs in between, so a leader and its followers are those of one moment.
        return [self._resolve(target) for target in targets]

    def _resolve(self, target: AppPods) -> Target:
        app, is_zone = self.apps[target.app], target.which == "zone-of"
        if not is_zone and target.which != "node-of":
            return app.resolve(target)
        if not (nodes := self._objects.availability.nodes_to_hit(app.pods, whole_zone=is_zone)):
            raise CannotInject(f"there is no {target}: none of its pods is on a node")
        return nodes_target(nodes)

    async def begin(self, scenario: Scenario | None = None) -> None:
        """Record the state before the first step, and go on probing the conditions.

        Raises Invalid for a condition on objects that cannot exist, and WorldError.
        """
        with trio.move_on_after(SURVEY_SECONDS):
            for synced in list(self._objects.synced.values()):
                await synced.wait()
        if scenario is not None:
            await self._survey(scenario)
        await self._prober.before_steps()
        with trio.move_on_after(SETTLE_SECONDS):
            await self.healthy()
        await trio.sleep(INSTANT)
        self._prober.start(self._nursery)

    async def _survey(self, scenario: Scenario) -> None:
        """Check that the objects of conditions can exist, and note the user's workloads."""
        setup = (each for each in scenario.setup if isinstance(each, Manifests))
        manifests = [obj for each in setup for obj in each.objects]
        # Without a setup, new workloads come from a load, and need not become ready.
        since = self._started if scenario.setup else self._world.host.now() + SURVEY_SECONDS
        cause = "the API does not answer"
        with trio.move_on_after(SURVEY_SECONDS):
            while True:
                try:
                    await _check_subjects(self._client, scenario)
                    await self._application.begin(manifests, since)
                    steps = [step for _, step in walk(scenario.steps) if isinstance(step, Inject)]
                    may_delete = any(isinstance(step.fault, ChaosMesh) for step in steps)
                    may_delete |= any(isinstance(e, Maintenance) for _, e in walk(scenario.steps))
                    # A failover manager may log much more than the tail that is read at the end.
                    in_advance = may_delete or len(scenario.apps) > 1
                    self._nursery.start_soon(partial(self._pods.run, in_advance=in_advance))
                    return
                except REQUEST_ERRORS as error:
                    cause = str(error)
                await trio.sleep(stretched(STATUS_SECONDS))
        raise WorldError(f"the workloads cannot be listed before the first step: {cause}")

    async def recover(
        self,
        seconds: float = 120.0,
        recorded_until: Callable[[str], float] | None = None,
        is_hurried: bool = False,
    ) -> None:
        """Wait up to `seconds` for the healed cluster, and as long again for the application.

        `recorded_until` is the method of `Loads`. Unless it `is_hurried`, loads and leaders get
        some time also if `seconds` is short.
        """
        patience = 0.0 if is_hurried else self._load_patience
        self._recovering = self._journal.now()
        if recorded_until is not None:
            self._application.recorded_until = recorded_until
        self._application.healed()
        await self._sample(again=True)
        with trio.move_on_after(seconds):
            while self._components.problems:
                await self.healthy()
        is_healthy = not self._components.problems
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._prober.after_healing)
            if is_healthy:
                nursery.start_soon(self._compare_checksums)
                nursery.start_soon(self._application.wait_for_loads, seconds, patience)
                nursery.start_soon(self._application.wait_for_workloads, seconds)
        for added in self._added:
            await added.recover(max(0.0, self._recovering + seconds - self._journal.now()))
        for app in self.apps.values() if is_healthy else ():
            left = self._recovering + seconds - self._journal.now()
            with trio.move_on_after(max(left, 2 * STATUS_SECONDS) if is_hurried else math.inf):
                await self._recover_app(app, left + SETTLE_SECONDS)
        await self._prober.after_recovery()
        with trio.move_on_after(min(seconds, RELAPSE_SECONDS) if is_healthy else 0):
            while self._components.problems:  # it has relapsed
                await self.healthy()
        await self.read_logs()
        await self.record_settings()

    async def _recover_app(self, observer: AppObserver, seconds: float) -> None:
        """Wait until a healed application has no problem, and record its state."""
        if not await observer.settle(seconds, fully=True):
            for added in self._added:
                await added.app_recovered(observer.app.name)
            observer.record_settled()

    async def record_settings(self) -> None:
        """Record what fixes and caveats need to know at the end, as `recover` also does."""
        await record_objects(self._client, self._journal, self._pods.pods.values())
        await self._realism.finish(pods_run=self._world.kind == "processes")

    async def read_logs(self) -> None:
        """Record the logs of the pods that were hit, as `recover` also does."""
        await self._pods.finish()

    @property
    def dead_loads(self) -> list[str]:
        """List the loads with no successful request since healing. Call this after `recover`."""
        return self._application.dead_loads()

    async def confirm_recovery(self) -> None:
        """Give a load that is failing again its remaining time to recover, before loads stop."""
        if await self._application.confirm_loads():
            await self._pods.finish()  # their logs may tell why
            await self._application.confirm_loads()
        for added in self._added:
            await added.finish()

    @property
    def calm_seconds(self) -> float:
        """Return how long all loads have worked with no state change. Call it after `recover`."""
        return max(0.0, self._journal.now() - max(self._changed, self._application.served_since))

    def _note(self, record: Record) -> None:
        is_change = isinstance(record, Health | Readiness | PodEvent | AppState | Probe)
        if is_change and not (isinstance(record, AppState) and record.settled):
            self._changed = max(self._changed, record.t)
        if isinstance(record, FaultStarted):
            self._faults.add(record.id)
        elif isinstance(record, FaultEnded):
            self._faults.discard(record.id)
        if _may_change_health(record):
            self._status_due = 0.0
        self.successions.saw_record(record)
        self.disruptions.saw_record(record)
        self._application.saw_record(record)
        self._prober.saw_record(record)
        self._pods.saw_record(record)
        self._realism.saw_record(record)
        self._objects.availability.saw_record(record)
        for app in self.apps.values():
            app.saw_record(record)
        for added in self._added:
            added.saw_record(record)

    async def _compare_checksums(self) -> None:
        with trio.move_on_after(SETTLE_SECONDS):
            while not ((status := await self._sample()) and self._components.saw_checksums(status)):
                await trio.sleep(WAIT_SECONDS)

    # The cluster

    async def _sample(self, *, again: bool = False) -> Mapping[str, Any] | None:
        async with self._asking:
            asked = self._journal.now()
            self._status_due = asked + RELAXED_STATUS_SECONDS
            try:
                with trio.fail_after(STATUS_SECONDS_MAX):
                    status = await self._world.status()
            except (WorldError, trio.TooSlowError) as error:
                problem = str(error) or "the cluster does not report its status"
                self._components.saw_health([problem], again=again)
                return None
            problems = own_reasons(status) or self._not_caught_up(status)
            self._components.saw_status(status)
            self._components.saw_health(problems, again=again)
            self.sampled_at = asked
            return status

    def _not_caught_up(self, status: Mapping[str, Any]) -> list[str]:
        """A sentence for each member of the store that has not caught up since the healing.

        A single status cannot tell a member that is stuck from one that trails a busy leader. So
        each must reach what was committed before the status became healthy.
        """
        if self._catch_up_to is None and self._journal.now() >= self._recovering:
            self._catch_up_to = self._components.committed
        return members_behind(status, self._catch_up_to or 0)

    async def _keep_sampling(self) -> None:
        while True:
            await trio.sleep(stretched(STATUS_SECONDS))
            if self._needs_status():
                await self._sample()
            self._objects.note_expired_leases()

    def _needs_status(self) -> bool:
        # Checks measure when the cluster became healthy again, so that is never seen late.
        is_recovering = bool(self._components.problems) and not self._faults
        return not self._is_relaxed or is_recovering or self._journal.now() >= self._status_due

    async def _keep_hearing(self, collect: Callable[[], list[Report]]) -> None:
        try:
            while True:
                await trio.sleep(RELAXED_REPORTS_SECONDS if self._is_relaxed else REPORTS_SECONDS)
                await self._components.hear(collect())
        finally:
            await self._components.hear(collect())

    @contextlib.asynccontextmanager
    async def _running(self, collect: Callable[[], list[Report]]) -> AsyncIterator[None]:
        self._journal.listeners.append(self._note)
        try:
            await self._sample()
            self._objects.start(self._nursery)
            self._nursery.start_soon(self._keep_sampling)
            self._nursery.start_soon(self._keep_hearing, collect)
            yield
        finally:
            self._journal.listeners.remove(self._note)


def _may_change_health(record: Record) -> bool:
    if isinstance(record, Readiness):
        return record.kind != "pod"
    if isinstance(record, LogLine):
        return record.source == "supervisor"  # it logs each exit of a component
    return isinstance(record, FaultStarted | FaultEnded)


async def _check_subjects(client: Client, scenario: Scenario) -> None:
    """Raise Invalid for a condition whose kind or namespace does not exist, and no step makes."""
    steps = list(walk(scenario.steps, "steps"))
    if any(isinstance(step, Run | Action | Maintenance) for _, step in steps):
        return  # a command can make anything
    applied = (step.manifests.objects for _, step in steps if isinstance(step, Apply))
    coming = [obj for objects in applied for obj in objects]
    wanted: list[tuple[tuple[Key, ...], object]] = [
        *((("expect", index), each) for index, each in enumerate(scenario.expect)),
        *(((*p, "wait", "until"), each.until) for p, each in steps if isinstance(each, WaitUntil)),
    ]
    for path, each in wanted:
        if isinstance(each, ObjectState) and (reason := await why_impossible(client, each)):
            option, message = reason
            kind = "CustomResourceDefinition" if option == "ref" else "Namespace"
            names = [obj["metadata"].get("name") for obj in coming if obj["kind"] == kind]
            # An operator may make a namespace for a custom object.
            is_open = any(not by_gvk(obj["apiVersion"], obj["kind"]) for obj in coming)
            if not (is_open or (names if option == "ref" else each.namespace in names)):
                raise Invalid(message, "spec", *path, each.kind, option)


@contextlib.asynccontextmanager
async def open_observers(
    world: World, journal: JournalWriter, expect: Sequence[Checker] = (), directory: str = "."
) -> AsyncIterator[Observers]:
    """Observe a cluster during the block. The commands of `expect` run in `directory`."""
    with world.reports() as collect:
        async with world.open_api(4) as client, open_background() as nursery:
            observers = Observers(world, client, journal, expect, directory, nursery)
            async with observers._running(collect):
                yield observers
