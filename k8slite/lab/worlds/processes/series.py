"""Runs one scenario after another on one cluster, each with a fresh application.

Before a run, the objects of the last one are removed with their volumes. A cluster of our own is
replaced if the next run wants another, or if the last one has left it changed. A cluster of the
user is never replaced, and only what a run provably created goes to its trash (`tracking.py`).
"""

from __future__ import annotations

import contextlib
from collections.abc import AsyncIterator, Callable, Iterator
from types import TracebackType
from typing import Final, Self

import attrs
import trio

from k8slite.api.meta import Obj
from k8slite.cluster.egress.attempts import forget_attempts
from k8slite.cluster.settings.spec import ClusterSpec
from k8slite.cluster.state import lock
from k8slite.cluster.state.layout import Layout, NoSuchCluster
from k8slite.cluster.state.lock import holder
from k8slite.lab.injection.processes.pods.kubelet_requests import back_off_lock
from k8slite.lab.objects.ownership import Footprint, Inventory, first_change, ref_of
from k8slite.lab.objects.removal import Remover
from k8slite.lab.objects.requests import label_of
from k8slite.lab.scenario.steps import Apply, Maintenance, Manifests, Run, walk
from k8slite.lab.scenario.values import Scenario
from k8slite.lab.workloads.command import CommandLoad
from k8slite.lab.world import WorldError
from k8slite.lab.worlds.processes import clusters, node_disks
from k8slite.lab.worlds.processes.tracking import REMOVE_SECONDS, TrackedRun, not_removed
from k8slite.lab.worlds.processes.trash_of_runs import TrashOfRuns
from k8slite.lab.worlds.processes.world import ProcessWorld, open_process_world
from raftkv.base.starvation import Meter, stretched, stretching, times_of

Tell = Callable[[str], None]

HEALTHY_SECONDS: Final = 10.0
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
    """The objects with which our own cluster began, and to which it returns after each run."""
    node_files: set[node_disks.NodeFile] = attrs.Factory(set)
    """The files that its nodes had before the last run."""
    footprint: Footprint | None = None
    """The last run in our own cluster, until its objects are removed."""
    tracked: TrackedRun | None = None
    """The last run in the user's cluster, until its objects are removed."""
    trash: TrashOfRuns | None = None
    """What the runs have moved to the trash of the user's cluster."""
    parameters: tuple[tuple[str, str], ...] = ()
    """The parameters of the last run."""
    inherited: list[str] = attrs.Factory(list)
    """Describes each claim that was kept with the last run's data."""
    why_unclean: str = ""
    """Set for good by the first run that leaves changes or objects in the user's cluster."""
    tell: Tell = attrs.field(default=lambda text: None)


class Series:
    """A context manager for `Experiment.run`. At its end, nothing of its runs is left.

        with Series() as series:
            for experiment in experiments:
                outcome = experiment.run(report, series=series)

    `disks`: put the volumes of all runs on disks, so that runs with and without faults of disks
    can share a cluster. `is_single`: it has only one run, whose retained volumes stay. `tell` gets
    the notes about the user's cluster, for a caller that does not show the notes of each run.
    """

    def __init__(
        self, *, disks: bool = False, is_single: bool = False, tell: Tell | None = None
    ) -> None:
        self._tell = tell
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
            if cluster and cluster.tracked:
                self._stack.callback(cluster.tracked.close)
            if cluster and cluster.trash:
                self._stack.callback(cluster.trash.report, cluster.tell)
            if cluster and not cluster.is_ours and (problem := _clear(cluster)):
                if not self.is_single:
                    raise WorldError(not_removed(cluster.spec.name, problem))
                cluster.tell(f"note: {not_removed(cluster.spec.name, problem)}")

    def cluster_for(self, scenario: Scenario) -> str:
        """Return the name of our running cluster if the scenario can reuse it, or else ""."""
        if (cluster := self._cluster) is None or not cluster.is_ours:
            return ""
        first = cluster.made_for
        is_same = (first.cluster, first.directory) == (scenario.cluster, scenario.directory)
        # Volumes on disks are slower, and disks cannot be switched off again.
        is_same &= not cluster.has_disks or self._disks or clusters.wants_disks(scenario)
        can_clear = not cluster.spec.api_only and cluster.runs < RUNS_PER_CLUSTER_MAX
        can_clear &= not cluster.spec.disable_default_cni  # an add-on's files would stay
        can_clear &= not cluster.spec.endpoint  # static pods keep their restart back-off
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
            if cluster.is_ours and _needs_node_disks(scenario, cluster.spec):
                node_disks.prepare_node_disks(cluster.spec, cluster.layout)
        pods = clusters.hits_pods_in(scenario)
        if self._tell and not cluster.is_ours:
            tell = self._tell
        cluster.tell = tell
        with _as_patient_as(cluster), contextlib.ExitStack() as stack:
            if not (cluster.is_ours or keep) and (not self.is_single or _may_create(scenario)):
                run = TrackedRun(cluster.layout, tell, _manifests(scenario), is_last=self.is_single)
                run.begin(scenario.setup_timeout)
                cluster.tracked = run
                stack.enter_context(run.acting())
            if scenario.crash_back_off is False:
                with contextlib.suppress(lock.Held):  # another run on this cluster skips it too
                    stack.enter_context(lock.take(back_off_lock(cluster.layout)))
            world = stack.enter_context(open_process_world(cluster.layout, pods=pods))
            world.protected_uids = scenario.protected_uids
            if cluster.trash:
                cleanup = cluster.tracked.keeper if cluster.tracked else None
                cluster.trash.begin_run(world.injected, cleanup)
            if cluster.is_ours and not (self.is_single or keep):
                if not cluster.runs:
                    cluster.before = trio.run(_inventory, world, scenario.setup_timeout)
                cluster.node_files = set(node_disks.files_on_nodes(cluster.spec, cluster.layout))
                cluster.footprint = Footprint(cluster.before, manifests=_manifests(scenario))
            cluster.runs += 1
            cluster.parameters = scenario.parameters
            if cluster.why_unclean:
                tell(f"note: this run does not start clean. {cluster.why_unclean}")
            for claim in cluster.inherited:
                tell(f"note: {claim}, and keeps the last run's data")
            yield world

    def _own(self, scenario: Scenario, spec: ClusterSpec, keep: bool, tell: Tell) -> _Cluster:
        cluster = self._cluster
        is_alike = self.cluster_for(scenario) and cluster and cluster.spec.runtime == spec.runtime
        if cluster and cluster.footprint and not keep and is_alike:
            if not (problem := _clear(cluster)):
                forget_attempts(cluster.layout)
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
            cluster.trash = TrashOfRuns.open(layout, spec.name)
        elif problem := _clear(cluster):
            raise WorldError(not_removed(cluster.spec.name, problem))
        elif cluster.inherited and cluster.parameters != scenario.parameters:
            raise WorldError(
                f"this variant would start on the data of another: {cluster.inherited[0]}, so it "
                "is kept. Leave out --name, or delete that claim if you do not need its data"
            )
        return cluster


