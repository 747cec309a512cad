"""Runs an operator's workload once, on a dedicated cluster."""

from __future__ import annotations

import contextlib
import io
import os
from collections.abc import AsyncIterator, Callable, Iterable, Mapping, Sequence
from typing import Final, NoReturn

import trio

from k8slite.api.meta import Obj
from k8slite.lab import journal as j
from k8slite.lab.faults.api_faults import FOREIGN
from k8slite.lab.journal.egress_records import EgressBlocked
from k8slite.lab.journal.secrets.hiding import Passwords
from k8slite.lab.kits.operator.explorer.activity import Activity
from k8slite.lab.kits.operator.explorer.subject import ACCOUNT, OperatorSpec
from k8slite.lab.kits.operator.oracles import at_any_time, at_checkpoint
from k8slite.lab.runner.run import run
from k8slite.lab.scenario import steps as s
from k8slite.lab.scenario.values import Scenario
from k8slite.lab.world import WorldError
from k8slite.lab.worlds.fixtures.operators import START_SECONDS
from k8slite.lab.worlds.fixtures.projects import (
    DEFINITION,
    prepared_setup,
    webhook_namespace,
    webhook_services,
)
from k8slite.lab.worlds.light.world import LightWorld, open_light_world

Manifests = Mapping[str, Sequence[Obj]]
"""The objects of each file of the setup and the workload."""

POLL_SECONDS: Final = (0.05, 0.4)
"""The shortest and the longest time between two polls of a cluster."""
SLOWNESS_MAX: Final = 3.0
OUTPUT_LINES: Final = 12
_RBAC: Final = "rbac.authorization.k8s.io"
_ADMIN_BINDING: Final = {
    "apiVersion": f"{_RBAC}/v1",
    "kind": "ClusterRoleBinding",
    "metadata": {"name": "k8slite-operator"},
    "roleRef": {"apiGroup": _RBAC, "kind": "ClusterRole", "name": "cluster-admin"},
    "subjects": [{"kind": "ServiceAccount", "namespace": "default", "name": "k8slite-operator"}],
}


def slowness() -> float:
    """The factor for quiet times. On a busy machine, a quiet operator may just lack a CPU."""
    return min(max(1.0, os.getloadavg()[0] / len(os.sched_getaffinity(0)) / 2), SLOWNESS_MAX)


def setup_of(spec: OperatorSpec, files: Manifests) -> list[Obj]:
    """The objects of the user's setup."""
    return [obj for file in spec.setup for obj in files[file]]


@contextlib.asynccontextmanager
async def open_trial(
    spec: OperatorSpec,
    files: Manifests,
    isolated: bool = False,
    passwords: Passwords | None = None,
    blocked: list[EgressBlocked] | None = None,
) -> AsyncIterator[Trial]:
    """Start a cluster for one run; `isolated` is as for `run_operator`. Raises CannotStart.

    The webhook calls that the cluster has blocked are added to `blocked`.
    """
    content = io.BytesIO()
    journal = j.JournalWriter(content, trio.current_time)
    journal.passwords = passwords or journal.passwords
    workload = [obj for file in spec.workload for obj in files[file]]
    async with open_light_world(
        journal, spec.service_account, workload, spec.allow_egress
    ) as world:
        world.may_exit, world.isolated = spec.may_exit, isolated
        world.webhooks = webhook_services(setup_of(spec, files))
        if spec.service_account == ACCOUNT:
            world.namespace = webhook_namespace(world.webhooks)
        try:
            yield Trial(spec, files, world, journal, content)
        finally:
            if blocked is not None:
                blocked += world.blocked_egress(journal.now())


