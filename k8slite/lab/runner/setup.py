"""Carries out the `setup` of a scenario, and waits until its objects are ready."""

from __future__ import annotations

import contextlib
import re
from collections.abc import AsyncIterator, Sequence
from typing import Final

import attrs
import trio

from k8slite.api import meta
from k8slite.api.meta import Obj
from k8slite.grammar.fields import Invalid, duration_text
from k8slite.lab.base.command_field import command_text
from k8slite.lab.checkers.conditions.condition import Condition
from k8slite.lab.journal import JournalWriter, Note
from k8slite.lab.journal.cluster_records import JobRunning
from k8slite.lab.journal.verdict import Cause
from k8slite.lab.objects import hooks
from k8slite.lab.objects.admission import Admission
from k8slite.lab.objects.client import ManifestRefused, ObjectClient
from k8slite.lab.objects.requests import label_of
from k8slite.lab.objects.startup import HOPELESS, Startup
from k8slite.lab.runner.applying import Applier
from k8slite.lab.runner.observers import look
from k8slite.lab.runner.steps import describe_step, run_command
from k8slite.lab.scenario.steps import Manifests, Run, WaitUntil
from k8slite.lab.scenario.values import Scenario
from k8slite.lab.workloads import NotReady
from k8slite.lab.world import World
from raftkv.base.nursery import open_background

POLL_SECONDS: Final = 0.2
REAL_POLL_SECONDS: Final = 0.05
"""The pause between the first polls on real time, which is shorter as the user waits too."""
ONLY_WAITS: Final = re.compile(r"helm\s[^;&|\n]*--(wait|atomic)\b[^;&|\n]*")
"""A command that will not create what its pods lack. Any other command still might."""
PRE_INSTALL_REMARK: Final = (
    ". As with `helm install`, it runs before the chart's other objects exist"
)
EARLIER_ENTRIES_SECONDS_MAX: Final = 120.0
PROMPT_SECONDS: Final = 10.0
"""A command that fails so soon has a mistake, for which a busy machine is no excuse."""


