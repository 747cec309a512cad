"""The process that injects pod faults. See `mechanisms.py` for the implementations.

It is level-triggered: after each change of the faults or the pods, `_reconcile` tells each
mechanism all that should be in effect. So faults combine, end in any order, and reach pods that
start later. `AffectedPods` decides which those are.
"""

from __future__ import annotations

import logging
import random
import time
from collections.abc import Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Any, Final

import attrs
import trio

from k8slite.api.kinds import NODES, PODS
from k8slite.api.meta import Obj
from k8slite.client.client import Client, open_client
from k8slite.client.errors import REQUEST_ERRORS
from k8slite.client.informer import Informer, open_informer
from k8slite.cluster.components.context import Context
from k8slite.cluster.control_socket import control
from k8slite.cluster.state import lock
from k8slite.lab.faults.effect_values import Killed, Paused
from k8slite.lab.faults.injection import Evidence
from k8slite.lab.faults.pod_faults import PodEffect
from k8slite.lab.faults.pod_traits import traits_of
from k8slite.lab.faults.pods import translate
from k8slite.lab.faults.points import CallsSeen, FailingCalls, StoppedAtPoint
from k8slite.lab.faults.vocabulary import parse_step
from k8slite.lab.injection.processes.pods import aiming, channel
from k8slite.lab.injection.processes.pods.aiming import AimedFault
from k8slite.lab.injection.processes.pods.known_pods import KnownPods
from k8slite.lab.injection.processes.pods.kubelet_requests import (
    ForgetBackOff,
    back_off_lock,
    kubelet_socket,
)
from k8slite.lab.injection.processes.pods.mechanism import (
    API_SECONDS,
    Part,
    PodCluster,
    PodMechanism,
)
from k8slite.lab.injection.processes.pods.mechanisms import mechanism_of
from k8slite.lab.injection.processes.pods.requests import (
    Begin,
    Begun,
    CopyVolumes,
    End,
    Prepare,
    ReadEvidence,
    Strike,
)
from k8slite.lab.injection.processes.pods.signals import Signals
from k8slite.lab.injection.processes.pods.volume_copies import Copies
from k8slite.lab.injection.processes.pods.volume_faults import VolumeFaults
from k8slite.lab.journal.records import INJECTOR_TROUBLE
from k8slite.lab.targets.pods import PodInfo
from k8slite.lab.targets.resolution import NoTarget
from k8slite.lab.targets.system_pods import as_on_node

log = logging.getLogger(__name__)

RECONCILE_SECONDS: Final = 0.5
"""How often to reconcile without an event, to notice such things as a restarted proxy."""
GATHER_SECONDS: Final = 0.02


async def run_injector(context: Context) -> None:
    """Serve the supervisor and the kubelets until the process is killed."""
    async with (
        open_client(context.client("admin"), context.host) as client,
        open_informer(client, PODS, context.host) as pods,
        trio.open_nursery() as nursery,
    ):
        injector = _PodInjector(context, client, pods, nursery)
        nursery.start_soon(injector.follow)
        listener = control.listen(channel.injector_socket(context.layout))
        await control.serve(listener, control.route(injector.routes()))