class Trial:
    """One run of the operator, shared by its `Action`s. A wait ends it if an oracle is violated."""

    def __init__(
        self,
        spec: OperatorSpec,
        files: Manifests,
        world: LightWorld,
        journal: j.JournalWriter,
        content: io.BytesIO,
    ) -> None:
        self.spec, self.world, self.history, self.now = spec, world, world.history, journal.now
        self.journal, self.content, self._files = journal, content, files
        self.activity = Activity(0.0)
        """The changes since the present step began."""
        self._known_changes = 0

    async def run(self, name: str, steps: Iterable[s.Step]) -> j.Journal:
        """Run these steps after the setup. Raises Invalid, OSError, WorldError."""
        objects = prepared_setup(setup_of(self.spec, self._files))
        objects[:0] = [_ADMIN_BINDING] if self.spec.service_account == ACCOUNT else []
        # Only definitions are awaited. Other objects may need the operator to get ready.
        kinds = tuple(obj for obj in objects if obj["kind"] == DEFINITION)
        others = s.Manifests(tuple(obj for obj in objects if obj not in kinds), "the setup")
        steps = s.Apply(others), *steps
        scenario = Scenario(
            name=name, setup=(s.Manifests(kinds),), steps=steps, checks_cluster=False
        )
        await run(scenario, self.world, self.journal, keep=True)
        journal = self.recorded()
        if journal.end and journal.end.reason == "error":
            raise WorldError(journal.end.detail)
        return journal

    def recorded(self) -> j.Journal:
        return j.read_journal(io.BytesIO(self.content.getvalue()))

    def act(self, number: int, timeout: float = START_SECONDS) -> s.Step:
        """The steps of a scenario that carry out a step of the workload."""
        step, world = self.spec.steps[number], self.world

        async def begin() -> s.Step | None:
            self.activity = Activity(self.now())
            if step.action == "start":
                await world.add_replica(self.spec.run, self.spec.directory)
            elif step.action == "restart":
                await world.signal("kill")
                await world.signal("start")
            elif step.action == "delete":
                return s.Delete(s.Manifests(tuple(world.applied.values())), timeout)
            return None

        manifests = s.Manifests(tuple(self._files.get(step.file, ())), step.file)
        applying = [s.Apply(manifests, timeout)] if step.file else []
        return s.Sequence((s.Action(f"begin {step.text}", begin), *applying))

    @property
    def quiet_for(self) -> float:
        """The seconds since an object last changed, ignoring timestamps and counters."""
        return self.now() - self.activity.last

    @property
    def webhook_problem(self) -> str:
        """Why the webhooks of the operator's latest process cannot be called; "" if they can."""
        return self.world.replicas[-1].webhook_problem

    async def poll(self) -> None:
        """Wait a moment, the longer the quieter it is, and bring the history up to date."""
        least, most = POLL_SECONDS
        await trio.sleep(min(max(least, self.quiet_for / 8), most))
        await self.world.poll()
        self.activity.add(self.history.changes[self._known_changes :], self.now())
        self._known_changes = len(self.history.changes)
        if at_any_time(self.history):
            self.stop()
        await self.remove_foreign_finalizers(only_deleted=True)
        last = self.history.processes[-1]
        if last.event == "exited" and last.replica == len(self.world.replicas):
            await trio.sleep(1.0)  # it may exit, and is started again as by a kubelet
            await self.world.signal("start")

    async def wait_until(self, is_done: Callable[[], object], seconds: float) -> bool:
        """Poll until the condition holds, or the time is over. Returns whether it holds."""
        deadline = self.now() + seconds
        while not is_done():
            if self.now() > deadline:
                return False
            await self.poll()
        return True

    async def watch(self, seconds: float) -> None:
        await self.wait_until(lambda: False, seconds)

    def checkpoint(self, step: int) -> j.Checkpoint:
        """Build the record that triggers a check of the operator's state after this step."""
        action, text, _ = self.spec.steps[step]
        return j.Checkpoint(self.now(), self.activity.begun, action, text, True, self.spec.ignore)

    def record(self, point: j.Checkpoint) -> None:
        """Write a checkpoint, and end the run if the oracles are going to fail it."""
        violated = at_checkpoint(self.history, point)
        self.journal.write(point)
        if violated:
            self.stop()

    def stop(self) -> NoReturn:
        """Record the operator's last output, and skip all further steps."""
        for line in self.output():
            self.journal.write(j.LogLine(self.now(), "operator", line))
        raise s.StopSteps

    def output(self) -> list[str]:
        lines = self.world.replicas[-1].output().splitlines()[-OUTPUT_LINES:]
        return list(map(self.journal.passwords.hide, lines))

    async def remove_foreign_finalizers(self, *, only_deleted: bool) -> None:
        """Remove the finalizer that a conflict has added, as its owner would."""
        for ref, obj in list(self.history.objects.items()):
            metadata = obj["metadata"]
            finalizers = obj["metadata"].get("finalizers", ())
            if FOREIGN in finalizers and (not only_deleted or "deletionTimestamp" in metadata):
                others = [each for each in finalizers if each != FOREIGN]
                patch = {"finalizers": others, "resourceVersion": metadata["resourceVersion"]}
                await self.world.patch(ref, patch)