@attrs.define
class Setup:
    """The setup of one run. Call `carry_out` and then `finish`, which raise NotReady."""

    _scenario: Scenario
    _world: World
    _objects: ObjectClient
    _journal: JournalWriter
    _is_for_suite: bool = False
    """Whether flags describe the setup. It then also ends early if waiting cannot help."""
    _began: float = attrs.field(init=False, factory=trio.current_time)
    _applied: list[Obj] = attrs.field(init=False, factory=list)
    _problem: str = attrs.field(init=False, default="the API does not answer")
    _index: int = attrs.field(init=False, default=0)
    _known_jobs: set[str] = attrs.field(init=False, factory=set)
    """The uids of the Jobs that are not the setup's, or were recorded as running."""
    _command_began: float = attrs.field(init=False, default=float("inf"))
    _startup: Startup = attrs.field(init=False)
    applier: Applier = attrs.field(init=False)

    def __attrs_post_init__(self) -> None:
        self._startup = self._objects.startup(self._is_awaited)
        admission = Admission(self._objects.api)
        self.applier = Applier(admission, self._send, self._give_time_to_start, self._is_for_suite)

    async def carry_out(self) -> None:
        """Run the setup entries in order. Also raises Invalid if the API rejects a manifest.

        Files are applied without waiting in between, since each may need a later one to get
        ready. A command runs when all that is above it is ready.
        """
        loads = self._scenario.image_loads
        entries = (*loads, *self._scenario.setup)
        async with self._in_time():
            if any(isinstance(entry, Run) for entry in entries):
                self._known_jobs = set(map(meta.uid, await self._objects.running_jobs()))
            for self._index, entry in enumerate(entries, start=-len(loads)):
                if isinstance(entry, Manifests):
                    await self._install(hooks.installation_of(entry.objects))
                    continue
                if isinstance(entry, Run):
                    await self._until_ready()
                self._problem = describe_step(entry)
                self._journal.write(Note(self._journal.now(), self._problem))
                doing = self._run(entry) if isinstance(entry, Run) else self._wait(entry)
                prompt = trio.current_time() + min(PROMPT_SECONDS, entry.timeout)
                if error := await doing:
                    cause = Cause.BROKEN if trio.current_time() < prompt else None
                    self._problem = f"{describe_step(entry)}: {error}"
                    raise NotReady(await self._why(), cause=cause)
        for warning in self.applier.warnings:
            self._journal.write(Note(self._journal.now(), warning))

    async def finish(self) -> None:
        """Wait until all objects are ready."""
        async with self._in_time():
            await self._until_ready()
        self._record(await self._running_jobs())

    @contextlib.asynccontextmanager
    async def _in_time(self) -> AsyncIterator[None]:
        seconds = self._scenario.setup_timeout
        try:
            with trio.move_on_at(self._began + seconds) as limit:
                yield
        except ManifestRefused as error:
            raise Invalid(f"the API refuses {error}", "spec", "setup", self._index) from None
        if limit.cancelled_caught:
            setting = "--setup-timeout" if self._is_for_suite else "setupTimeout"
            raise NotReady(f"{await self._why()}, after {duration_text(seconds)} ({setting})")

    async def _install(self, release: hooks.Installation) -> None:
        """Apply manifests. As without Helm's --wait, post-install hooks do not await the pods."""
        for hook in release.skipped:
            text = f"skipped {label_of(hook)}, a hook that `helm install` does not run"
            self._journal.write(Note(self._journal.now(), text))
        if any(map(hooks.is_task, [*release.pre_install, *release.post_install])):
            await self._give_time_to_start()
        await self._apply(release.definitions)
        await self._run_hooks(hooks.PRE_INSTALL, release.pre_install)
        await self._apply(release.resources)
        await self._run_hooks(hooks.POST_INSTALL, release.post_install)

    async def _give_time_to_start(self) -> None:
        """Wait for what was applied, since a hook may need its database, or an object its webhook.

        It may in turn need the later objects, so the setup goes on if it does not get ready.
        """
        seconds = min(self._scenario.setup_timeout / 2, EARLIER_ENTRIES_SECONDS_MAX)
        with trio.move_on_after(seconds), contextlib.suppress(NotReady):
            await self._until_ready()

    async def _apply(self, objects: Sequence[Obj]) -> list[Obj]:
        count = len(self._applied)
        async with open_background() as nursery:
            if self._is_for_suite and objects:  # a webhook that is down can hold it up
                nursery.start_soon(self._follow, None)
            await self.applier.apply(objects)
        return self._applied[count:]

    async def _send(self, obj: Obj) -> None:
        self._problem = "the API: it has not accepted the manifests"
        self._applied += await self._objects.apply([obj])

    async def _run_hooks(self, event: str, manifests: Sequence[Obj]) -> None:
        applied = []
        for manifest in manifests:
            for earlier in list(self._objects.created):
                if hooks.replaces(manifest, earlier):
                    await self._objects.discard(earlier)
            for hook in await self._apply([manifest]):
                applied.append(hook)
                if hooks.is_task(hook):
                    await self._until_succeeded(event, hook)
        for hook in reversed(applied):
            is_deleted = hooks.is_deleted_after(event, hook)
            if is_deleted:
                self._problem = f"the deletion of the {event} hook {label_of(hook)}"
                await self._objects.discard(hook)
            if is_deleted or hooks.is_task(hook):
                self._applied = [obj for obj in self._applied if meta.uid(obj) != meta.uid(hook)]

    async def _until_succeeded(self, event: str, hook: Obj) -> None:
        self._problem = f"the {event} hook {label_of(hook)}"
        # A Job with `ttlSecondsAfterFinished: 0` vanishes as soon as it ends.
        while (task := await self._objects.current(hook)) and not hooks.has_succeeded(task):
            if hooks.has_failed(task) or await self._is_hopeless():
                remark = PRE_INSTALL_REMARK if event == hooks.PRE_INSTALL else ""
                raise NotReady(f"{await self._why()}, {HOPELESS}{remark}")
            await trio.sleep(POLL_SECONDS)

    async def _run(self, entry: Run) -> str:
        before = await self._running_jobs()
        self._command_began = int(self._world.host.now())
        error = "its pods cannot start"
        only_waits = ONLY_WAITS.fullmatch(command_text(entry.command))
        async with open_background() as nursery:
            nursery.start_soon(self._follow, nursery.cancel_scope if only_waits else None)
            error = await run_command(entry, self._world, self._journal, self._scenario.directory)
        if before:  # one that has ended meanwhile may be what the command has waited for
            still = set(map(meta.uid, await self._running_jobs()))
            self._record([job for job in before if meta.uid(job) in still])
        return error

    async def _wait(self, entry: WaitUntil) -> str:
        condition, seen = entry.until, "no answer"
        assert isinstance(condition, Condition), "the format allows nothing else in a setup"
        with trio.move_on_after(entry.timeout):
            while True:
                holds, seen = await look(condition, self._world, self._scenario.directory)
                if holds:
                    return ""
                self._problem = f"{describe_step(entry)}: {seen}"
                await trio.sleep(condition.every)
        return f"not within {duration_text(entry.timeout)}: {seen}"

    async def _running_jobs(self) -> list[Obj]:
        """The Jobs of the setup that still run, unless they were recorded already."""
        applied = {meta.uid(each) for each in self._applied if each["kind"] == "Job"}
        has_commands = any(isinstance(entry, Run) for entry in self._scenario.setup)
        jobs = await self._objects.running_jobs() if applied or has_commands else []
        return [
            job
            for job in jobs
            if meta.uid(job) not in self._known_jobs
            if meta.uid(job) in applied or (has_commands and not _is_scheduled(job))
        ]

    def _record(self, jobs: Sequence[Obj]) -> None:
        for job in jobs:
            self._known_jobs.add(meta.uid(job))
            space = meta.namespace(job)
            ref = f"ref: {label_of(job)}"
            if space != "default":
                ref += f", namespace: {space}"
            entry = f"wait: {{until: {{object: {{{ref}, condition: Complete}}}}}}"
            text = f"{label_of(job)} still runs. To wait for it, add to the setup: {entry}"
            self._journal.write(JobRunning(self._journal.now(), meta.key(job)))
            self._journal.write(Note(self._journal.now(), text))

    async def _until_ready(self) -> None:
        began = trio.current_time()
        for obj in self._applied:
            while lacking := await self._objects.problem_of(obj):
                self._problem = lacking
                if await self._is_hopeless():
                    raise NotReady(f"{self._startup.explain(lacking)}, {HOPELESS}")
                is_early = self._world.kind == "processes" and trio.current_time() < began + 2
                await trio.sleep(REAL_POLL_SECONDS if is_early else POLL_SECONDS)

    async def _follow(self, wait: trio.CancelScope | None) -> None:
        """Show the progress of a long entry, and cancel its `wait` if that is hopeless."""
        while True:
            if await self._is_hopeless() and wait:
                wait.cancel()
            await trio.sleep(POLL_SECONDS)

    async def _is_hopeless(self) -> bool:
        """Tell the user now and then what the setup waits for, and return whether to give up."""
        if await self._startup.is_time_to_tell():
            text = f"waiting for {self._explained()}"
            self._journal.write(Note(self._journal.now(), text))
        return self._is_for_suite and self._startup.is_hopeless

    def _is_awaited(self, workload: Obj) -> bool:
        is_new = meta.parse_time(workload["metadata"]["creationTimestamp"]) >= self._command_began
        return is_new or meta.uid(workload) in map(meta.uid, self._applied)

    async def _why(self) -> str:
        await self._startup.look()
        return self._explained()

    def _explained(self) -> str:
        problem = self.applier.problem or self._problem
        return self._startup.explain(": ".join(filter(None, [problem, self._objects.last_error])))


def _is_scheduled(job: Obj) -> bool:
    """Whether a CronJob has made the Job, which is then no part of the setup."""
    return any(each["kind"] == "CronJob" for each in job["metadata"].get("ownerReferences", ()))


async def set_up(
    scenario: Scenario, world: World, objects: ObjectClient, journal: JournalWriter
) -> None:
    """Carry out a whole setup. Raises NotReady, and Invalid if the API refuses a manifest."""
    setup = Setup(scenario, world, objects, journal)
    await setup.carry_out()
    await setup.finish()
