"""Implements volume faults: stops the pods if necessary, then delegates to `disks.py`."""

from __future__ import annotations

import contextlib
import logging
import random
import signal
from collections.abc import Sequence
from typing import Final

import attrs
import trio

from k8slite.client.errors import REQUEST_ERRORS
from k8slite.cluster.trash import Keeper
from k8slite.lab.faults.effect_values import DiskLoss, DiskPreparation, DiskState, Killed
from k8slite.lab.faults.file_changes import FileChange
from k8slite.lab.faults.pod_faults import VolumeEffect
from k8slite.lab.faults.pod_traits import FILES_CHANGED
from k8slite.lab.injection.processes.pods.disks import PodDisks
from k8slite.lab.injection.processes.pods.mechanism import (
    API_SECONDS,
    START_SECONDS,
    Part,
    PodCluster,
    PodMechanism,
)
from k8slite.lab.injection.processes.pods.pod_files import FilesOfPod, VolumeFile
from k8slite.lab.injection.processes.pods.processes import send
from k8slite.lab.injection.processes.pods.signals import KILLED, signal_containers
from k8slite.lab.targets.pods import PodInfo
from k8slite.lab.targets.resolution import NoTarget

log = logging.getLogger(__name__)

LOOK_UP_SECONDS: Final = 2.0
END_SECONDS: Final = 10.0
POLL_SECONDS: Final = 0.02

TRASH_CAUSES: Final = {
    Killed: "power-loss",
    DiskLoss: "lose-disk",
    DiskPreparation: "prepare-disks",
}
"""How a trash entry names the effects that stop pods. The others are `FileChange`s."""


