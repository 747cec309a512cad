"""Restores a cluster's directory from a backup.

The file `Layout.restoring` exists from before the first write until the new cluster has been ready.
While it does, the cluster cannot be started by others and holds nothing of value. So a restore that
was killed is completed by starting over, or undone by `k8slite down`.
"""

from __future__ import annotations

import contextlib
import ctypes
import os
import random
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import IO, Any

import attrs
import trio

from k8slite.cluster.backup import archive, node_disks, settings, trees
from k8slite.cluster.backup.contents import Contents
from k8slite.cluster.backup.relocation import Site
from k8slite.cluster.distribution import distribution_of
from k8slite.cluster.forwarding.publishing import PortTaken
from k8slite.cluster.host import user_namespace
from k8slite.cluster.launcher import allocate, cleanup, stop
from k8slite.cluster.nodes import machines
from k8slite.cluster.settings.place import Place
from k8slite.cluster.settings.spec import ETCD_FILES, ClusterSpec, InvalidSpec
from k8slite.cluster.state import lock
from k8slite.cluster.state.layout import Layout, NoSuchCluster, known, register, unregister
from k8slite.cluster.store.snapshots import restore_snapshot
from raftkv import recovery
from raftkv.base.atomic_files import write_file
from raftkv.base.linux.host import OsDisk
from raftkv.base.linux.syscalls import libc
from raftkv.errors import KvError
from raftkv.server.seed import backup_of


class CannotRestore(Exception):
    """A backup cannot be restored; the message is for the user."""


def on_raftkv(spec: ClusterSpec) -> ClusterSpec:
    """Return the spec with raftkv as its store.

    An in-memory store would lose the objects, and an external store still holds the original
    cluster's objects.
    """
    fields = (*ETCD_FILES, "etcd_servers", "store_argument", "store_package")
    cleared: dict[str, Any] = dict.fromkeys(fields, "")
    return attrs.evolve(spec, store="raftkv", etcd_prefix="/registry", **cleared)


def check_vacant(name: str, layout: Layout) -> None:
    """Check that a restore would not overwrite an existing cluster, or raise CannotRestore."""
    if layout.exists() and not layout.is_ours():
        raise CannotRestore(f"{layout.root} is not empty: choose a new directory for --dir")
    if (layout.exists() or layout.is_running()) and not layout.restoring.exists():
        raise CannotRestore(
            f"cluster {name!r} exists already: choose another --name, or delete it first with "
            f"`k8slite down --name {name}`, which also deletes its volumes and its trash"
        )


@contextlib.contextmanager
def restored(
    file: IO[bytes],
    contents: Contents,
    spec: ClusterSpec,
    layout: Layout,
    step: Callable[[str], None],
) -> Iterator[Place]:
    """Write the cluster's directory, for the block to start the cluster.

    `file`: the backup that `contents` were read from. If anything fails, only logs are left.
    Raises CannotRestore, InvalidSpec, BadBackup, OSError.
    """
    layout.claim(spec.name)
    try:
        operation = lock.take(layout.operation_lock)
    except lock.Held as error:
        raise CannotRestore(
            f"another command (process {error.pid}) is working on cluster {spec.name!r}"
        ) from error
    with operation:
        held = _take_over(spec.name, layout)
        try:
            with held:
                register(spec.name, layout)
                write_file(layout.restoring, b"", 0o600)
                user_namespace.as_root(lambda: _empty(layout))
                place = _write(file, contents, spec, layout, step)
            yield place
        except BaseException:
            _undo(spec.name, layout)
            raise


def _take_over(name: str, layout: Layout) -> lock.Lock:
    """Lock the directory, after stopping what an interrupted restore has left running."""
    try:
        held = stop.end(name, layout)[0] if layout.restoring.exists() else lock.take(layout.lock)
    except (stop.CannotEnd, lock.Held) as error:
        raise CannotRestore(f"cluster {name!r}: {error}") from error
    if layout.exists() and not layout.restoring.exists():
        held.close()
        check_vacant(name, layout)
    return held


def _empty(layout: Layout) -> None:
    """Delete all that an earlier attempt has written."""
    for path in (layout.config, layout.members, layout.kubeconfig):
        path.unlink(missing_ok=True)
    for directory in (layout.data(""), layout.pki, layout.nodes, layout.volumes, layout.images):
        layout.clear(directory)


def _undo(name: str, layout: Layout) -> None:
    if layout.exists() and not layout.restoring.exists():
        return  # it is complete
    with contextlib.suppress(stop.CannotEnd, OSError), stop.end(name, layout)[0]:
        has_logs = any(layout.logs.iterdir())
        layout.config.unlink(missing_ok=True)  # first, so that what is left is never a cluster
        cleanup.delete_files(layout, keep_logs=has_logs)
        if not has_logs:
            unregister(name)