def _as_patient_as(cluster: _Cluster) -> contextlib.AbstractContextManager[object]:
    """Stretch our clients' timeouts by as much as the cluster's supervisor is starved."""
    supervisor = holder(cluster.layout.lock)
    return stretching(Meter(lambda: times_of(supervisor)))


def _entries(scenario: Scenario) -> list[object]:
    return [*scenario.setup, *(step for _, step in walk(scenario.steps))]


def _manifests(scenario: Scenario) -> list[Obj]:
    files = (entry.manifests if isinstance(entry, Apply) else entry for entry in _entries(scenario))
    return [obj for file in files if isinstance(file, Manifests) for obj in file.objects]


def _needs_node_disks(scenario: Scenario, spec: ClusterSpec) -> bool:
    """Whether a node loses its power, and may have files that matter. Preparing costs a reboot."""
    has_commands = any(isinstance(entry, Run) for entry in _entries(scenario))
    has_own_files = has_commands or spec.disable_default_cni or bool(spec.endpoint)
    may_matter = has_own_files or node_disks.may_write_to_nodes(_manifests(scenario))
    return may_matter and clusters.cuts_power_of_nodes(scenario)


def _may_create(scenario: Scenario) -> bool:
    """Whether the scenario has manifests or commands."""
    has_steps = any(isinstance(entry, Apply | Run | Maintenance) for entry in _entries(scenario))
    has_loads = any(isinstance(load, CommandLoad) for load in scenario.loads)
    return bool(scenario.setup) or has_steps or has_loads


@contextlib.asynccontextmanager
async def _open_remover(world: ProcessWorld) -> AsyncIterator[Remover]:
    async with world.open_api(2) as client:
        yield Remover(client, world.is_on_node, not world.spec.api_only)


async def _inventory(world: ProcessWorld, setup_seconds: float) -> Inventory:
    async with _open_remover(world) as remover:
        with trio.move_on_after(stretched(max(REMOVE_SECONDS, setup_seconds))):
            return await remover.inventory()
    raise WorldError(f"cluster {world.spec.name!r} is not ready for a run: {remover.problem}")


def _clear(cluster: _Cluster) -> str:
    """Remove the last run's objects. Returns why the cluster is unfit for another run, or ""."""
    if cluster.tracked:
        return _clear_users(cluster, cluster.tracked)
    if cluster.footprint is None:
        return ""
    try:
        with _as_patient_as(cluster), open_process_world(cluster.layout) as world:
            return trio.run(_clear_own, cluster, cluster.footprint, world)
    except (WorldError, NoSuchCluster) as error:
        return str(error)


def _clear_users(cluster: _Cluster, run: TrackedRun) -> str:
    with _as_patient_as(cluster):
        if problem := run.clean():
            return problem
    cluster.tracked = None
    run.close()
    if run.why_unclean and not cluster.why_unclean:
        cluster.why_unclean = f"In run {cluster.runs}, {run.why_unclean}"
    cluster.inherited = [
        f"{label_of(claim)} was in the cluster {cluster.spec.name} before"
        if ref_of(claim) in run.provenance.before
        else f"{label_of(claim)} may be needed outside the run"
        for claim in run.written_claims
    ]
    return ""


async def _clear_own(cluster: _Cluster, footprint: Footprint, world: ProcessWorld) -> str:
    if world.spec != cluster.spec:
        return "the cluster has other settings"
    async with _open_remover(world) as remover:
        with trio.move_on_after(stretched(REMOVE_SECONDS)) as limit:
            now = await remover.inventory()
            if claims := footprint.inherited_claims(now):
                return f"{label_of(claims[0])} contains its data"
            now = await remover.remove(footprint, now)
            await remover.remove_events(ref.name for ref in now if ref.kind == "Namespace")
    if limit.cancelled_caught:
        return remover.problem
    cluster.footprint = None
    return first_change(cluster.before, now) or _left_on_nodes(cluster) or await _damage(world)


def _left_on_nodes(cluster: _Cluster) -> str:
    """Name a file that the next run would find in a `hostPath` or a local volume, or return ""."""
    files = node_disks.files_on_nodes(cluster.spec, cluster.layout)
    new = (file for file in files if file not in cluster.node_files)
    return next((f"{node} has its file {path}" for node, path, *_ in new), "")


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
