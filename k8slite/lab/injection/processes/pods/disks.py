"""Implements pod disk faults inside the injector.

Once disks are switched on, a volume gets one when a container starts and nothing else is using it.
That lasts until the cluster stops. Methods raise OSError, and NoTarget with words for the user.
"""

from __future__ import annotations

import contextlib
import functools
import os
from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence
from itertools import islice
from pathlib import Path
from typing import Final, assert_never

import trio

from k8slite.api.kinds import PODS
from k8slite.client.client import Client
from k8slite.cloud import disks
from k8slite.cloud.disks import Disk
from k8slite.cluster.components.context import Context
from k8slite.cluster.nodes.hosts import virtual_disk_of
from k8slite.cluster.trash import Keeper, Origin, Trash, holds_files
from k8slite.kubelet.host.user_data import stored_at
from k8slite.kubelet.runtime.interface import ConfigFailure
from k8slite.kubelet.volumes.volumes import claim_name
from k8slite.lab.faults.effect_values import DiskLoss, DiskPreparation, DiskState, Killed
from k8slite.lab.faults.file_changes import FileChange
from k8slite.lab.faults.pod_faults import PodEffect, PodFault
from k8slite.lab.faults.pod_traits import Need, traits_of
from k8slite.lab.injection.processes.pods.processes import ProcessTable
from k8slite.lab.injection.processes.pods.volumes import Volume, Volumes, find_volumes
from k8slite.lab.targets.pods import PodInfo
from k8slite.lab.targets.resolution import NoTarget
from k8slite.lab.targets.system_pods import as_on_node
from raftkv.base.linux.mounts import mounts_below
from raftkv.base.python import module_command

FILES_MAX: Final = 20_000
"""How many files of a volume are compared for the evidence of a power loss."""
USE_A_CLAIM: Final = "use an emptyDir or a claim of the class standard"
PREPARE: Final = (
    "`k8slite chaos prepare-disks {}`, or that step in a scenario, reboots the node with a disk "
    "that can lose them"
)
NONE: Final = Volumes()