def _write(
    file: IO[bytes],
    contents: Contents,
    spec: ClusterSpec,
    layout: Layout,
    step: Callable[[str], None],
) -> Place:
    manifest = contents.manifest
    spec, config = settings.install(spec, contents.below("config"), layout.data("config"))
    place = _choose_place(layout, spec, manifest.place.port)
    _write_files(layout.data("config"), config)
    _write_files(layout.pki, contents.below("pki"))
    for node in machines.node_names(spec):
        _write_files(layout.node(node) / "manifests", contents.below(f"manifests/{node}"))
    machines.write(layout, spec, place, {*manifest.deleted_machines} & {*machines.node_names(spec)})
    step("objects")
    if contents.snapshot:
        _write_snapshot(contents.snapshot, spec, layout)
    else:
        _write_store(contents, Site(spec, place, str(layout.root)), layout)
    if manifest.volumes or manifest.images:
        step(" and ".join(tree for tree in ("volumes", "images") if getattr(manifest, tree)))
        # Pods that are processes of a non-root user could not read the files of others.
        owners = spec.bridged or not user_namespace.is_needed()
        user_namespace.as_root(lambda: unpack_trees(file, spec, layout, owners=owners))
    for name in contents.volumes():
        with contextlib.suppress(FileExistsError):
            (layout.volumes / name).mkdir()
            (layout.volumes / name).chmod(0o777)  # like a new volume
    return place


def unpack_trees(file: IO[bytes], spec: ClusterSpec, layout: Layout, *, owners: bool) -> None:
    """Write the volumes, the data of nodes and the images of a checked backup. Raises OSError."""
    is_node_data = node_disks.data_filter(spec)

    def is_wanted(name: str) -> bool:
        tree, _, path = name.partition("/")
        return is_node_data(path) if tree == "nodes" else tree in archive.TREES

    node_disks.prepare(layout, spec)
    try:
        entries = (each for each in archive.entries(file) if is_wanted(each[0].name))
        trees.unpack(entries, layout.root, owners=owners)
    except archive.BadBackup as error:
        raise OSError(f"the backup has changed while it was read: {error}") from error
    _sync_file_system(layout.root)


def _sync_file_system(directory: Path) -> None:
    """Sync one file system. A global sync would interfere with other clusters' disk faults."""
    fd = os.open(directory, os.O_RDONLY)
    try:
        if libc.syncfs(fd):
            raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()), str(directory))
    finally:
        os.close(fd)


def _choose_place(layout: Layout, spec: ClusterSpec, former_port: int) -> Place:
    """Save the spec with a place. The former port is preferred, so that kubeconfigs still work."""
    taken = set()
    for _, other in known():
        with contextlib.suppress(NoSuchCluster):
            taken.add(other.read()[1].port)
    held = None
    if not spec.port and former_port not in taken:
        with contextlib.suppress(PortTaken, InvalidSpec):
            held = allocate.make_place(layout, attrs.evolve(spec, port=former_port))
    try:
        held = held or allocate.make_place(layout, spec)
    except PortTaken as error:
        raise CannotRestore(str(error)) from error
    held.close()
    return held.place


def _write_files(directory: Path, files: dict[str, bytes]) -> None:
    for name, data in files.items():
        directory.mkdir(mode=0o700, parents=True, exist_ok=True)
        write_file(directory / name, data, 0o644 if name.endswith(".crt") else 0o600)


def why_not_here(contents: Contents, spec: ClusterSpec, layout: Layout) -> str:
    """Explain why the backup of an upstream cluster cannot become this cluster, or return ""."""
    if not contents.snapshot:
        return ""
    manifest = contents.manifest
    old = manifest.spec
    # Its objects are restored as they are, so they name the original's volumes and addresses.
    if (spec.name, str(layout.root)) != (old.name, manifest.directory):
        return (
            "the backup of an upstream cluster can only take the place of the original: restore "
            f"it with --name {old.name} --dir {manifest.directory}"
        )
    if (spec.pod_cidr, spec.service_cidr) != (old.pod_cidr, old.service_cidr):
        return "an upstream cluster keeps its ranges: leave out --pod-cidr and --service-cidr"
    distribution = distribution_of(spec)
    return distribution.why_no_start() or distribution.store_data(layout).why_no_recovery()


def _write_snapshot(snapshot: bytes, spec: ClusterSpec, layout: Layout) -> None:
    path = layout.data("snapshot.db")
    write_file(path, snapshot, 0o600)
    try:
        with distribution_of(spec).recovering_stopped(layout):
            restore_snapshot(layout, spec, distribution_of(spec).store_data(layout), path)
    except (KvError, ValueError) as error:
        raise CannotRestore(f"the objects cannot be restored: {error}") from error
    path.unlink()


def _write_store(contents: Contents, site: Site, layout: Layout) -> None:
    """Write the objects to each member, at a revision the original cluster cannot have reached."""
    revision = contents.manifest.revision
    revision += recovery.bump_by_clock(revision, time.time())
    voters = site.spec.member_numbers

    async def write(data: bytes) -> None:
        for member in voters:
            await recovery.restore_member(
                OsDisk(layout.data(f"raftkv-{member}")),
                data,
                cluster=site.spec.name,
                member=member,
                voters=voters,
                bump_revision=1,
                rng=random.SystemRandom(),
            )

    try:
        trio.run(write, backup_of(contents.items_for(site, revision), revision))
    except (KvError, ValueError) as error:
        raise CannotRestore(f"the objects cannot be restored: {error}") from error
