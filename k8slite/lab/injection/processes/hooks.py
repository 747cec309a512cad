"""Gives a component a disk, a clock and a network whose faults the supervisor can set.

The zygote imports this module for every cluster, so it loads only what each component needs.
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import AbstractAsyncContextManager
from functools import cached_property
from typing import TYPE_CHECKING

import attrs
import trio

from k8slite.cluster.components.context import Context, Hooks
from k8slite.cluster.control_socket.messages import Request
from k8slite.cluster.distribution import distribution_of
from k8slite.cluster.state import pod_audit
from k8slite.lab.injection.processes.fault_settings import SetFaults
from k8slite.lab.injection.processes.faulty_host import FaultyHost
from k8slite.lab.injection.processes.faulty_net import FaultyNet
from k8slite.lab.injection.processes.inspection.requests import ReviewAudit
from k8slite.lab.injection.processes.pods.channel import wait_for_faults
from raftkv.base.host import Net
from raftkv.base.moments import Moment

if TYPE_CHECKING:
    from k8slite.api.meta import Obj
    from k8slite.apiserver.audit.log import AuditLog
    from k8slite.apiserver.core import Core
    from k8slite.apiserver.pipeline import Pipeline
    from k8slite.apiserver.server import Intercept
    from k8slite.kubelet.fleet_machine import FakeMachine
    from k8slite.kubelet.kubelet import Kubelet
    from k8slite.kubelet.stats.summary import MachineState
    from k8slite.lab.injection.processes.faulty_machines import FaultyMachines
    from k8slite.lab.injection.processes.program_delays import ProgramDelays
    from raftkv.server import Server


@attrs.frozen
class ResetConnections(Request[int]):
    """Aborts a component's connections with these peers. The answer is their number."""

    op = "reset"
    peers: tuple[str, ...]


@attrs.frozen
class Counters:
    """A process's cumulative fault counters and its current clock offset."""

    counters: dict[str, int]
    clock_offset: float


class ReadCounters(Request[Counters]):
    """A request for a component's fault counters."""

    op = "counters"


@attrs.frozen
class Held:
    """The state of a store member's hold. `evidence` is empty until the moment is reached."""

    is_armed: bool
    evidence: str


@attrs.frozen
class HoldMoment(Request[Held]):
    """Makes a store member hold a moment for the fault `id`. Repeat it to learn the state."""

    op = "hold"
    id: int
    moment: str
    nth: int


@attrs.frozen
class ReleaseMoment(Request[None]):
    """Ends the hold of the fault `id`."""

    op = "release"
    id: int


def with_faults(context: Context, nursery: trio.Nursery) -> Context:
    """The context of a component, changed so that the requests of this module act on it."""
    host = FaultyHost(context.component.name)
    net = host.net = FaultyNet(context, context.descriptors, nursery)
    return attrs.evolve(context, host=host, hooks=_FaultHooks(context, host, net, nursery))


def _program_delays(context: Context, nursery: trio.Nursery) -> ProgramDelays | None:
    """Return what delays the packets of a real etcd, if this process is its monitor."""
    component = context.component
    spec = context.spec
    if component.role != "raftkv" or not distribution_of(spec).has_own_networks:
        return None
    from k8slite.lab.injection.processes.program_delays import ProgramDelays
    from k8slite.network.control_planes import component_namespace
    from k8slite.network.namespaces import path_of

    name = component_namespace(context.layout.network(spec.name), component.name)
    return ProgramDelays(path_of(name), nursery)


class _FaultHooks(Hooks):
    def __init__(
        self, context: Context, host: FaultyHost, net: FaultyNet, nursery: trio.Nursery
    ) -> None:
        self._nursery = nursery
        self._delays = _program_delays(context, nursery)
        self._context, self._host, self._net = context, host, net
        self._api: Core | None = None
        self._member: Server | None = None
        self.routes = {
            HoldMoment: self._hold,
            ReleaseMoment: self._release,
            ReviewAudit: lambda _: self._review_audit(),
            SetFaults: self._set_faults,
            ResetConnections: lambda request: net.reset(request.peers),
            ReadCounters: self._read_counters,
        }

    def _set_faults(self, faults: SetFaults) -> None:
        self._host.disk_is_full = faults.disk_full
        self._host.set_syncs(faults.sync_delay, faults.syncs_hang)
        self._host.clock_offset = faults.clock_offset
        self._net.set_links(faults.links)
        if self._delays:
            self._delays.set_links(faults.links)
        if self._context.component.role == "fleet":
            self._machines.set_faults(faults.nodes)

    def _read_counters(self, request: ReadCounters) -> Counters:
        delayed = self._delays.counters if self._delays else {}
        counters = {**self._host.counters, **self._net.counters(), **delayed}
        if self._context.component.role == "fleet":
            counters |= self._machines.counters()
        return Counters(counters, self._host.clock_offset)

    @cached_property
    def _machines(self) -> FaultyMachines:
        from k8slite.lab.injection.processes.faulty_machines import FaultyMachines

        return FaultyMachines(self._nursery)

    def fake_machine(self, node: str) -> FakeMachine:
        return self._machines.of(node)

    def member_opened(self, server: Server) -> None:
        self._member = server

    def _hold(self, request: HoldMoment) -> Held:
        if self._member is None:
            return Held(False, "")
        holds = self._member.holds
        is_armed = holds.arm(request.id, Moment(request.moment), request.nth)
        return Held(is_armed, holds.evidence(request.id))

    def _release(self, request: ReleaseMoment) -> None:
        if self._member is not None:
            self._member.holds.release(request.id)

    def api_interceptor(self) -> Intercept:
        from k8slite.cluster.state import creation_log
        from k8slite.lab.injection.api.hook import FaultHook, intercept

        def attach(core: Core, pipeline: Pipeline) -> FaultHook:
            self._api = core
            creation_log.attach(core, self._context.layout)
            self._review_audit()
            return intercept(core, pipeline)

        return attach

    def _review_audit(self) -> None:
        if self._api is not None and not self._context.spec.audit_policy_file:
            is_on = pod_audit.switch_file(self._context.layout).exists()
            self._api.audit = self._pod_audit if is_on else None

    @cached_property
    def _pod_audit(self) -> AuditLog:
        """The log of pods' writes. It stays open, because running requests may still use it."""
        from k8slite.apiserver.audit.files import LogFile
        from k8slite.apiserver.audit.log import AuditLog
        from k8slite.apiserver.audit.policy import read_policy
        from k8slite.apiserver.config import Rotation

        context = self._context
        path = pod_audit.log_of(context.component.name, context.layout, context.spec)
        policy = read_policy(pod_audit.POLICY.read_text())
        return AuditLog(policy, LogFile(str(path), Rotation(backups=1)), self._host)

    def after_measuring(self, state: MachineState) -> MachineState:
        if state.file_system is None or not self._host.finds_disk_full():
            return state
        return attrs.evolve(state, file_system=state.file_system._replace(available_bytes=0))

    async def before_container(self, pod: Obj, ips: Sequence[str]) -> None:
        await wait_for_faults(self._context.layout, pod, ips)

    def beside_kubelet(self, kubelet: Kubelet) -> AbstractAsyncContextManager[None]:
        from k8slite.lab.injection.processes.pods.kubelet_requests import answer_injector

        return answer_injector(kubelet, self._context.layout)

    def open_pod_net(self, net: Net) -> AbstractAsyncContextManager[Net]:
        from k8slite.lab.injection.processes.pods.relayed_net import open_relayed_net

        return open_relayed_net(net, self._context.layout, self._context.component.node)
