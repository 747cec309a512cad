"""Runs one scenario after another on one cluster, each with a fresh application.

Before a run, the objects of the last one are removed with their volumes. A cluster of our own is
replaced if the next run wants another, or if the last one has left it changed. A cluster of the
user is never replaced, and keeps all that it had before the run.
"""

from __future__ import annotations

import contextlib
from collections.abc import AsyncIterator, Callable, Iterator
from types import TracebackType
from typing import Final, Self

import attrs
import trio

from k8slite.api import meta
from k8slite.api.meta import Obj
from k8slite.cluster.layout import Layout, NoSuchCluster
from k8slite.cluster.lock import holder
from k8slite.cluster.spec import ClusterSpec
from k8slite.kubelet.paths import Paths
from k8slite.lab.objects.ownership import Footprint, Inventory, first_change
from k8slite.lab.objects.removal import Remover
from k8slite.lab.objects.requests import label_of
from k8slite.lab.scenario.steps import Apply, Maintenance, Manifests, Run, walk
from k8slite.lab.scenario.values import Scenario
from k8slite.lab.world import WorldError
from k8slite.lab.worlds.processes import clusters
from k8slite.lab.worlds.processes.inspecting import ProcessInspector
from k8slite.lab.worlds.processes.world import ProcessWorld, open_process_world
from raftkv.base.starvation import Meter, stretched, stretching, times_of

__all__ = ["Series"]

Tell = Callable[[str], None]

REMOVE_SECONDS: Final = 30.0
HEALTHY_SECONDS: Final = 10.0
CREATED: Final = 201
NAMED_MAX: Final = 5
RUNS_PER_CLUSTER_MAX: Final = 100
"""The most runs on one cluster, so that its logs and the images of variants do not pile up."""


@attrs.define
class _Cluster:
    layout: Layout
    spec: ClusterSpec
    is_ours: bool
    made_for: Scenario
    has_disks: bool = False
    runs: int = 0
    before: Inventory = attrs.Factory(dict)
    """Its objects before the last run. Our own cluster returns to those that it began with."""
    unlisted: set[tuple[str, str]] | None = None
    """See `Remover.unlisted`."""
    footprint: Footprint | None = None
    """What the last run has brought about, until its objects are removed."""
    parameters: tuple[tuple[str, str], ...] = ()
    """The parameters of the last run."""
    inherited: list[Obj] = attrs.Factory(list)
    """The user's claims, to which the last run has written."""
    tell: Tell = attrs.field(default=lambda text: None)


