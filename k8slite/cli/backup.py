"""`k8slite backup | restore`: save a whole cluster to one file, or restore it."""

from __future__ import annotations

import argparse
import contextlib
import shlex
import shutil
import signal
import sys
import time
from collections.abc import Callable
from pathlib import Path
from typing import TYPE_CHECKING, Any, BinaryIO, Final

import attrs
from humanize import naturalsize

from k8slite.cli.common import add_command, add_name, add_output, notes_on_files, running
from k8slite.cli.output import CommandFailed, print_json
from k8slite.cli.version import own_version
from k8slite.cluster.settings.mounts import SYNTAX
from k8slite.cluster.settings.place import Place
from k8slite.cluster.settings.spec import ClusterSpec, check_name
from k8slite.cluster.settings.up_options import PROXIES
from k8slite.cluster.state.layout import Layout, home, locate
from k8slite.cluster.store import runbook
from raftkv.base.cli.colour import colour
from raftkv.base.words import pluralize

if TYPE_CHECKING:
    from k8slite.cluster.backup.contents import Contents
    from k8slite.cluster.backup.manifest import Manifest
    from k8slite.cluster.host.capabilities import Choice

BACKUP: Final = """\
Back up a running cluster to one file: all objects at one revision, its keys and certificates, its
options, and the config files that it uses. The cluster keeps serving during the backup.

  k8slite backup lab.backup --volumes

The file contains private keys and Secrets, so only you can read it. An existing file is replaced
only after the new backup has been read back, and every object in it decrypted and decoded.
"""
RESTORE: Final = """\
Create and start a cluster from a backup. It has the name and options of the original, and can run
alongside it. Addresses and paths are adapted; certificates and tokens stay valid.

  k8slite restore lab.backup                 after the original was lost or deleted
  k8slite restore lab.backup --name copy     a second cluster
  k8slite restore snapshot.db --in-place     put a cluster back to `etcdctl snapshot save`

With --in-place, the cluster must exist, and may be running. All writes since the snapshot are lost.
Each member's former data is kept in data/raftkv-N.old.

The whole file is checked before anything is written. If a restore is interrupted, run it again.
The backup's pods will run on this machine, so restore only what you trust.
"""


def add_commands(commands: Any) -> None:
    words = "back up a cluster's objects, keys and options to a file"
    backup = add_output(add_name(add_command(commands, "backup", words, _backup, BACKUP)))
    backup.add_argument("file", metavar="FILE", type=Path, help="the file to write")
    words = "include the contents of volumes, and what pods have stored on the nodes' disks"
    backup.add_argument("--volumes", action="store_true", help=words)
    backup.add_argument("--images", action="store_true", help="include loaded and pulled images")

    add = add_command(commands, "restore", "create a cluster from a backup", _restore, RESTORE)
    add.add_argument("file", metavar="FILE", type=Path, help="a backup, or a snapshot of etcd")
    add.add_argument(
        "--in-place",
        action="store_true",
        help="replace the objects of an existing cluster with those in a snapshot of etcd",
    )
    add.add_argument("--name", help="name of the new cluster (default: the original name)")
    add.add_argument("--dir", type=Path, help="a new or empty directory for the cluster's files")
    add.add_argument(
        "--port", type=int, help="port of the API server (default: the original's, if it is free)"
    )
    add.add_argument(
        "--runtime",
        metavar="KIND",
        help="see `k8slite up --help` (default: the original's, or oci in place of a missing cri)",
    )
    add.add_argument("--proxy", choices=("auto", *PROXIES), metavar="MODE", help="as for `up`")
    add.add_argument(
        "--isolated-nodes",
        action="store_true",
        help="isolate the nodes, even if the original's shared the machine's files",
    )
    words = "a mount besides the original's, as for `up`"
    add.add_argument("--mount", metavar=SYNTAX, action="append", default=[], help=words)
    for what in ("node", "pod", "service"):
        add.add_argument(f"--{what}-cidr", metavar="CIDR", help="as for `up`")
    add.add_argument(
        "--detach", action="store_true", help="return when the cluster is ready (default)"
    )


def _steps() -> Callable[[str], None]:
    """A function that reports a step, as `up` does."""
    began = time.monotonic()

    def step(words: str) -> None:
        _tell(f"  {colour(f'{time.monotonic() - began:5.2f} s', 'dim', sys.stderr)}  {words}")

    return step


def _tell(words: str) -> None:
    with contextlib.suppress(BrokenPipeError):
        print(words, file=sys.stderr, flush=True)


def _show(commands: runbook.Reader) -> None:
    for line in commands.new_lines():
        _tell(runbook.indented(line))


def _clean_up_at_signals() -> None:
    for number in (signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, signal.default_int_handler)


# --- backup --------------------------------------------------------------------------------------