class PodDisks:
    """Tracks pod volumes and applies disk faults to them."""

    def __init__(
        self,
        context: Context,
        client: Client,
        pods: Callable[[], Sequence[PodInfo]],
        counters: Mapping[int, Counter[str]],
    ) -> None:
        self._layout, self._spec, self._client = context.layout, context.spec, client
        self._pods, self._counters = pods, counters
        self._home = disks.home_of(context.layout.volumes)
        self.trash = Trash(context.layout)
        self._volumes: dict[str, Volumes] = {}
        """The volumes of each pod, by its uid. They never change, so later faults need no API."""
        self._seen: dict[tuple[int, Disk], tuple[int, int]] = {}
        """The counters of each disk that a fault applies to, as last read."""
        self._faulty: set[Disk] = set()
        self._inherited = disks.disks_in(self._home)
        """After a restart: the disks that may have faults of pods that are not yet looked up."""
        self._turn = trio.Lock()

    @property
    def is_on(self) -> bool:
        return self._home.exists()

    async def switch_on(self) -> None:
        """Start backing volumes with disks, if the host supports that."""
        async with self._turn:
            if not self.is_on:
                name = self._spec.name
                root = str(self._layout.root)
                janitor = module_command("k8slite.cluster.launcher.disk_janitor", name, root)
                await trio.lowlevel.open_process(janitor, start_new_session=True)
                await trio.to_thread.run_sync(disks.make_home, self._home)

    async def before_start(self, pod: PodInfo) -> None:
        """Put the volumes of a pod on their disks, after `look_up`."""
        async with self._turn:
            await trio.to_thread.run_sync(self._discard_unused)
            for volume in self._own([pod]):
                disk = self._disk(volume)
                is_free = not (self._users(volume, pod) or _other_mounts(disk))
                if is_free and not disk.is_mounted():
                    await trio.to_thread.run_sync(disk.mount)

    # --- before a fault -------------------------------------------------------------------------

    async def check(self, part: PodFault, pods: Sequence[PodInfo]) -> list[str]:
        """Reject a fault that would miss these pods' data or hit other pods' data.

        Returns notes to show to the user.
        """
        notes = []
        is_power_loss = isinstance(part.effect, Killed)
        for pod in pods:
            if (volumes := await self.look_up(pod)) is None:
                continue
            own = _reached(volumes, part.effect)
            notes += self._check_node_files(part, pod, volumes)
            if foreign := volumes.foreign:
                words = f"the volume {foreign[0]} of {pod.key} is not the cluster's own"
                if is_power_loss and not (part.of_nodes and _is_agent(pod)):
                    raise NoTarget(
                        f"{words}, so it would lose nothing: {USE_A_CLAIM}, or mount it readOnly"
                    )
                notes.append(f"{words}, and is not affected")
            if not (own or part.of_nodes or isinstance(part.effect, DiskPreparation)):
                words = f"{pod.key} writes to no volume of the cluster"
                if volumes.on_node:
                    words = f"{pod.key} writes only to its node's disk, which this fault spares"
                # A container loses its own files at a restart. A plain process has the machine's.
                if not (is_power_loss and self._spec.bridged):
                    raise NoTarget(f"{words}: {USE_A_CLAIM}")
                notes.append(f"{words}, so it starts again without any of its files")
            hit = [volume for volume in own if _is_hit(volume, part.effect)]
            if own and not hit:
                names = ", ".join(volume.name for volume in own)
                raise NoTarget(f"{pod.key} has no such volume to erase: it has {names}")
            for volume in hit:
                self._check_volume(part, pod, volume, pods)
        return list(dict.fromkeys(notes))

    def node_disks(self, part: PodFault) -> dict[str, Disk]:
        """Return the disks of the isolated nodes that lose their power, by node."""
        if not (part.of_nodes and self._spec.isolated_nodes):
            return {}
        nodes = (node.removeprefix("host:") for target in part.pods for node in target.nodes)
        return {node: virtual_disk_of(self._layout, node) for node in nodes}

    def _check_node_files(self, part: PodFault, pod: PodInfo, volumes: Volumes) -> list[str]:
        """Reject a power loss that would spare a pod's files on its node, and return notes."""
        hit = {volume.name for volume in _reached(volumes, part.effect)}
        names = [name for name in volumes.on_node if name not in hit]
        node_disk = self.node_disks(part).get(pod.node)
        if not names or (node_disk and node_disk.is_mounted()):
            return []
        words = f"the volume {names[0]} of {pod.key}"
        if not isinstance(part.effect, Killed):
            return [] if node_disk else [f"{words} is on its node's disk, and is not affected"]
        if node_disk is None:
            raise NoTarget(
                f"{words} is on the disk of {pod.node}, which loses power only as a whole: aim at "
                f"that node, or {USE_A_CLAIM}"
            )
        if not _is_agent(pod):
            raise NoTarget(f"{words} would keep its unsynced writes: {_prepare(pod.node)}")
        return [f"the files of {pod.node} keep their unsynced writes: {_prepare(pod.node)}"]

    def _check_volume(
        self, part: PodFault, pod: PodInfo, volume: Volume, hit: Sequence[PodInfo]
    ) -> None:
        words = f"the volume {volume.name} of {pod.key}"
        disk = self._disk(volume)
        users = self._users(volume, pod)
        is_mounted = disk.is_mounted()
        is_plain = not disk.exists() and (users or not self.is_on)
        is_preparation = isinstance(part.effect, DiskPreparation)
        if is_plain and Need.DISKS in traits_of(part.effect).needs and not is_preparation:
            raise NoTarget(
                f"{words} is a plain directory, and this fault needs it on a disk of its own: "
                f"`k8slite chaos prepare-disks pod:{pod.key}`, or that step in a scenario, moves "
                "it there and restarts the pod's containers"
            )
        if not part.stops_pods or (is_preparation and is_mounted):
            return
        if others := sorted({each.key for each in users} - {each.key for each in hit}):
            raise NoTarget(f"{words} is also used by {others[0]}: add that pod to the target")
        if mounts := _other_mounts(disk):
            raise NoTarget(f"{words} has another file system at {mounts[0]}: unmount it first")

    async def look_up(self, pod: PodInfo) -> Volumes | None:
        """Look up a pod's volumes, or return None if it cannot start yet. API errors propagate."""
        if pod.uid not in self._volumes:
            obj = pod.obj
            if "containers" not in obj["spec"]:  # as yet only its kubelet has told of it
                obj = as_on_node(await self._client.get(PODS, pod.name, pod.namespace))
            if obj["metadata"]["uid"] != pod.uid:
                return None
            try:
                found = await find_volumes(self._client, self._layout, obj)
            except ConfigFailure as error:
                raise NoTarget(str(error)) from error
            if found is None:
                return None
            known = {each.uid for each in self._pods()}
            self._volumes = {uid: each for uid, each in self._volumes.items() if uid in known}
            self._volumes[pod.uid] = found
        return self._volumes[pod.uid]

    def _own(self, pods: Iterable[PodInfo], effect: PodEffect | None = None) -> list[Volume]:
        volumes = (self._volumes.get(pod.uid, NONE) for pod in pods)
        found = (each for of_pod in volumes for each in _reached(of_pod, effect))
        return list({each.directory: each for each in found if each.directory.is_dir()}.values())

    def _disk(self, volume: Volume) -> Disk:
        return Disk(self._home, volume.directory)

    def _users(self, volume: Volume, owner: PodInfo) -> list[PodInfo]:
        """The pods with this volume that still have a process."""
        table = ProcessTable(self._layout.nodes, self._spec.runtime)
        near = [pod for pod in self._pods() if volume.node in ("", pod.node)]
        others = [pod for pod in near if volume.claim in _claims_of(pod)]
        if volume.node:
            node = self._layout.node(volume.node)
            others += [pod for pod in near if volume.directory in _host_paths_of(pod, node)]
        return [pod for pod in (owner, *others) if table.has_processes(pod)]

    def _discard_unused(self) -> None:
        """Discard the disks whose directories are gone, as an emptyDir goes with its pod."""
        for disk in disks.disks_in(self._home):
            if not disk.directory.exists():
                disk.discard()

    # --- faults that act once, while the containers are dead -------------------------------------

    def lacks_disk(self, pod: PodInfo) -> bool:
        return not all(self._disk(volume).is_mounted() for volume in self._own([pod]))

    def power_off(
        self, pods: Sequence[PodInfo], *, keeps: bool = False, effect: PodEffect | None = None
    ) -> None:
        """Stop the disks that an effect hits, which also frees processes that wait for them."""
        for volume in self._own(pods):
            if _is_hit(volume, effect):
                self._disk(volume).power_off(keeps=keeps)

    def heal(self, pods: Sequence[PodInfo], effect: PodEffect) -> None:
        """Free the processes that wait for the disks that an effect hits, and lose no write."""
        for origin in self._origins(pods, effect):
            Disk(self._home, origin.directory).heal()

    async def copy_to(self, keeper: Keeper, pods: Sequence[PodInfo], effect: PodEffect) -> None:
        """Keep a copy of the volumes of pods whose containers have been killed."""
        for origin in self._origins(pods, effect):
            if holds_files(origin.directory):
                await trio.to_thread.run_sync(keeper.copy_volume, origin)

    def _origins(self, pods: Sequence[PodInfo], effect: PodEffect) -> list[Origin]:
        """Describe the volumes that an effect hits. A shared volume is listed once."""
        found = {}
        for pod in sorted(pods, key=lambda pod: pod.key):
            for volume in (each for each in self._own([pod], effect) if _is_hit(each, effect)):
                found[volume.directory] = _origin_of(volume, pod)
        return list(found.values())

    async def strike(
        self,
        fault_id: int,
        part: PodFault,
        pods: Sequence[PodInfo],
        seed: int = 0,
        keeper: Keeper | None = None,
    ) -> None:
        """Apply a fault to the volumes of pods whose containers have been killed.

        Files that it erases go to the trash first, if there is a `keeper`.
        """
        effect = part.effect
        assert isinstance(effect, Killed | DiskLoss | DiskPreparation), "only these stop pods"
        async with self._turn:
            for number, origin in enumerate(self._origins(pods, effect)):
                if keeper and isinstance(effect, DiskLoss) and holds_files(origin.directory):
                    await trio.to_thread.run_sync(keeper.empty_volume, origin)
                disk = Disk(self._home, origin.directory)
                counted = await trio.to_thread.run_sync(_strike, effect, disk, f"{seed}/{number}")
                self._counters[fault_id].update(counted)
        for pod in pods if isinstance(effect, Killed) else ():
            for directory in self._volumes.get(pod.uid, NONE).in_memory:
                if directory.is_dir() and set(mounts_below(directory)) <= {directory}:
                    if keeper and holds_files(directory):
                        origin = Origin(directory, pod.namespace, directory.name, pod.name)
                        await trio.to_thread.run_sync(keeper.copy_volume, origin)
                    await trio.to_thread.run_sync(disks.clear, directory)
                    self._counters[fault_id]["volumes in memory emptied"] += 1

    # --- faults that last -----------------------------------------------------------------------

    def apply(self, hits: Sequence[tuple[int, PodFault, PodInfo]], *, are_known: bool) -> None:
        """Reconcile the disks with exactly these faults, and update the fault counters.

        `are_known`: whether `look_up` has answered for all of these pods.
        """
        if are_known:
            self._faulty.update(self._inherited)
            self._inherited = []
        wanted: dict[Disk, dict[int, DiskState]] = {disk: {} for disk in self._faulty}
        for fault_id, part, pod in hits:
            if isinstance(part.effect, DiskState):
                for volume in self._own([pod]):
                    wanted.setdefault(self._disk(volume), {})[fault_id] = part.effect
        for disk, states in wanted.items():
            earlier = disk.counters()
            disk.set_faults(
                delay=sum(state.delay for state in states.values()),
                hangs=any(state.hangs for state in states.values()),
                full=any(state.full for state in states.values()),
            )
            for fault_id, state in states.items() if disk.is_mounted() else ():
                self._count(fault_id, state, disk, earlier)
        self._faulty = {disk for disk, states in wanted.items() if states}
        self._seen = {(i, d): seen for (i, d), seen in self._seen.items() if i in wanted.get(d, ())}

    def _count(self, fault_id: int, state: DiskState, disk: Disk, earlier: tuple[int, int]) -> None:
        counters = self._counters[fault_id]
        key = (fault_id, disk)
        now = disk.counters()
        delayed, held = (
            max(0, a - b) for a, b in zip(now, self._seen.get(key, earlier), strict=True)
        )
        if state.delay:
            counters["syncs delayed"] += delayed
        elif state.hangs:
            counters["syncs held"] += held
        elif key not in self._seen:
            counters["volumes without free space"] += not os.statvfs(disk.directory).f_bavail
        self._seen[key] = now


