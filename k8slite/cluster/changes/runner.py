"""Runs a change of the cluster: observes, plans and acts until nothing is left to do."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Collection
from functools import partial
from typing import Final, Protocol

import trio

from k8slite.cluster.changes.configuring import staying, with_changeable, with_rolling_of
from k8slite.cluster.changes.membership import numbers_for, plan_membership, plan_replacement
from k8slite.cluster.changes.node_plan import plan_nodes
from k8slite.cluster.changes.plans import plan_repair, plan_restart
from k8slite.cluster.changes.rollout import plan_rollout
from k8slite.cluster.changes.steps import (
    Evict,
    ForceQuorum,
    MoveLeader,
    Refuse,
    RemoveMember,
    ReplaceControlPlane,
    ReplaceMember,
    Resize,
    Restart,
    SaveSnapshot,
    SetControlPlanes,
    Step,
    Wait,
)
from k8slite.cluster.changes.view import View
from k8slite.cluster.settings.node_numbers import resized
from k8slite.cluster.settings.spec import CONTROL_ROLES, ClusterSpec

POLL_SECONDS: Final = 0.1
RETRY_SECONDS: Final = 0.5
SAVING: Final = "saving the new settings, which each component applies when it restarts"


class NotChanged(Exception):
    """The operation was refused or could not be finished; the message is for the user."""


class Unfinished(NotChanged):
    """The operation has stopped, but can be continued. The caller tells the user how."""


class NotYet(Exception):
    """Raised when an observation or a step fails for a reason that may be temporary."""


class _DrainTooSlow(NotChanged):
    """Pods have not left their nodes within the timeout."""


class Cluster(Protocol):
    """The cluster as the runner needs it. Both methods raise NotYet or NotChanged."""

    async def observe(self, *, nodes: bool) -> View: ...
    async def carry_out(self, step: Step) -> None: ...


def _changes_control_plane(step: Step, view: View) -> bool:
    """Whether a step changes etcd's members, or a control plane's programs or settings."""
    match step:
        case Restart(component=name):
            return any(p.name == name and p.is_outdated for p in view.of_role(*CONTROL_ROLES))
        case Resize(control_planes=count):
            return count != view.control_planes
    changes = SetControlPlanes, MoveLeader, RemoveMember, ReplaceMember, ReplaceControlPlane
    return isinstance(step, changes)


class Runner:
    """Runs one scale, restart or repair operation. Its methods raise NotChanged.

    `timeout`: how long it may go without progress. `show` gets each line of progress once.
    """

    def __init__(self, cluster: Cluster, timeout: float, show: Callable[[str], None]) -> None:
        self._cluster = cluster
        self._timeout = timeout
        self._show = show
        self._shown: set[str] = set()
        self.done: list[Step] = []
        """The steps that were carried out."""

    async def scale_control_planes(self, wanted: int) -> None:
        await self._set_control_planes(partial(numbers_for, count=wanted))

    async def remove_control_planes(self, numbers: Collection[int]) -> None:
        def rest(view: View) -> list[int]:
            return [number for number in view.plane_numbers if number not in numbers]

        await self._set_control_planes(rest, patient=False)

    async def _set_control_planes(
        self, choose: Callable[[View], list[int]], *, patient: bool = True
    ) -> None:
        started: set[int] = set()

        def plan(view: View) -> Step | None:
            wanted = choose(view)
            started.update(set(wanted) - set(view.plane_numbers))
            return plan_membership(view, wanted, started=started, patient=patient)

        await self._converge(plan)

    async def replace_control_plane(self, number: int) -> None:
        def plan(view: View) -> Step | None:
            return plan_replacement(view, number, started=self.replaced)

        await self._converge(plan)

    @property
    def replaced(self) -> list[int]:
        """The control planes whose new machines have started. These join by themselves."""
        return [step.number for step in self.done if isinstance(step, ReplaceControlPlane)]

    async def scale_nodes(self, wanted: int | Collection[int], *, force: bool) -> None:
        """Add or remove nodes. A drain that times out is undone, or with `force` cut short."""
        try:
            await self._converge(lambda view: plan_nodes(view, wanted), nodes=True)
        except _DrainTooSlow as error:
            if force:
                self._show(f"{error}; removing the nodes anyway")
                await self._converge(lambda view: plan_nodes(view, wanted, drain=False), nodes=True)
                return
            await self._converge(lambda view: plan_nodes(view, view.node_count), nodes=True)
            raise NotChanged(
                f"{error}. No node was removed, and none stays cordoned. Make room for the pods or "
                "change their budget, allow more time with --timeout, or add --force"
            ) from error

    async def follow(
        self,
        spec: ClusterSpec,
        wanted: ClusterSpec,
        configure: Callable[[ClusterSpec, ClusterSpec], Awaitable[None]],
        *,
        restart: bool = True,
    ) -> None:
        """Change the cluster from `spec` to `wanted`, the spec of an edited config file.

        Nodes leave first, so their numbers and ports become free, and a drain that fails has
        changed nothing else. They leave with their old settings, and come with their new ones.
        Without `restart`, running components keep their store settings and their programs.
        """

        def choose_planes(view: View) -> list[int]:
            if wanted.plane_numbers == resized(spec.plane_numbers, wanted.control_planes):
                return numbers_for(view, wanted.control_planes)
            return wanted.plane_numbers

        if wanted.plane_numbers != spec.plane_numbers:  # a refusal comes before any change
            view = await self._cluster.observe(nodes=False)
            if isinstance(step := plan_membership(view, choose_planes(view)), Refuse):
                raise NotChanged(step.words)
        kept = staying(spec, wanted)
        if kept != spec.worker_numbers:
            await self.scale_nodes(kept, force=False)
        smaller = spec.with_nodes(kept)
        if (new := with_changeable(smaller, wanted)) != smaller:
            is_rolling = new == with_rolling_of(smaller, wanted)
            self._show(SAVING if is_rolling else "applying ports and the settings of nodes")
            await configure(smaller, new)
        if restart:
            await self._converge(lambda view: plan_rollout(view, self.restarted))
        if kept != wanted.worker_numbers:
            await self.scale_nodes(wanted.worker_numbers, force=False)
        if wanted.plane_numbers != spec.plane_numbers:
            await self._set_control_planes(choose_planes)

    async def restart(self, targets: list[str]) -> None:
        await self._converge(lambda view: plan_restart(view, targets, self.restarted))

    @property
    def restarted(self) -> list[str]:
        return [step.component for step in self.done if isinstance(step, Restart)]

    async def repair(self, *, force: bool, survivor: int = 0) -> None:
        def plan(view: View) -> Step | None:
            forced = any(isinstance(step, ForceQuorum) for step in self.done)
            return plan_repair(view, force=force and not forced, survivor=survivor)

        await self._converge(plan)

    async def _converge(self, plan: Callable[[View], Step | None], *, nodes: bool = False) -> None:
        deadline = trio.current_time() + self._timeout
        while True:
            step: Step | None = None
            began = trio.current_time()
            obstacle = ""
            try:
                view = await self._cluster.observe(nodes=nodes)
                step = plan(view)
                if step is None:
                    return
                if isinstance(step, Refuse):
                    raise NotChanged(step.words)
                if view.needs_snapshot and view.leader and _changes_control_plane(step, view):
                    step = SaveSnapshot("saving a snapshot of etcd")
                # Progress is a step not seen before, so a component that flaps is no progress.
                new = self._show_once(step.words)
                if not isinstance(step, Wait):
                    await self._cluster.carry_out(step)
                    self.done.append(step)
                if new:
                    deadline = trio.current_time() + self._timeout
            except NotYet as error:
                obstacle = str(error)
                self._show_once(f"waiting: {obstacle}")
            if trio.current_time() > deadline:
                raise self._too_slow(step, obstacle)
            if obstacle or isinstance(step, Wait):
                # Observing a large cluster is expensive, so leave it at least half of the time.
                observing = min(trio.current_time() - began, RETRY_SECONDS * 4)
                await trio.sleep(max(RETRY_SECONDS if obstacle else POLL_SECONDS, observing))

    def _show_once(self, words: str) -> bool:
        if words in self._shown:
            return False
        self._shown.add(words)
        self._show(words)
        return True

    def _too_slow(self, step: Step | None, obstacle: str) -> NotChanged:
        why = obstacle or (step.words.removeprefix("waiting: ") if step else "")
        if isinstance(step, Evict) or (isinstance(step, Wait) and step.draining):
            return _DrainTooSlow(f"the drain made no progress for {self._timeout:g} s: {why}")
        return Unfinished(f"no progress for {self._timeout:g} s: {why}. See `k8slite status`")