def _backup(arguments: argparse.Namespace) -> int:
    from k8slite.cluster.backup import node_disks
    from k8slite.cluster.backup.saving import CannotSave, save

    name, path = arguments.name, arguments.file
    layout = running(name, any_version=True)  # a backup is most wanted before an upgrade
    _clean_up_at_signals()
    volumes, images = arguments.volumes, arguments.images
    step = _steps() if sys.stderr.isatty() else lambda words: None
    commands = runbook.Reader(layout)
    try:
        saved = save(layout, path, own_version(), volumes=volumes, images=images, step=step)
    except CannotSave as error:
        raise CommandFailed(f"no backup of cluster {name!r} was made: {error}") from error
    _show(commands)
    revision = saved.manifest.revision
    for note in saved.notes:
        _tell(f"note: {note}")
    if arguments.output == "json":
        counts = {"revision": revision, "objects": saved.objects, "bytes": saved.size}
        print_json(
            {"file": str(path), "name": name, **counts, "volumes": volumes, "images": images}
        )
        return 0
    also = (", volumes" if volumes else "") + (", images" if images else "")
    print(
        f"Saved cluster {name!r} to {path} ({naturalsize(saved.size)}): "
        f"{pluralize(saved.objects, 'object')} at revision {revision}{also}, keys and options."
    )
    spec = saved.manifest.spec
    if not volumes and (any(layout.volumes.glob("[!.]*")) or node_disks.has_data(layout, spec)):
        _tell("note: the contents of its volumes are not included; --volumes adds them")
    return 0


# --- restore -------------------------------------------------------------------------------------


def _restore(arguments: argparse.Namespace) -> int:
    from k8slite.cluster.backup.archive import BadBackup
    from k8slite.cluster.backup.restoring import CannotRestore
    from k8slite.cluster.launcher import start
    from raftkv.base.own_files import head_of
    from raftkv.recovery import is_etcd

    path: Path = arguments.file
    if arguments.name is not None:
        check_name(arguments.name)
    if path.exists() and not path.is_file():
        raise CommandFailed(
            f"{path} is not a regular file: give a file written by `k8slite backup`"
        )
    if arguments.in_place:
        from k8slite.cli.restore_snapshot import restore_in_place

        return restore_in_place(arguments)
    if is_etcd(head_of(path)):
        raise CommandFailed(
            f"{path} is a snapshot of etcd, which lacks a cluster's keys and options: to put an "
            "existing cluster back to it, and lose all later writes, add --in-place"
        )
    _clean_up_at_signals()
    try:
        with open(path, "rb") as file:
            _restore_from(file, arguments)
    except BadBackup as error:
        raise CommandFailed(f"{path} cannot be restored: {error}") from error
    except (CannotRestore, start.CannotStart) as error:
        raise CommandFailed(str(error)) from error
    return 0


def _restore_from(file: BinaryIO, arguments: argparse.Namespace) -> None:
    from k8slite.cluster.backup.contents import read_contents
    from k8slite.cluster.backup.restoring import check_vacant, restored, why_not_here
    from k8slite.cluster.launcher import start
    from k8slite.cluster.options.settling import without_taken_ports

    step = _steps()
    contents = read_contents(file, _free_bytes(arguments.dir or home()))
    manifest = contents.manifest
    name = arguments.name or manifest.spec.name
    layout = locate(name, arguments.dir)
    check_vacant(name, layout)
    spec, left_out = without_taken_ports(_spec(arguments, manifest, name, layout))
    if reason := why_not_here(contents, spec, layout):
        raise CommandFailed(reason)
    commands = runbook.Reader(layout)
    step(f"checked the backup of {manifest.spec.name!r} from {manifest.created!s:.20}")
    with restored(file, contents, spec, layout, step) as place:
        _show(commands)
        cluster = start.start(name, layout, None, restoring=True)
        notices = cluster.wait_ready(lambda seconds, words: step(words))
        layout.restoring.unlink()
        cluster.detach()
    for note in (*notices, *left_out, *_differences(contents, spec, place), *notes_on_files(spec)):
        _tell(f"note: {note}")
    done = colour(f"Cluster {name!r} is restored and ready", "green")
    print(f"{done}: {pluralize(contents.count, 'object')} from revision {manifest.revision}.")
    print(f"export KUBECONFIG={shlex.quote(str(layout.kubeconfig))}")


def _free_bytes(directory: Path) -> int:
    directory = directory.absolute()
    return shutil.disk_usage(next(d for d in (directory, *directory.parents) if d.exists())).free


