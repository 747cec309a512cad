"""Runs `maintenance` steps. They are journaled like faults, so that every view shows them."""

from __future__ import annotations

import contextlib
from collections import Counter
from collections.abc import Callable, Sequence
from datetime import UTC, datetime
from typing import Final

import attrs
import trio

from k8slite.api.kinds import POD_DISRUPTION_BUDGETS, PODS
from k8slite.api.meta import Obj
from k8slite.client.client import Client
from k8slite.client.errors import REQUEST_ERRORS
from k8slite.grammar.fields import duration_text
from k8slite.lab.base.commands import CommandResult
from k8slite.lab.journal import FaultEnded, FaultEvidence, FaultStarted, JournalWriter, LogLine
from k8slite.lab.journal.fault_records import (
    MAINTENANCE,
    EmptyDirLost,
    TaskAdapted,
    TaskFailed,
    TaskWorked,
)
from k8slite.lab.journal.secrets.foreign import redacted
from k8slite.lab.journal.service_records import ReplacementsHeld, RolloutSharedNode
from k8slite.lab.journal.traits import FaultTraits, Trait
from k8slite.lab.journal.verdict import Cause
from k8slite.lab.objects.apps import pods_of
from k8slite.lab.objects.draining import (
    drain,
    drain_in_turn,
    evict_at_once,
    is_drained,
    unprotected,
)
from k8slite.lab.objects.propagation import delayed_propagation
from k8slite.lab.objects.replacement import NotReplaceable, Replacer, delete_pods
from k8slite.lab.objects.shared_claims import claim_shared_by_luck
from k8slite.lab.objects.stalls import Stalled
from k8slite.lab.runner.cluster_tasks import ClusterTasks, TaskError, by_name, has_fault_begun
from k8slite.lab.runner.nemesis import Nemesis
from k8slite.lab.scenario.steps import MAINTENANCE_STEP, Maintenance
from k8slite.lab.targets import tasks
from k8slite.lab.targets.apps import App, AppPods
from k8slite.lab.targets.pods import PodInfo
from k8slite.lab.targets.system_pods import why_no_target
from k8slite.lab.world import CannotInject, World, open_own_api
from raftkv.base.python import module_command

OUTPUT_LINES_MAX: Final = 50
OUTPUT_BYTES_MAX: Final = 64 * 1024
QUOTED_LINES_MAX: Final = 5


class _LuckyRollout(TaskError):
    """A rollout has finished, but only by chance."""