class VolumeFaults(PodMechanism[VolumeEffect]):
    """Changes volumes while their pods are down, and keeps their disks slow, hanging or full."""

    def __init__(self, cluster: PodCluster) -> None:
        super().__init__(cluster)
        self.disks = PodDisks(
            cluster.context, cluster.client, cluster.pods.all, self.ledger.counters
        )

    async def check(self, part: Part[VolumeEffect]) -> list[str]:
        is_loss = _is_loss(part.effect) and not part.fault.of_nodes
        if (is_loss or isinstance(part.effect, FileChange)) and not part.pods:
            raise NoTarget(f"no running pod matches {','.join(map(str, part.fault.pods))}")
        notes = await self.disks.check(part.fault, part.pods)
        if isinstance(part.effect, FileChange):
            for pod in part.pods:
                await self._check_files(part.effect, pod)
        runtime = self.cluster.context.spec.runtime
        if is_loss and runtime != "oci" and any(map(_has_init_containers, part.pods)):
            notes.append(f"init containers do not run again with the runtime {runtime}")
        return notes

    async def begin(self, part: Part[VolumeEffect], rng: random.Random) -> None:
        if not part.fault.stops_pods:
            return
        await self._stop_pods(part)
        trash = self.disks.trash
        cause = TRASH_CAUSES.get(type(part.effect), "corrupt")
        keeper = Keeper(trash, cause, part.id) if trash.is_on else None
        try:
            if isinstance(part.effect, FileChange):
                await self._wait_until_down(part.pods)
                if keeper:
                    await self.disks.copy_to(keeper, part.pods, part.effect)
                await self._change_files(part.id, part.effect, part.pods, rng)
            else:
                await self.disks.strike(part.id, part.fault, part.pods, rng.getrandbits(64), keeper)
        finally:
            if keeper and keeper.exists:
                self.ledger.observed[part.id].append(f"the data is in trash entry {keeper.id}")

    async def _stop_pods(self, part: Part[VolumeEffect]) -> None:
        is_preparation = isinstance(part.effect, DiskPreparation)
        is_loss = _is_loss(part.effect)
        if is_preparation:
            await self.disks.switch_on()
        await self.cluster.wait_for_starts(part.pods)
        killed = [pod for pod in part.pods if not is_preparation or self.disks.lacks_disk(pod)]
        table = self.cluster.list_processes()
        found = [container for pod in killed for container in table.containers_of(pod)]
        # What init containers have written may be lost, so they run again, as after a reboot.
        restarted = [pod for pod in killed if is_loss and _has_init_containers(pod)]
        send(signal.SIGKILL, [pid for pod in restarted for pid in table.sandboxes_of(pod)])
        # All die before any disk fails, so that no program sees an error or another's end.
        send(signal.SIGKILL, [pid for container in found for pid in container.pids])
        if isinstance(part.effect, DiskLoss) and self.disks.trash.is_on:
            self.disks.heal(killed, part.effect)  # so that the trash gets unsynced writes too
        elif is_loss:
            keeps = isinstance(part.effect, Killed) and part.effect.keep > 0
            self.disks.power_off(killed, keeps=keeps, effect=part.effect)
        for disk in self.disks.node_disks(part.fault).values():
            if disk.is_mounted():
                disk.power_off()  # the node mounts it again when it boots
                self.ledger.counters[part.id]["node disks powered off"] += 1
        await signal_containers(self.cluster, signal.SIGKILL, [attrs.evolve(part, pods=killed)])
        for container in found:
            self.ledger.count_once(part.id, KILLED, container.id)

    async def _files_of(self, pod: PodInfo, changed: set[VolumeFile]) -> FilesOfPod:
        volumes = await self.disks.look_up(pod)
        own = (*volumes.own, *volumes.node_data) if volumes else ()
        return await trio.to_thread.run_sync(FilesOfPod, pod.obj, own, changed)

    async def _check_files(self, effect: FileChange, pod: PodInfo) -> None:
        for part in (part for aimed in self.ledger.faults.values() for part in aimed.parts):
            state = part.fault.effect
            if isinstance(state, DiskState) and state.hangs and part.pods.includes(pod):
                raise NoTarget(f"the files of {pod.key} cannot change while its disk hangs")
        files = await self._files_of(pod, set())
        if reason := await trio.to_thread.run_sync(effect.why_not, files):
            raise NoTarget(f"{pod.key}: {reason}")

    async def _wait_until_down(self, pods: Sequence[PodInfo]) -> None:
        """Wait until the killed containers have ended. Raises NoTarget if they do not in time."""
        with trio.move_on_after(END_SECONDS):
            while any(map(self.cluster.list_processes().has_processes, pods)):
                await trio.sleep(POLL_SECONDS)
            return
        raise NoTarget("the containers have not ended after SIGKILL, so no file was changed")

    async def _change_files(
        self, fault_id: int, effect: FileChange, pods: Sequence[PodInfo], rng: random.Random
    ) -> None:
        changed = set[VolumeFile]()
        for pod in sorted(pods, key=lambda pod: pod.key):
            files = await self._files_of(pod, changed)
            done = await trio.to_thread.run_sync(effect.change, files, rng)
            await trio.to_thread.run_sync(files.sync)
            self.ledger.counters[fault_id][FILES_CHANGED] += len(done)
            for path, words in done.items():
                shown = path if path.isprintable() else ascii(path)
                self.ledger.observed[fault_id].append(f"{shown} of {pod.key}: {words}")

    async def apply(self, parts: Sequence[Part[VolumeEffect]]) -> None:
        lasting = [part for part in parts if isinstance(part.effect, DiskState)]
        hits = [(part.id, part.fault, pod) for part in lasting for pod in part.pods]
        are_known = await self._look_up([pod for *_, pod in hits], LOOK_UP_SECONDS)
        self.disks.apply(hits, are_known=are_known)

    async def before_start(self, pod: PodInfo) -> bool:
        """Mount the disks of a pod. Without the API it starts, and its faults are refused."""
        if not self.disks.is_on:
            return True
        await self._look_up([pod], API_SECONDS)
        try:
            await self.disks.before_start(pod)
        except OSError as error:
            log.error("%s waits for the disks of its volumes: %s", pod.key, error)
            await trio.sleep(START_SECONDS)
            return False
        return True

    async def _look_up(self, pods: Sequence[PodInfo], seconds: float) -> bool:
        """Find the volumes of pods. Returns whether the API has answered, if it was needed."""
        with trio.move_on_after(seconds), contextlib.suppress(NoTarget, *REQUEST_ERRORS):
            for pod in pods:
                await self.disks.look_up(pod)
            return True
        return False


def _is_loss(effect: VolumeEffect) -> bool:
    return isinstance(effect, Killed | DiskLoss)


def _has_init_containers(pod: PodInfo) -> bool:
    return bool(pod.obj["spec"].get("initContainers"))