def _spec(
    arguments: argparse.Namespace, manifest: Manifest, name: str, layout: Layout
) -> ClusterSpec:
    """The options of the original, as far as this machine and the flags allow."""
    from k8slite.cluster.backup.restoring import on_raftkv
    from k8slite.cluster.host.capabilities import UnsupportedOption
    from k8slite.cluster.options.reading import check_machine_for_endpoint, with_added_mounts
    from k8slite.cluster.settings.spec import CONTAINERS

    old = manifest.spec
    choice, endpoint = _runtime(arguments, old, layout)
    containers, relayed = choice.runtime in CONTAINERS, choice.proxy == "userspace" and old.nodes
    if old.endpoint:
        try:
            check_machine_for_endpoint(choice, endpoint)
        except UnsupportedOption as error:
            raise CommandFailed(f"the backup's {error}") from error
    four = not containers  # only containers can have IPv6
    service_cidr = old.service_cidr.partition(",")[0] if four else old.service_cidr
    shares_files = old.runs_pods and not old.isolated_nodes  # so its data may be on the machine
    spec = attrs.evolve(
        on_raftkv(old),
        name=name,
        port=arguments.port or 0,
        runtime=choice.runtime,
        runtime_endpoint=endpoint,
        proxy=choice.proxy,
        user_namespace=choice.user_namespace,
        ip_families="ipv4" if four else old.ip_families,
        isolated_nodes=arguments.isolated_nodes or (containers and not shares_files),
        disable_default_cni=old.disable_default_cni and containers,
        cni_conf=old.cni_conf if containers else "",
        cni_bin_dir=old.cni_bin_dir if containers else "",
        node_cidr=arguments.node_cidr or "",  # the original may still have its range
        pod_cidr=arguments.pod_cidr or (old.pod_cidr if containers else ""),
        service_cidr=arguments.service_cidr or ("" if relayed else service_cidr),
    )
    return with_added_mounts(spec, ",".join(arguments.mount))


def _runtime(arguments: argparse.Namespace, old: ClusterSpec, layout: Layout) -> tuple[Choice, str]:
    """Choose the restored cluster's runtime, proxy and runtime socket. Raises CommandFailed.

    A socket is used only if the user names it: the original's pods may run there.
    """
    from k8slite.cluster.host.capabilities import UnsupportedOption, choose, why_no_cri, why_no_ipvs

    runtime, _, endpoint = (arguments.runtime or old.runtime).partition("=")
    if runtime == "cri" and (missing := why_no_cri(endpoint)):
        if arguments.runtime:
            raise CommandFailed(f"--runtime {arguments.runtime} is not available here: {missing}")
        runtime = "oci"
    if runtime in ("oci", "none") and not arguments.runtime:
        runtime = "auto"
    try:
        choice = choose(runtime, arguments.proxy or "auto", layout.root)
    except UnsupportedOption as error:
        raise CommandFailed(str(error)) from error
    if choice.runtime == "none" and old.bridged and old.nodes and arguments.runtime != "none":
        raise CommandFailed(f"{choice.notice}. To restore only the objects, pass --runtime none")
    is_alike = choice.runtime == old.runtime or (old.bridged and choice.runtime in ("oci", "cri"))
    lacks_ipvs = is_alike and old.proxy == "ipvs" and why_no_ipvs(old.ipvs_scheduler)
    if is_alike and not arguments.proxy and not lacks_ipvs:
        choice = choice._replace(proxy=old.proxy)
    if choice.notice and old.nodes:
        _tell(f"note: {choice.notice}")
    return choice, endpoint


def _differences(contents: Contents, spec: ClusterSpec, place: Place) -> list[str]:
    """List the ways in which the restored cluster differs from the original, for the user."""
    from k8slite.cluster.backup.contents import unreadable

    manifest = contents.manifest
    old, notes = manifest.spec, []
    for flag, before, now in (
        ("--store", old.shown.kept_in, spec.kept_in),
        ("--runtime", old.runtime_flag, spec.runtime_flag),
        ("--proxy", old.proxy, spec.proxy),
        ("--ip-families", old.ip_families, spec.ip_families),
        ("--port", manifest.place.port, place.port),
    ):
        if before != now:
            notes.append(f"it has {flag} {now}; the original had {before}")
    if place.service_cidr != manifest.place.service_cidr:
        notes.append(f"Services have new addresses, in {place.service_cidr}")
    on_nodes = len(contents.volumes_on_nodes())
    if not manifest.volumes and (count := len(contents.volumes()) + on_nodes):
        notes.append(f"the backup was made without --volumes: {pluralize(count, 'volume')} empty")
    elif on_nodes and spec.runs_pods and not spec.isolated_nodes:
        notes.append(
            f"pods see the machine's files in place of {pluralize(on_nodes, 'volume')}, since only "
            "containers see a node's disk: the data is in the cluster's nodes/NODE/disk/root"
        )
    if lost := unreadable(contents.items, contents.encryption):  # of a backup that was not verified
        notes.append(
            f"{pluralize(len(lost), 'object')} cannot be read with the backup's keys, such as "
            f"{lost[0]}: add the keys that they were written with to the EncryptionConfiguration "
            f"in the cluster's data/config, and run `k8slite restart apiserver --name {spec.name}`"
        )
    return notes
