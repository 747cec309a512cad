"""Carries out the steps of `scale`, `restart`, `repair` and `up` that touch processes and files.

They run in the supervisor, one at a time, and are finished even if the command has ended.
"""

from __future__ import annotations

import logging
import os
import shutil
from collections.abc import Collection, Iterable, Sequence
from contextlib import closing
from typing import Final, get_args

import attrs
import trio

from k8slite.cluster.changes.configuring import kubelets_to_restart, with_changeable
from k8slite.cluster.changes.jobs import surplus
from k8slite.cluster.changes.rollout import former_options
from k8slite.cluster.changes.survivors import (
    behind_partition,
    is_usable,
    why_not_force,
    why_not_restore,
    within_reach,
)
from k8slite.cluster.changes.view import View, view_of
from k8slite.cluster.control_socket import control
from k8slite.cluster.control_socket.messages import Json, Request
from k8slite.cluster.control_socket.requests import (
    Configure,
    ForceQuorum,
    ForceQuorumFrom,
    ForceQuorumWithout,
    MoveEtcdLeader,
    Observation,
    Observe,
    RemoveEtcdMember,
    ReplaceControlPlane,
    ReplaceMember,
    Resize,
    Restart,
    RestoreSnapshot,
    RestoreSnapshotWithout,
    SaveEtcdSnapshot,
    SetControlPlanes,
    SetNodes,
)
from k8slite.cluster.distribution import distribution_of
from k8slite.cluster.forwarding.publishing import PortTaken
from k8slite.cluster.health.store import is_cut, is_isolated
from k8slite.cluster.nodes import machines
from k8slite.cluster.processes.protocol import (
    AddNodes,
    ExtendNetwork,
    MakeCertificates,
    RemoveSurplus,
)
from k8slite.cluster.processes.supervised import StartFailed, SupervisedProcess
from k8slite.cluster.runbooks import procedures
from k8slite.cluster.runbooks.procedures import BY_KUBEADM
from k8slite.cluster.runbooks.steps import ProcessStep, Stop
from k8slite.cluster.settings.spec import CONTROL_ROLES, ROLES, ClusterSpec, Component, components
from k8slite.cluster.settings.timings import timings_of
from k8slite.cluster.store import directories, members
from k8slite.cluster.supervision.making_network import place_in_network
from k8slite.cluster.supervision.observing import rows_of
from k8slite.cluster.supervision.operator import Operator
from k8slite.cluster.supervision.supervisor import Supervisor
from raftkv.base.reports import report

log = logging.getLogger(__name__)

Change = (
    Observe
    | Configure
    | Resize
    | SetControlPlanes
    | SetNodes
    | Restart
    | ReplaceMember
    | ReplaceControlPlane
    | ForceQuorum
    | ForceQuorumFrom
    | RestoreSnapshot
    | MoveEtcdLeader
    | RemoveEtcdMember
    | SaveEtcdSnapshot
)

ELECTED_ROLES: Final = ("scheduler", "controller-manager")
REPORTED: Final = ("survivor", "last_term", "last_revision", "new_revision")
"""What experiments need in order to tell which writes a forced quorum has lost."""
LOOK_AGAIN_SECONDS: Final = 0.05


async def remove_surplus(supervisor: Supervisor) -> None:
    """Clean up after members and nodes removed by a scale-down. Raises StartFailed."""
    spec = supervisor.spec
    # A removed control plane without a store member leaves its system pods but no directory.
    leaves_no_directory = spec.backend.is_shared and not spec.backend.has_members
    if surplus(supervisor.layout, spec) or (spec.metrics and leaves_no_directory):
        await supervisor.job(RemoveSurplus())