class Series:
    """A context manager for `Experiment.run`. At its end, nothing of its runs is left.

        with Series() as series:
            for experiment in experiments:
                outcome = experiment.run(report, series=series)

    `disks`: put the volumes of all runs on disks, so that runs with and without faults of disks
    can share a cluster. `is_single`: it has only one run, whose commands' objects stay.
    """

    def __init__(self, *, disks: bool = False, is_single: bool = False) -> None:
        self.is_single = is_single
        self._disks = disks
        self._cluster: _Cluster | None = None
        self._stack = contextlib.ExitStack()

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, _: TracebackType | None
    ) -> None:
        self.close()

    def close(self) -> None:
        """Delete our cluster, or the last run's objects in the user's. Raises WorldError."""
        cluster, self._cluster = self._cluster, None
        with self._stack:
            if cluster and not cluster.is_ours and (problem := _clear(cluster)):
                if not self.is_single:
                    raise WorldError(_not_removed(cluster, problem))
                cluster.tell(f"note: {_not_removed(cluster, problem)}")

    def cluster_for(self, scenario: Scenario) -> str:
        """Return the name of our running cluster if the scenario can reuse it, or else ""."""
        if (cluster := self._cluster) is None or not cluster.is_ours:
            return ""
        first = cluster.made_for
        is_same = (first.cluster, first.directory) == (scenario.cluster, scenario.directory)
        # Volumes on disks are slower, and disks cannot be switched off again.
        is_same &= not cluster.has_disks or self._disks or clusters.wants_disks(scenario)
        can_clear = not cluster.spec.api_only and cluster.runs < RUNS_PER_CLUSTER_MAX
        return cluster.spec.name if is_same and can_clear else ""

    @contextlib.contextmanager
    def open_world(
        self, scenario: Scenario, spec: ClusterSpec, *, is_new: bool, keep: bool, tell: Tell
    ) -> Iterator[ProcessWorld]:
        """Open the world for one run: a cluster like `spec` if `is_new`, else the existing one.

        Raises WorldError and NoSuchCluster.
        """
        cluster = self._own(scenario, spec, keep, tell) if is_new else self._users(scenario, spec)
        if self._disks or clusters.wants_disks(scenario):
            clusters.switch_disks_on(cluster.layout)
            cluster.has_disks = True
        pods = clusters.hits_pods_in(scenario)
        with _as_patient_as(cluster), open_process_world(cluster.layout, pods=pods) as world:
            has_nothing = self.is_single and (
                cluster.is_ours or not (scenario.setup or _manifests(scenario))
            )
            if not (has_nothing or keep):
                # Only a series must see every object, since none may be left for its next run.
                cluster.unlisted = set() if self.is_single else None
                if not (cluster.is_ours and cluster.runs):
                    cluster.before = trio.run(_inventory, cluster, world, scenario.setup_timeout)
                footprint = _footprint(scenario, cluster, world)
                if self.is_single:
                    footprint = attrs.evolve(footprint, commands=(), keeps_retained=True)
                cluster.footprint = footprint
            cluster.tell = tell
            cluster.runs, cluster.parameters = cluster.runs + 1, scenario.parameters
            for claim in cluster.inherited:
                tell(f"note: {label_of(claim)} was there before, and keeps the last run's data")
            with _noting_creations(cluster):
                yield world

    def _own(self, scenario: Scenario, spec: ClusterSpec, keep: bool, tell: Tell) -> _Cluster:
        cluster = self._cluster
        if cluster and cluster.footprint and not keep and self.cluster_for(scenario):
            if not (problem := _clear(cluster)):
                return cluster
            tell(f"starting a new cluster, since after the last run {problem}")
        self.close()
        audits = any(app.leader and app.leader.watches_work for app in scenario.apps)
        opening = clusters.open_new_cluster(spec, keep, tell, audits_pods=audits)
        layout = self._stack.enter_context(opening)
        self._cluster = _Cluster(layout, layout.read()[0], True, scenario)
        return self._cluster

    def _users(self, scenario: Scenario, spec: ClusterSpec) -> _Cluster:
        layout = clusters.find_running(spec.name)
        cluster = self._cluster
        if cluster is None or cluster.spec.name != spec.name:
            self.close()
            cluster = self._cluster = _Cluster(layout, spec, False, scenario)
        elif problem := _clear(cluster):
            raise WorldError(_not_removed(cluster, problem))
        elif cluster.inherited and cluster.parameters != scenario.parameters:
            raise WorldError(
                f"this variant would start on the data of another: {label_of(cluster.inherited[0])}"
                f" was in the cluster {spec.name} before, so it is kept. Delete that claim, or "
                "leave out --name"
            )
        return cluster


@contextlib.contextmanager
def _noting_creations(cluster: _Cluster) -> Iterator[None]:
    """Tell the footprint in a user's cluster which pod created which object during the block."""
    footprint = cluster.footprint
    if footprint is None or cluster.is_ours:
        yield
        return
    footprint.creations = []
    if cluster.spec.runtime == "fake":  # its pods run no programs
        yield
        return
    audit = ProcessInspector(cluster.layout, cluster.spec, inspects=False, restarts=False)
    with contextlib.closing(audit):
        try:
            yield
        finally:
            footprint.creations = [write for write in audit.new_writes() if write.status == CREATED]


def _not_removed(cluster: _Cluster, problem: str) -> str:
    return f"the last run's objects cannot be removed from cluster {cluster.spec.name}: {problem}"


def _as_patient_as(cluster: _Cluster) -> contextlib.AbstractContextManager[object]:
    """Stretch our clients' timeouts by as much as the cluster's supervisor is starved."""
    supervisor = holder(cluster.layout.lock)
    return stretching(Meter(lambda: times_of(supervisor)))