@attrs.define
class Maintainer:
    """Runs the maintenance tasks of a run, one at a time."""

    _world: World
    _journal: JournalWriter
    _nemesis: Nemesis
    _apps: Sequence[App]
    _directory: str
    _turn: trio.Lock = attrs.Factory(trio.Lock)
    _begun: int = 0
    _replacing: set[int] = attrs.Factory(set)
    """The ids of the tasks that have made a pod go away."""
    has_stuck_rollout: bool = False

    async def perform(self, step: Maintenance) -> tuple[str, str]:
        """Run a task. Returns its error and the cause, if it failed without being disturbed."""
        app = step.app_among(self._apps)
        journal = self._journal
        task = app.task(step.task) if app else None
        seconds = step.timeout or (task.timeout if task else tasks.TASK_SECONDS)
        is_drain = step.task == tasks.DRAIN and task is None
        is_of_cluster = app is None and step.task in tasks.CLUSTER_TASKS
        opening = self._world.open_api(2) if task else open_own_api(self._world, 2)
        async with self._turn, opening as client:
            id_ = self._nemesis.spare_id()
            has_run = True
            has_finished = False
            error = cause = seen = ""
            self._begun += 1
            try:
                if is_drain:
                    pods = await self._pods_to_drain(step, app, client)
                elif step.task == tasks.DELETE_PODS and task is None:
                    pods = await self._pods_to_delete(step, client)
                else:
                    pods = await self._pods_for(step, app, client) if app else []
            except (CannotInject, *REQUEST_ERRORS) as refusal:
                pods, has_run, error = [], False, str(refusal)
            keys = [pod.key for pod in pods]
            written = {MAINTENANCE: MAINTENANCE_STEP.write(step)}
            hosts = sorted({pod.node for pod in pods if is_drain})
            if is_of_cluster and step.target:
                hosts = [str(by_name(step.target, self._nemesis.components_hit))]
            text = f"{MAINTENANCE} {step.task} {', '.join(hosts)}".rstrip()
            traits = Trait.MAY_END_CONTAINERS if task else Trait.NONE
            journal.write(FaultTraits.of(journal.now(), id_, traits))
            journal.write(
                FaultStarted(journal.now(), id_, MAINTENANCE, text, keys, step.name, written)
            )
            try:
                if has_run:
                    until = self._world.host.now() + seconds
                    delay, at_source = step.propagation_delay, step.delay_endpoints
                    async with delayed_propagation(client, delay, until, at_source=at_source):
                        with trio.fail_after(seconds):
                            if is_of_cluster:
                                seen = await self._cluster(id_).perform(step.task, step.target)
                            else:
                                await self._carry_out(step, id_, app, pods, client)
            except (NotReplaceable, CannotInject) as refusal:
                has_run, error = False, str(refusal)
            except trio.TooSlowError:
                error = f"it did not end within {duration_text(seconds)}"
            except Stalled as stall:
                error = str(stall)
                cause = Cause.BROKEN.value
            except (TaskError, *REQUEST_ERRORS) as failure:
                error = str(failure)
                has_finished = isinstance(failure, _LuckyRollout)
            finally:
                journal.write(FaultEnded(journal.now(), id_))
            must_succeed = task is not None or app is None or is_drain or step.must_finish
            if has_run and not must_succeed and id_ not in self._replacing:
                if error:
                    journal.write(TaskFailed(journal.now(), id_, error))
                has_run = False
                error = f"no pod was replaced: {error or 'none was running'}"
            journal.write(
                FaultEvidence(journal.now(), id_, error or seen or "it succeeded", has_run, keys)
            )
        if not (has_run and error):
            return "", ""
        follows_task = self._begun > 1 and not (is_drain or step.must_finish)
        is_disturbed = follows_task or await has_fault_begun(self._nemesis)
        # These tasks are meant for a cluster in trouble, so a fault is no excuse.
        if is_of_cluster and (step.target or step.task == tasks.FORCE_QUORUM):
            is_disturbed = False
        # Pods that Kubernetes has replaced and that do not come back are the checkers' concern.
        if (must_succeed and not is_disturbed) or (step.must_finish and app is None):
            self.has_stuck_rollout = step.must_finish and not has_finished
            return error, cause
        journal.write(TaskFailed(journal.now(), id_, error))
        return "", ""

    def _cluster(self, id_: int) -> ClusterTasks:
        def record_work(start: float, end: float) -> None:
            origin = trio.current_time() - self._journal.now()
            self._journal.write(TaskWorked(start - origin, end - origin, id_))

        return ClusterTasks(self._world, self._nemesis, self._k8slite, record_work)

    async def _pods_to_delete(self, step: Maintenance, client: Client) -> list[PodInfo]:
        assert step.target is not None
        listed = (await client.list(PODS)).items
        real = PodInfo.all_of(pod for pod in listed if not why_no_target(pod))
        if not (pods := await self._nemesis.draw(step.target, real)):
            raise CannotInject(f"no running pod matches {step.target}")
        return pods

    async def _pods_to_drain(
        self, step: Maintenance, app: App | None, client: Client
    ) -> list[PodInfo]:
        """Choose a node, by default that with most of the application. Raises CannotInject."""
        pods = list(filter(is_drained, PodInfo.of((await client.list(PODS)).items)))
        if step.spare:
            spared = await self._nemesis.select(step.spare, pods)
            pods = [pod for pod in pods if pod not in spared]
        own = chosen = app.among(pods) if app else pods
        if step.target and not step.node:
            chosen = await self._nemesis.select(step.target, own)
        counts = Counter(pod.node for pod in (pods if step.whole_cluster else chosen))
        node = step.node or max(counts, key=counts.__getitem__, default="")
        nodes = set(counts) if step.all_nodes else {node}
        if not (found := [pod for pod in (own if step.app_only else pods) if pod.node in nodes]):
            raise CannotInject(
                f"{step.target or 'the application'} has no pod that a drain would evict"
            )
        return found

    async def _pods_for(self, step: Maintenance, app: App, client: Client) -> list[PodInfo]:
        """The pods that a task works on. Raises CannotInject."""
        pods = [p for p in await pods_of(app, client) if p.is_active]
        task = app.task(step.task)
        for pod in () if task else pods:
            if reason := why_no_target(pod.obj):
                raise CannotInject(reason)
        if task.run if task else step.task == tasks.ROLLING_RESTART:
            return pods
        leader = AppPods(which="leader", app=app.name) if app.leader else None
        everyone = pods
        if target := step.target or leader:
            pods = await self._nemesis.select(target, pods)
        if not pods:
            raise CannotInject(f"no running pod of {app.name} matches {target or app.pods}")
        return list(dict.fromkeys([pods[0], *everyone])) if step.all_pods else pods[:1]

    async def _carry_out(
        self, step: Maintenance, id_: int, app: App | None, pods: Sequence[PodInfo], client: Client
    ) -> None:
        def note_loss(pod: PodInfo) -> None:
            self._replacing.add(id_)
            volumes = pod.obj["spec"].get("volumes") or ()
            if names := [each["name"] for each in volumes if "emptyDir" in each]:
                self._journal.write(EmptyDirLost(self._journal.now(), id_, pod.key, names))

        def note_detour(text: str) -> None:
            self._journal.write(TaskAdapted(self._journal.now(), id_, text))

        name = step.task
        if name == tasks.DRAIN and not (app and app.task(name)):
            if step.replacement_delay:
                await self._evict_unprotected(pods, step.replacement_delay, client, note_loss)
            await (drain_in_turn if step.all_nodes else drain)(pods, client, note_loss)
        elif name == tasks.DELETE_PODS and app is None:
            await delete_pods(pods, client, note_loss)
        elif app is None:
            raise AssertionError(f"{name} needs an application")
        elif (task := app.task(name)) and task.exec:
            self._check(await _execute(task, pods[0], client))
        elif task:
            result = await self._world.run_command(task.run, self._directory)
            left = {pod.uid for pod in await pods_of(app, client)}
            for pod in (pod for pod in pods if pod.uid not in left):
                note_loss(pod)
            self._check(result)
        elif name == tasks.ROLLING_RESTART:
            stamp = datetime.fromtimestamp(self._world.host.now(), UTC).isoformat()
            replacer = Replacer(app, client, note_loss, note_detour)
            for workload in await replacer.restart_all(pods, stamp, fails_fast=step.must_finish):
                if step.must_finish:
                    await self._check_claims(workload, [*pods, *await pods_of(app, client)], client)
        elif step.all_pods:
            await Replacer(app, client, note_loss, note_detour).replace_in_turn(pods)
        elif name == tasks.EVICT:
            await Replacer(app, client, note_loss).evict(pods[0])
        else:
            await Replacer(app, client, note_loss).reschedule(pods[0])

    async def _evict_unprotected(
        self, pods: Sequence[PodInfo], delay: float, client: Client, gone: Callable[[PodInfo], None]
    ) -> None:
        budgets = (await client.list(POD_DISRUPTION_BUDGETS)).items
        if exposed := unprotected(pods, budgets):
            began = self._journal.now()
            try:
                await evict_at_once(exposed, delay, client, gone)
            finally:
                self._journal.write(ReplacementsHeld(began, self._journal.now()))

    async def _check_claims(self, workload: Obj, pods: Sequence[PodInfo], client: Client) -> None:
        """Raise _LuckyRollout if another choice of the scheduler would have blocked the rollout."""
        if shared := await claim_shared_by_luck(workload, pods, client):
            self._journal.write(RolloutSharedNode(self._journal.now(), shared.name, shared.node))
            if shared.is_enforced:
                raise _LuckyRollout(
                    f"it finished only because the old and new pods all ran on {shared.node}"
                )

    async def _k8slite(self, *words: str) -> None:
        """Run a command of k8slite on the cluster. Raises TaskError."""
        name = (await self._world.status())["name"]
        command = module_command("k8slite.cli.main", *words, "--name", name)
        self._check(await self._world.run_command(tuple(command), "."))

    def _log(self, result: CommandResult) -> list[str]:
        lines = result.output.strip().splitlines()[-OUTPUT_LINES_MAX:]
        for line in lines:
            self._journal.write(LogLine(self._journal.now(), "command", line))
        return lines

    def _check(self, result: CommandResult) -> None:
        """Record a command's output. Raises TaskError if its exit code is not 0."""
        output = redacted(" / ".join(self._log(result)[-QUOTED_LINES_MAX:]))
        if result.code:
            raise TaskError(f"exit code {result.code}: {output or 'it printed nothing'}")


async def _execute(task: tasks.Task, pod: PodInfo, client: Client) -> CommandResult:
    from k8slite.client.execution import Execution  # with WebSockets, which few runs need

    container = task.container or pod.obj["spec"]["containers"][0]["name"]
    is_line = isinstance(task.exec, str)
    command = ["sh", "-c", f"exec </dev/null\n{task.exec}"] if is_line else task.exec
    started = await Execution.start(client, pod.namespace, pod.name, container, command)
    output = b""
    async with contextlib.aclosing(started):
        while part := await started.read():
            output = (output + part)[-OUTPUT_BYTES_MAX:]
        return CommandResult(started.exit_code(), output.decode(errors="replace"))