class Requests:
    """Answers the requests that change a cluster."""

    def __init__(self, supervisor: Supervisor) -> None:
        self._supervisor = supervisor
        self._turn = trio.Lock()
        self._upgraded: dict[int, str] = {}
        """The directory of the programs to which each control plane's last upgrade led."""

    def routes(self) -> control.Routes:
        return dict.fromkeys(get_args(Change), self._handle)

    async def _handle(self, request: Change) -> object:
        """Handle a request once all earlier requests have finished. Raises control.Refused."""
        # Observing waits its turn too, so that no plan is made from half of a step.
        async with self._turn:
            if self._supervisor.stopping.is_set():
                raise control.Refused("the cluster is being stopped")
            if self._supervisor.ready_seconds is None:
                raise control.Refused("the cluster is still starting: see `k8slite wait`")
            try:
                if isinstance(request, Observe):
                    return await self._observe()
                log.warning("change %s", request)
                return await self._change(request)
            except (PortTaken, StartFailed, OSError, ValueError) as error:
                raise control.Refused(str(error)) from error

    async def _change(self, request: Change) -> Json | None:
        match request:
            case ForceQuorum():
                return await self._force_quorum()
            case ForceQuorumFrom(survivor):
                return await self._force_quorum(survivor)
            case RestoreSnapshot(path):
                return await self._restore(path)
            case MoveEtcdLeader() | RemoveEtcdMember() | SaveEtcdSnapshot():
                await self._supervisor.job(request)
            case Configure(wanted):
                await self._configure(with_changeable(self._supervisor.spec, wanted))
            case Resize(control_planes, nodes):
                spec = self._supervisor.spec.with_plane_count(control_planes)
                await self._resize(attrs.evolve(spec, nodes=nodes))
            case SetControlPlanes(numbers):
                await self._resize(self._supervisor.spec.with_planes(numbers))
            case ReplaceControlPlane(number):
                await self._replace(self._machine_of(number), is_new_machine=True)
            case SetNodes(numbers):
                await self._resize(self._supervisor.spec.with_nodes(numbers))
            case Restart(name) | ReplaceMember(name):
                child = self._supervisor.children.get(name)
                replace = isinstance(request, ReplaceMember)
                if child is None or (replace and child.component.role != "raftkv"):
                    raise ValueError(f"{request.op}: there is no {name!r}")
                await (self._replace([child]) if replace else self._restart(child))
        return None

    async def _observe(self) -> Observation:
        supervisor = self._supervisor
        record = members.load(supervisor.layout, supervisor.spec)
        rows = await rows_of(supervisor)
        servers = [child.name for child in self._of("apiserver")]
        return Observation(
            supervisor.spec.to_json(),
            rows,
            record.ids,
            record.forcing,
            new_ids=tuple(id_ for id_ in record.ids if id_ not in record.started),
            isolated=tuple(child.name for child in self._isolated(*CONTROL_ROLES)),
            faults=tuple(supervisor.faults.listed()),
            outdated=tuple(child.name for child in self._of(*ROLES) if child.former_options),
            withheld=tuple(filter(supervisor.endpoint.is_withheld, servers)),
        )

    def _isolated(self, *roles: str) -> list[SupervisedProcess]:
        """The components that a fault cuts off from all other control planes."""
        faults = self._supervisor.faults.listed()
        planes = self._of(*CONTROL_ROLES)

        def peers_of(child: SupervisedProcess) -> list[str]:
            return [p.name for p in planes if p.component.number != child.component.number]

        return [c for c in self._of(*roles) if is_isolated(c.name, peers_of(c), faults)]

    def _of(self, *roles: str) -> list[SupervisedProcess]:
        return [
            child for child in self._supervisor.children.values() if child.component.role in roles
        ]

    def _machine_of(self, plane: int) -> list[SupervisedProcess]:
        """List the components of a control plane, with those of its node if it has one."""
        numbers = dict.fromkeys(CONTROL_ROLES, plane)
        if node := self._supervisor.spec.plane_nodes.get(plane):
            numbers |= {"kubelet": node, "proxy": node}
        return [c for c in self._of(*numbers) if c.component.number == numbers[c.component.role]]

    # --- restart and repair ---------------------------------------------------------------------

    async def _view(self) -> View:
        return view_of(await self._observe(), {})

    def _operating(self, group: Sequence[SupervisedProcess]) -> closing[Operator]:
        return closing(Operator(self._supervisor, self._view, _components(group)))

    async def _restart(self, child: SupervisedProcess) -> None:
        if child.component.node in self._supervisor.deleted:
            node = child.component.node
            raise ValueError(f"the machine is deleted: k8slite cloud restore {node}")
        role = child.component.role
        led = role in ELECTED_ROLES and (await child.status()).get("leading")
        spec = self._supervisor.spec
        running = attrs.evolve(spec, **child.former_options)
        with self._operating([child]) as operator:
            is_rollback = child.upgraded_from == _programs_directory(spec)
            if not is_rollback and any(_has_other_program(r, running, spec) for r in BY_KUBEADM):
                await operator.follow(self._begin_upgrade(child.component))
            await operator.follow([Stop((child.component,), is_graceful=True)])
            if _has_other_program(role, running, spec):
                # After a rollback, there is nothing to go back to.
                child.upgraded_from = "" if is_rollback else _programs_directory(running)
                await operator.follow(procedures.upgrade(child.component))
            if led:  # it would take the Lease back before the others look at it again
                await self._wait_for_leader([other for other in self._of(role) if other.ready])
            await operator.start([child.component])

    def _begin_upgrade(self, component: Component) -> list[ProcessStep]:
        """Return kubeadm's step, once for each control plane."""
        programs = _programs_directory(self._supervisor.spec)
        if component.role not in CONTROL_ROLES or self._upgraded.get(component.number) == programs:
            return []
        is_first = programs not in self._upgraded.values()
        self._upgraded[component.number] = programs
        return procedures.upgrade_by_kubeadm(component.number, is_first=is_first)

    async def _wait_for_leader(self, candidates: Sequence[SupervisedProcess]) -> None:
        lease_seconds = self._supervisor.timings.election[0]
        with trio.move_on_after(2 * lease_seconds):
            while awake := [child for child in candidates if child.ready and not child.paused]:
                if any([(await child.status()).get("leading") for child in awake]):
                    return
                await trio.sleep(LOOK_AGAIN_SECONDS)

    async def _replace(
        self, group: Sequence[SupervisedProcess], *, is_new_machine: bool = False
    ) -> None:
        """Start these components without data. Only a new machine is also free of faults."""
        await self._supervisor.job(MakeCertificates())  # the old ones may have expired
        layout, spec = self._supervisor.layout, self._supervisor.spec
        store = [child for child in group if child.component.role == "raftkv"]
        replaced = _components(group)
        with self._operating(group) as operator:
            if is_new_machine:
                await operator.follow(procedures.retirement(replaced))
            else:
                await operator.follow([Stop(replaced, is_graceful=group != store)])
            if store:
                numbers = [member.component.number for member in store]
                directories.empty(layout, spec, members.load(layout, spec), numbers)
            if is_new_machine:
                await self._supervisor.faults.heal(sorted(_hosts(group)))
                await operator.follow(procedures.new_machines(replaced))
            await operator.start(replaced)

    async def _restore(self, path: str) -> Json:
        """Restore the members within reach. Machines behind a partition keep running."""
        view = await self._view()
        if obstacle := why_not_restore(view):
            raise ValueError(obstacle)
        cut_off = tuple(member.number for member in behind_partition(view))
        down = tuple(member.number for member in view.members if not is_usable(member))
        faults = self._supervisor.faults.listed()
        servers = [
            server.name for server in view.of_role("apiserver") if server.number not in cut_off
        ]
        spared = [child for child in self._of(*CONTROL_ROLES) if child.component.number in cut_off]
        for kubelet in self._of("kubelet"):
            if all(is_cut(kubelet.component.node, server, faults) for server in servers):
                spared.append(kubelet)
        restored = await self._rebuild_store(RestoreSnapshotWithout(path, down, cut_off), spared)
        return restored | {"cut_off_nodes": [c.component.node for c in spared if c.component.node]}

    async def _force_quorum(self, survivor: int = 0) -> Json:
        view = await self._view()
        if obstacle := why_not_force(view, survivor):
            raise ValueError(obstacle)
        reached = [member.number for member in within_reach(view, survivor)]
        read = [survivor] if survivor else reached
        unread = tuple(member.number for member in view.members if member.number not in read)
        forced = await self._rebuild_store(ForceQuorumWithout(unread))
        renewed = [member for member in view.members if member.name != forced["survivor"]]
        return forced | {
            "replaced": [member.name for member in renewed if member.number in reached],
            "down": [member.name for member in renewed if member.number not in reached],
        }

    async def _rebuild_store(
        self, job: Request[Json], spared: Collection[SupervisedProcess] = ()
    ) -> Json:
        """Run a job that starts a new store, and restart components that may cache lost writes.

        No fault ends. Components that a fault holds down stay down, and restart when it ends. The
        `spared` components are left alone.
        """
        supervisor = self._supervisor
        await supervisor.job(MakeCertificates())
        group = [c for c in self._of(*CONTROL_ROLES, "kubelet", "fleet") if c not in spared]
        store = [child for child in group if child.component.role == "raftkv"]
        dead = [child for child in store if child.paused or child.dead_until is not None]
        running = [
            child
            for child in group
            if (child not in dead if child in store else child.alive and not child.paused)
        ]
        paused = [c.process for c in group if c.paused and c.component.role in CONTROL_ROLES]
        supervisor.fenced.update(process.pid for process in paused if process)
        with self._operating(group) as operator:
            await operator.follow(procedures.shutdown(_components(running), _components(dead)))
            forced = await supervisor.job(job)
            report("quorumForced", **{field: forced[field] for field in REPORTED})
            for child in dead:
                child.became_ready = trio.Event()  # it is a new member, which has no data yet
            await operator.start(_components(running))
        return forced

    # --- a changed description ------------------------------------------------------------------

    async def _configure(self, new: ClusterSpec) -> None:
        supervisor = self._supervisor
        old = supervisor.spec
        if new.upstream_dir != old.upstream_dir:
            distribution_of(new).program_files()  # The command may have had another PATH.
        await supervisor.publisher.publish(new)
        supervisor.layout.write(new, supervisor.place)
        supervisor.spec = new
        supervisor.timings = new.tuned(timings_of(new.fast))
        for child in self._of(*ROLES):
            role = child.component.role
            if role in CONTROL_ROLES or child.alive:  # a dead node starts with the new options
                running = attrs.evolve(old, **child.former_options)
                is_upgraded = _has_other_program(role, running, new)
                child.former_options = former_options(role, running, new, is_upgraded=is_upgraded)
        machines.write(supervisor.layout, new, supervisor.place, supervisor.deleted)
        numbers = kubelets_to_restart(old, new)
        for child in self._of("kubelet", "fleet"):
            is_outdated = numbers if new.has_fleet else child.component.number in numbers
            if is_outdated and child.alive and not child.paused:
                await self._restart(child)
        if old.host_loopback_ports != new.host_loopback_ports:
            for child in self._of("proxy"):
                if child.alive and not child.paused:
                    await self._restart(child)

    # --- scale ----------------------------------------------------------------------------------

    async def _resize(self, new: ClusterSpec) -> None:
        """Save a new spec, and start or stop components to match it.

        Saving is the commit point: what comes before it is harmless, and a start of the cluster
        does what comes after it.
        """
        supervisor = self._supervisor
        layout, place, old = supervisor.layout, supervisor.place, supervisor.spec
        await supervisor.publisher.publish(new)
        netns = await self._prepare(old, new)
        layout.write(new, place)
        supervisor.spec = new
        wanted = components(new)
        names = {component.name for component in wanted}
        await self._retire(
            [child for name, child in supervisor.children.items() if name not in names]
        )
        supervisor.deleted &= set(machines.node_names(new))
        machines.write(layout, new, place, supervisor.deleted)
        added = [
            SupervisedProcess(component)
            for component in wanted
            if component.name not in supervisor.children
        ]
        outdated = self._outdated(old, new)
        if new.bridged:
            place_in_network(supervisor, added, netns)
        planes = [child for child in added if child.component.role in CONTROL_ROLES]
        supervisor.add(added)
        with self._operating(planes) as operator:
            operator.hold(child.name for child in planes)
            await supervisor.faults.renew()
            await operator.follow(procedures.new_machines(_components(planes)))
            await operator.start(_components(planes))
        await remove_surplus(supervisor)
        for child in outdated:
            await self._restart(child)

    async def _prepare(self, old: ClusterSpec, new: ClusterSpec) -> dict[str, str]:
        """Create what new members and nodes need. Returns the namespaces of the nodes."""
        supervisor = self._supervisor
        layout = supervisor.layout
        await remove_surplus(supervisor)
        coming = set(new.node_numbers) - set(old.node_numbers)
        joining = [number for number in new.member_numbers if number not in old.member_numbers]
        if joining or coming:
            await supervisor.job(MakeCertificates(), spec=new)
        if joining:
            members.renew(layout, members.load(layout, old), joining)
        if (joining or coming) and distribution_of(new).has_own_networks:
            await supervisor.job(ExtendNetwork(supervisor.switch), spec=new)
        if not new.bridged or not coming:
            return {}
        job = AddNodes(supervisor.switch, min(coming), tuple(old.node_numbers))
        return await supervisor.job(job, spec=new)

    async def _retire(self, leaving: Sequence[SupervisedProcess]) -> None:
        """Stop these components for good, and take their hosts out of all faults."""
        supervisor = self._supervisor
        with self._operating(leaving) as operator:
            await operator.follow(procedures.retirement(_components(leaving)))
            supervisor.remove(leaving)
        if gone := _hosts(leaving) - _hosts(supervisor.children.values()):
            await supervisor.faults.heal(gone)

    def _outdated(self, old: ClusterSpec, new: ClusterSpec) -> list[SupervisedProcess]:
        """The running components whose configuration depends on the size that has changed."""
        roles = ["fleet"] if old.node_numbers != new.node_numbers else []
        if old.timings.election != new.timings.election:
            roles += ELECTED_ROLES
        return [child for child in self._of(*roles) if child.alive and not child.paused]


def _has_other_program(role: str, running: ClusterSpec, new: ClusterSpec) -> bool:
    """Whether a component that was started with the spec `running` gets another program."""
    if running.upstream_dir == new.upstream_dir:
        return False
    try:
        before = distribution_of(running).program_files()
    except ValueError:  # the old programs have been deleted
        before = {}
    return before.get(role) != distribution_of(new).program_files().get(role)


def _programs_directory(spec: ClusterSpec) -> str:
    """The value of --upstream-dir that gives a cluster the programs of this spec."""
    return spec.upstream_dir or os.path.dirname(shutil.which("kube-apiserver") or "")


def _components(group: Iterable[SupervisedProcess]) -> tuple[Component, ...]:
    return tuple(child.component for child in group)


def _hosts(group: Iterable[SupervisedProcess]) -> set[str]:
    return {child.component.node or child.name for child in group}
