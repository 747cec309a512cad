"""Runs the pod fault injector from the supervisor, and forwards requests to it."""

from __future__ import annotations

import logging
from typing import Final, TypeVar

import trio

from k8slite.cluster.control_socket import control
from k8slite.cluster.control_socket.messages import Request
from k8slite.cluster.processes.supervised import StartFailed
from k8slite.lab.faults.effects import Killed, LinkState
from k8slite.lab.faults.injection import Evidence
from k8slite.lab.faults.mesh import ChaosMesh
from k8slite.lab.faults.pod_faults import PodFault, Shaping
from k8slite.lab.faults.pods import why_not
from k8slite.lab.faults.values import Fault
from k8slite.lab.faults.vocabulary import targets_of, write_step
from k8slite.lab.injection.processes.active import SupervisorView
from k8slite.lab.injection.processes.pods import channel
from k8slite.lab.injection.processes.pods.requests import (
    Begin,
    Begun,
    End,
    Prepare,
    ReadEvidence,
    Strike,
)
from k8slite.lab.injection.processes.targets import admin_context
from k8slite.lab.journal.records import INJECTOR_TROUBLE
from k8slite.lab.targets.resolution import NoTarget

log = logging.getLogger(__name__)

T = TypeVar("T")

BEGIN_SECONDS: Final = 45.0
END_SECONDS: Final = 15.0
LIST_SECONDS: Final = 10.0
RETRY_SECONDS: Final = 0.02
RESTART_SECONDS: Final = 0.5
HTTPS_PORT: Final = 443
NO_ANSWER: Final = f"{INJECTOR_TROUBLE}does not answer"
ONLY_RELAYS: Final = (
    "pods are plain processes here: only TCP through Services is affected, not connections to a "
    "pod's own address"
)
ONLY_DELETED: Final = "pods of fake nodes have no processes: they are deleted instead"


class PodFaults:
    """Passes the faults of pods on to their injector, which it starts when it is first needed."""

    def __init__(self, cluster: SupervisorView, nursery: trio.Nursery) -> None:
        self._cluster = cluster
        self._nursery = nursery
        self._is_running = False

    async def prepare(self, *, disks: bool = False) -> None:
        """Start the injector, and wait a while until it knows the pods."""
        self._start()
        with trio.move_on_after(BEGIN_SECONDS):
            await self._request(Prepare(disks))

    async def begin(self, fault_id: int, fault: Fault, seed: int, /) -> Begun:
        """Inject a fault. Raises control.Refused."""
        spec = self._cluster.spec
        if reason := why_not(fault, spec.runtime, spec.control_planes):
            raise control.Refused(reason)
        addresses = await self._addresses(fault)
        request = Begin(fault_id, write_step(fault), seed, spec.control_planes, addresses)
        self._start()
        with trio.move_on_after(BEGIN_SECONDS):
            answer = await self._request(request)
            if fault.effect == Killed() and not fault.seconds and not answer.pods:
                await self.end(fault_id)
                raise control.Refused(f"no running pod matches {fault.ends()['target']}")
            remarks = fault.manifest.remarks if isinstance(fault, ChaosMesh) else ()
            return Begun(answer.pods, (*answer.notes, *self._limits(fault), *remarks))
        self._nursery.start_soon(self._request, End(fault_id))
        path = self._cluster.layout.log("supervisor")
        raise control.Malfunction(f"{NO_ANSWER} (see {path})")

    async def end(self, fault_id: int, /) -> Evidence:
        """End a fault. If the injector is slow to answer, that goes on in the background."""
        request = End(fault_id)
        with trio.move_on_after(END_SECONDS):
            return await self._request(request)
        self._nursery.start_soon(self._request, request)
        return Evidence(False, NO_ANSWER, injector_failed=True)

    async def evidence(self, fault_id: int, /) -> Evidence:
        with trio.move_on_after(END_SECONDS):
            return await self._request(ReadEvidence(fault_id))
        return Evidence(False, NO_ANSWER, injector_failed=True)

    async def strike(self, fault_id: int, seed: int, /) -> Evidence:
        """Wait until a fault has hit its pods at its point, or has ended."""
        return await self._request(Strike(fault_id, seed))

    def _limits(self, fault: Fault) -> list[str]:
        runtime = self._cluster.spec.runtime
        is_network = isinstance(fault.effect, LinkState) or (
            isinstance(fault, ChaosMesh) and isinstance(fault.manifest.fault.effect, Shaping)
        )
        if runtime == "process" and is_network:
            return [ONLY_RELAYS]
        return [ONLY_DELETED] if runtime == "fake" and fault.effect == Killed() else []

    async def _addresses(self, fault: Fault) -> dict[str, list[str]]:
        """The addresses of the peers that are no pods. Raises control.Refused.

        Host names are resolved here, as the injector may not be in the machine's network.
        """
        place = self._cluster.place
        api = [f"{place.service_address(1)}:{HTTPS_PORT}", f"{place.host}:{place.port}"]
        if self._cluster.spec.has_plane_addresses:
            api += [f"{host}:{place.port}" for host in place.control_plane_addresses()]
        found = {"apiserver": api}
        names = {str(target).removeprefix("host:") for target in targets_of(fault)}
        for number in self._cluster.spec.node_numbers:
            if (name := self._cluster.spec.node_name(number)) in names:
                own = place.node_address(number), place.second_node_address(number)
                found[name] = [*filter(None, own)]  # the injector reads its other addresses
        if isinstance(fault.effect, PodFault) and fault.effect.addresses:
            found |= await self._external_targets(fault.effect)
        return found

    async def _external_targets(self, fault: PodFault) -> dict[str, list[str]]:
        # These take time to import, and few clusters need them.
        from k8slite.api.kinds import ENDPOINT_SLICES, SERVICES
        from k8slite.client.client import open_client
        from k8slite.client.errors import REQUEST_ERRORS
        from k8slite.lab.injection.processes.pods.external_targets import ClusterNames

        context = admin_context(self._cluster)
        config = context.admin_client()
        try:
            with trio.fail_after(LIST_SECONDS):
                async with open_client(config, context.host) as client:
                    lists = [await client.list(kind) for kind in (SERVICES, ENDPOINT_SLICES)]
            names = ClusterNames(*(each.items for each in lists))
            return {
                target: await names.resolve(target, replies_only=not fault.outgoing)
                for target in fault.addresses
            }
        except NoTarget as error:
            raise control.Refused(str(error)) from error
        except (trio.TooSlowError, *REQUEST_ERRORS) as error:
            words = f"this pod fault needs the API server: {str(error) or 'it does not answer'}"
            raise control.Refused(words) from error

    def _start(self) -> None:
        if not self._is_running:
            self._is_running = True
            channel.state_file(self._cluster.layout).unlink(missing_ok=True)  # of an earlier start
            self._nursery.start_soon(self._keep_running)

    async def _keep_running(self) -> None:
        while True:
            try:
                await self._cluster.job(channel.RunPodInjector())
            except StartFailed as error:
                log.error("the injector for pods has ended, and is started again: %s", error)
            await trio.sleep(RESTART_SECONDS)

    async def _request(self, request: Request[T]) -> T:
        """Ask the injector, as often as it takes. Raises control.Refused."""
        while True:
            try:
                return await control.request(channel.injector_socket(self._cluster.layout), request)
            except control.NotRunning:
                await trio.sleep(RETRY_SECONDS)