def _entries(scenario: Scenario) -> list[object]:
    return [*scenario.setup, *(step for _, step in walk(scenario.steps))]


def _manifests(scenario: Scenario) -> list[Obj]:
    files = (entry.manifests if isinstance(entry, Apply) else entry for entry in _entries(scenario))
    return [obj for file in files if isinstance(file, Manifests) for obj in file.objects]


def _footprint(scenario: Scenario, cluster: _Cluster, world: ProcessWorld) -> Footprint:
    """`cluster.before` must be current, because any object that it lacks may be deleted."""
    return Footprint(
        before=cluster.before.keys(),
        is_shared=not cluster.is_ours,
        unlisted=frozenset(cluster.unlisted or ()),
        manifests=_manifests(scenario),
        namespaces={app.namespace or "default" for app in scenario.apps},
        commands=world.command_times
        if any(isinstance(each, Run | Maintenance) for each in _entries(scenario))
        else (),
    )


@contextlib.asynccontextmanager
async def _open_remover(cluster: _Cluster, world: ProcessWorld) -> AsyncIterator[Remover]:
    def is_on_node(pod: Obj) -> bool:
        node = pod["spec"].get("nodeName")
        return bool(node) and Paths(world.layout.node(node)).pod(meta.uid(pod)).exists()

    async with world.open_api(2) as client:
        yield Remover(client, is_on_node, not world.spec.api_only, unlisted=cluster.unlisted)


async def _inventory(cluster: _Cluster, world: ProcessWorld, setup_seconds: float) -> Inventory:
    async with _open_remover(cluster, world) as remover:
        # Like the setup, it waits for a cluster that is still recovering from an earlier run.
        with trio.move_on_after(stretched(max(REMOVE_SECONDS, setup_seconds))):
            return await remover.inventory()
    raise WorldError(f"cluster {world.spec.name!r} is not ready for a run: {remover.problem}")


def _clear(cluster: _Cluster) -> str:
    """Remove the last run's objects. Returns why the cluster is unfit for another run, or ""."""
    if cluster.footprint is None:
        return ""
    try:
        with _as_patient_as(cluster), open_process_world(cluster.layout) as world:
            return trio.run(_clear_world, cluster, cluster.footprint, world)
    except (WorldError, NoSuchCluster) as error:
        return str(error)


async def _clear_world(cluster: _Cluster, footprint: Footprint, world: ProcessWorld) -> str:
    if cluster.is_ours and world.spec != cluster.spec:
        return "the cluster has other settings"
    async with _open_remover(cluster, world) as remover:
        with trio.move_on_after(stretched(REMOVE_SECONDS)) as limit:
            now = await remover.inventory()
            cluster.inherited = footprint.inherited_claims(now)
            if cluster.inherited:  # their pods get time to shut down
                specs = (obj["spec"] for obj in footprint.objects_in(now) if obj["kind"] == "Pod")
                limit.deadline += max(
                    (s["terminationGracePeriodSeconds"] for s in specs), default=0
                )
            now = await remover.remove(footprint, now)
            if cluster.is_ours:
                await remover.remove_events(ref.name for ref in now if ref.kind == "Namespace")
    if limit.cancelled_caught:
        return remover.problem
    cluster.footprint = None
    for group, kind in sorted(cluster.unlisted or ()):
        cluster.tell(f"note: kept any {kind}.{group} objects, whose conversion webhook failed")
    if not cluster.is_ours and (left := footprint.unexplained(now)):
        names = ", ".join(map(label_of, left[:NAMED_MAX])) + (", ..." if left[NAMED_MAX:] else "")
        cluster.tell(f"note: kept {names}, which appeared during the run and may affect the next")
    return (first_change(cluster.before, now) or await _damage(world)) if cluster.is_ours else ""


async def _damage(world: ProcessWorld) -> str:
    """Describe any lasting damage from faults, or return "" if the cluster is healthy."""
    problem = "the cluster does not tell its status"
    with trio.move_on_after(stretched(HEALTHY_SECONDS)):
        for each in await world.faults(world.host.now()):
            if each.active:
                return f"`{each.fault.label()}` is still active"
        while problem := "; ".join((await world.status())["reasons"]):
            await trio.sleep(0.2)
    return problem