def _reached(volumes: Volumes, effect: PodEffect | None) -> tuple[Volume, ...]:
    """The volumes that an effect can hit. Erasing and damaging files needs no virtual disk."""
    changes_files = isinstance(effect, DiskLoss | FileChange)
    return (*volumes.own, *volumes.node_data) if changes_files else volumes.own


def _origin_of(volume: Volume, pod: PodInfo) -> Origin:
    if claim := volume.claim.partition("/")[2]:
        return Origin(volume.directory, pod.namespace, claim, node=volume.node)
    if volume.node:
        return Origin(volume.directory, "", f"{volume.node}-{volume.name}", node=volume.node)
    return Origin(volume.directory, pod.namespace, volume.name, pod.name)


def _host_paths_of(pod: PodInfo, node: Path) -> list[Path]:
    """Locate the `hostPath` volumes of a pod on its node's disk."""
    sources = (volume.get("hostPath") for volume in pod.obj["spec"].get("volumes") or ())
    return [stored_at(node, source["path"]) for source in sources if source]


def _is_hit(volume: Volume, effect: PodEffect | None) -> bool:
    names = effect.volumes if isinstance(effect, DiskLoss) else ()
    return not names or volume.name in names


def _other_mounts(disk: Disk) -> list[Path]:
    mounts = mounts_below(disk.directory)
    return [mount for mount in mounts if mount != disk.directory or not disk.exists()]