class _PodInjector:
    """Answers the supervisor and the kubelets, and keeps the faults of pods in effect."""

    def __init__(
        self, context: Context, client: Client, informer: Informer, nursery: trio.Nursery
    ) -> None:
        self._informer = informer
        self._pods = KnownPods(informer)
        self._cluster = PodCluster(context, client, self._pods, nursery)
        self._ledger = self._cluster.ledger
        self._faults = self._ledger.faults
        self._volumes = VolumeFaults(self._cluster)
        # Stopped processes and disks may be left from before a restart, also without a fault.
        self._mechanisms: dict[type, PodMechanism[Any]] = {
            Signals: Signals(self._cluster),
            VolumeFaults: self._volumes,
        }
        self._turn = trio.Lock()
        self._dirty = trio.Event()
        self._fault_ended = trio.Event()
        self._reconciled = trio.Event()
        self._troubles: dict[int, str] = {}
        """Why a fault could not hit the pods that had reached its point."""
        self._striking = trio.Lock()
        """Held while a fault hits its pods at their point, so that it does not end meanwhile."""
        self._cluster.tracers.on_event = self._wake
        informer.add_handler(self._pod_changed)

    def _mechanism(self, effect: PodEffect) -> PodMechanism[Any]:
        cls = mechanism_of(effect)
        if cls not in self._mechanisms:
            self._mechanisms[cls] = cls(self._cluster)
        return self._mechanisms[cls]

    # --- requests -------------------------------------------------------------------------------

    def routes(self) -> control.Routes:
        return {
            channel.Admit: self._admit,
            Prepare: self._prepare,
            Begin: self._begin_once,
            ReadEvidence: self._evidence,
            End: self._evidence,
            Strike: self._strike,
            CopyVolumes: self._copy_volumes,
        }

    async def _prepare(self, request: Prepare) -> None:
        try:
            if request.disks:
                await self._volumes.disks.switch_on()
        except OSError as error:
            raise control.Refused(str(error)) from error
        with trio.move_on_after(API_SECONDS):
            await self._informer.wait_synced()

    async def _evidence(self, request: ReadEvidence | End) -> Evidence:
        aimed = self._faults.get(request.id, AimedFault((), ()))
        ends = isinstance(request, End)
        await self._try_to_reconcile()  # which also counts
        if ends:
            async with self._striking:
                await self._finish_strike(request.id)
                await self._copy_crashed(request.id)
                await self._end(request.id)
        else:
            self._ledger.save()
        counters, observed = self._ledger.counters[request.id], self._ledger.observed[request.id]
        evidence = aiming.evidence_of(aimed, counters, observed)
        evidence = attrs.evolve(evidence, calls=self._ledger.calls.get(request.id))
        if trouble := self._troubles.get(request.id):
            evidence = attrs.evolve(evidence, took_effect=False, text=trouble, injector_failed=True)
        if ends:
            self._troubles.pop(request.id, None)
            self._ledger.forget(request.id)
        return evidence

    async def _copy_crashed(self, fault_id: int) -> None:
        """Copy the volumes of the pods that a fault is keeping down, before that fault ends."""
        aimed = self._faults.get(fault_id, AimedFault((), ()))
        for part in _parts_of(fault_id, aimed, self._pods.all()):
            if isinstance(part.effect, Killed):
                keys = tuple(pod.key for pod in part.pods)
                await self._copy_volumes(CopyVolumes(keys, str(fault_id)))

    async def _copy_volumes(self, request: CopyVolumes) -> None:
        if (copies := Copies.wanted_in(self._cluster.context.layout)) is None:
            return
        sources: dict[str, Path] = {}
        deadline = time.monotonic() + API_SECONDS
        with trio.move_on_after(API_SECONDS), suppress(NoTarget, OSError, *REQUEST_ERRORS):
            for pod in (pod for pod in self._pods.all() if pod.key in request.pods and pod.node):
                if volumes := await self._volumes.disks.look_up(pod):
                    sources |= {f"{pod.key}/{e.name}": e.directory for e in volumes.own}
            make = partial(copies.make, request.name, sources, lambda: time.monotonic() > deadline)
            await trio.to_thread.run_sync(make, abandon_on_cancel=True)

    async def _begin_once(self, request: Begin) -> Begun:
        aimed = self._faults.get(request.id) or await self._begin(request)
        return Begun(aimed.pods, aimed.notes)

    async def _begin(self, request: Begin) -> AimedFault:
        rng = random.Random(request.seed)
        try:
            with trio.fail_after(API_SECONDS):
                aimed = await self._aim(request, rng)
            self._faults[request.id] = aimed
            self._ledger.save()
            await self._reconcile()
            for part in _parts_of(request.id, aimed, self._pods.all()):
                await self._mechanism(part.effect).begin(part, rng)
            self._ledger.save()
        except (NoTarget, OSError, trio.TooSlowError, *REQUEST_ERRORS) as error:
            had_begun = request.id in self._faults
            await self._end(request.id)
            self._ledger.forget(request.id)
            if had_begun and isinstance(error, OSError):
                raise control.Malfunction(f"{INJECTOR_TROUBLE}has failed: {error}") from error
            is_api = not isinstance(error, NoTarget | OSError)
            words = f"this pod fault needs the API server: {str(error) or 'it does not answer'}"
            raise control.Refused(words if is_api else str(error)) from error
        return aimed

    async def _aim(self, request: Begin, rng: random.Random) -> AimedFault:
        await self._informer.wait_synced()
        active = [pod for pod in self._pods.all() if pod.is_active]
        parts = translate(parse_step(request.step), request.control_planes, active, rng)
        if any(target.node_labels for part in parts for target in (*part.pods, *part.peers)):
            self._pods.nodes = (await self._cluster.client.list(NODES)).items
        found = request.addresses
        for index, part in enumerate(parts):
            addresses = tuple(a for name in (*part.addresses, *part.hosts) for a in found[name])
            parts[index] = attrs.evolve(part, addresses=addresses)
            if isinstance(part.effect, FailingCalls):
                seeded = attrs.evolve(part.effect, seed=request.seed)
                parts[index] = attrs.evolve(parts[index], effect=seeded)
        aimed = aiming.aim(parts, self._pods.all(), rng)
        for each in _parts_of(request.id, aimed, self._pods.all()):
            notes = await self._mechanism(each.effect).check(each)
            if isinstance(each.effect, StoppedAtPoint | FailingCalls) and each.effect.then:
                notes += await self._check_outcome(each, each.effect.then)
            aimed = attrs.evolve(aimed, notes=(*aimed.notes, *notes))
        return aimed

    async def _check_outcome(self, part: Part[PodEffect], effect: Killed | Paused) -> list[str]:
        """Check up front that the effect at a fault's crash point is possible. Raises NoTarget."""
        later = Part(part.id, effect, part.aimed.with_effect(effect), part.pods)
        return await self._mechanism(effect).check(later) if part.pods else []

    async def _strike(self, request: Strike) -> Evidence:
        await self._until_reached(request.id, 1)
        if aimed := self._faults.get(request.id):
            part = _parts_of(request.id, aimed, self._pods.all())[0]
            if isinstance(part.effect, StoppedAtPoint):
                waited = time.time() - self._ledger.calls[request.id].reached
                with trio.move_on_after(max(0.0, part.effect.at.together - waited)):
                    await self._until_reached(request.id, len(part.pods))
                await trio.sleep(part.effect.at.hold)
                async with self._striking:
                    await self._add_effect(request.id, part.effect.then, request.seed)
        return await self._evidence(ReadEvidence(request.id))

    async def _until_reached(self, fault_id: int, count: int) -> None:
        """Wait until `count` pods have reached a fault's crash point, or the fault has ended."""
        while fault_id in self._faults and len(self._ledger.calls[fault_id].pods) < count:
            await self._reconciled.wait()

    async def _finish_strike(self, fault_id: int) -> None:
        """Apply a fault's `then` effect before it ends, if a pod has reached its crash point."""
        if fault_id in self._faults and self._ledger.calls.get(fault_id, CallsSeen()).reached:
            effect = self._faults[fault_id].parts[0].fault.effect
            if isinstance(effect, StoppedAtPoint | FailingCalls) and effect.then:
                await self._add_effect(fault_id, effect.then, fault_id)

    async def _add_effect(self, fault_id: int, effect: Killed | Paused, seed: int) -> None:
        """Add a syscall fault's follow-up effect on the same pods, if it is not there yet."""
        aimed = self._faults.get(fault_id)
        if aimed is None or len(aimed.parts) > 1:
            return
        parts = (*aimed.parts, aimed.parts[0].with_effect(effect))
        aimed = self._faults[fault_id] = attrs.evolve(aimed, parts=parts)
        self._ledger.save()
        part = _parts_of(fault_id, aimed, self._pods.all())[1]
        try:
            await self._mechanism(effect).begin(part, random.Random(seed))
            await self._reconcile()
        except (NoTarget, OSError) as error:
            self._troubles[fault_id] = f"{INJECTOR_TROUBLE}has failed at the point: {error}"

    async def _end(self, fault_id: int) -> None:
        aimed = self._faults.pop(fault_id, AimedFault((), ()))
        self._ledger.save()
        await self._try_to_reconcile()
        for part in _parts_of(fault_id, aimed, self._pods.all()):
            ends_containers = traits_of(part.effect).holds or isinstance(part.effect, FailingCalls)
            for pod in part.pods if ends_containers else ():
                self._cluster.nursery.start_soon(self._forget_back_off, pod)
        ended, self._fault_ended = self._fault_ended, trio.Event()
        ended.set()

    async def _forget_back_off(self, pod: PodInfo) -> None:
        """Have the kubelet reset a pod's back-off, since a fault has ended its containers.

        A realistic cluster keeps the back-off, unless the running scenario has turned it off.
        """
        context = self._cluster.context
        is_fast = context.timings.protections.instant_restarts
        if not (is_fast or lock.is_held(back_off_lock(context.layout))):
            return
        path = kubelet_socket(context.layout, pod.node)
        with trio.move_on_after(API_SECONDS), suppress(control.NotRunning, control.Refused):
            await control.request(path, ForgetBackOff(pod.uid))

    async def _admit(self, request: channel.Admit) -> None:
        pod = self._pods.starts(request.pod, request.ips)
        counted = set[int]()
        while True:
            await self._wait_for_faults(pod, counted)
            ready = [await each.before_start(pod) for each in list(self._mechanisms.values())]
            await self._try_to_reconcile()
            if all(ready) and not self._holding(pod):
                break
        self._cluster.admit(pod)

    def _holding(self, pod: PodInfo) -> set[int]:
        """The faults that keep the containers of a pod from starting."""
        return {
            fault_id
            for fault_id, aimed in self._faults.items()
            for part in aimed.parts
            if self._holds(fault_id, part.fault.effect) and part.pods.includes(pod)
        }

    def _holds(self, fault_id: int, effect: PodEffect) -> bool:
        if isinstance(effect, FailingCalls) and effect.then:
            # A program that has exited at the error would find lost data still in the page cache.
            return bool(self._ledger.calls[fault_id].reached)
        return traits_of(effect).holds

    async def _wait_for_faults(self, pod: PodInfo, counted: set[int]) -> None:
        while holding := self._holding(pod):
            for fault_id in holding - counted:
                self._ledger.counters[fault_id]["starts held back"] += 1
            counted |= holding
            await self._fault_ended.wait()

    # --- reconciling ----------------------------------------------------------------------------

    def _wake(self) -> None:
        self._dirty.set()

    def _pod_changed(self, old: Obj | None, new: Obj | None) -> None:
        """Show each version of a pod to the faults, so that they see its labels at its creation."""
        self._dirty.set()
        for part in (p for aimed in self._faults.values() for p in aimed.parts if p.fault.lasts):
            if new is not None:
                part.update(PodInfo.of([as_on_node(new)], self._pods.nodes))
            elif old is not None:
                for end in (part.pods, part.peers):
                    end.forget(*PodInfo.of([as_on_node(old)]))

    async def follow(self) -> None:
        """Keep the faults in effect while pods come and go."""
        while True:
            self._dirty = trio.Event()
            if self._faults or self._ledger.stopped:
                await self._try_to_reconcile()
                self._ledger.save()
            await trio.sleep(GATHER_SECONDS)
            with trio.move_on_after(RECONCILE_SECONDS):
                await self._dirty.wait()

    async def _try_to_reconcile(self) -> None:
        try:
            await self._reconcile()
        except OSError as error:
            log.error("pod faults: %s", error)

    async def _reconcile(self) -> None:
        """Make all mechanisms match the present faults and pods. Raises OSError."""
        async with self._turn:
            if self._faults and not self._informer.synced:
                return  # after a restart; knowing no pod would heal them all
            pods = self._pods.all() if self._faults else []
            parts: dict[PodMechanism[Any], list[Part[PodEffect]]] = {}
            for fault_id, aimed in self._faults.items():
                for part in _parts_of(fault_id, aimed, pods):
                    parts.setdefault(self._mechanism(part.effect), []).append(part)
            errors = []
            for mechanism in list(self._mechanisms.values()):
                try:
                    await mechanism.apply(parts.get(mechanism, []))
                except OSError as error:  # the faults of the others must still begin and end
                    errors.append(error)
            self._reconciled.set()
            self._reconciled = trio.Event()
            if errors:
                raise errors[0]


def _parts_of(fault_id: int, aimed: AimedFault, pods: Sequence[PodInfo]) -> list[Part[PodEffect]]:
    """Pair each part of a fault with its pods. One-shot parts keep the pods they first hit."""
    first = [pod for pod in pods if pod.key in aimed.pods]
    return [
        Part(fault_id, each.fault.effect, each, each.update(pods)[0] if each.fault.lasts else first)
        for each in aimed.parts
    ]