def _claims_of(pod: PodInfo) -> set[str]:
    names = map(functools.partial(claim_name, pod.obj), pod.obj["spec"].get("volumes") or ())
    return {f"{pod.namespace}/{name}" for name in names if name}


def _is_agent(pod: PodInfo) -> bool:
    """Whether a pod belongs to its node, as drivers and log collectors do."""
    owners = pod.obj["metadata"].get("ownerReferences") or ()
    return any(owner["kind"] in ("DaemonSet", "Node") for owner in owners)


def _strike(effect: Killed | DiskLoss | DiskPreparation, disk: Disk, seed: str) -> dict[str, int]:
    """Carry out an effect on one disk, and return its counters."""
    match effect:
        case Killed():
            return _power_cycle(disk, effect.keep, seed)
        case DiskLoss():
            disk.discard()
            disks.clear(disk.directory)
            return {"volumes erased": 1}
        case DiskPreparation():
            disk.mount()
            return {"volumes on disks": 1}
        case _:
            assert_never(effect)


def _power_cycle(disk: Disk, keep: float, seed: str) -> dict[str, int]:
    if not disk.exists():  # its pod has not started
        return {}
    before = _sizes(disk.directory)
    kept = disk.power_cycle(keep, seed)
    lost = 0
    for path, size in before.items():
        with contextlib.suppress(OSError):
            size -= os.lstat(path).st_size
        lost += max(0, size)
    return {"volumes powered off": 1, "bytes cut off files": lost, "unsynced bytes kept": kept}


def _prepare(node: str) -> str:
    """Say how to give a node a disk. A custom name needs a prefix to be a node's target."""
    return PREPARE.format(node if node.removeprefix("node-").isdigit() else f"host:{node}")


def _sizes(directory: Path) -> dict[str, int]:
    """The sizes of files as the kernel remembers them, which needs no disk."""
    paths = (os.path.join(top, name) for top, _, names in os.walk(directory) for name in names)
    sizes = {}
    for path in islice(paths, FILES_MAX):
        with contextlib.suppress(OSError):
            sizes[path] = os.lstat(path).st_size
    return sizes
