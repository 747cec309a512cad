"""`k8slite stop | down`: stop a cluster, or delete it."""

from __future__ import annotations

import argparse
import sys
from typing import Any, Final

from k8slite.cli.common import add_command, add_name, existing, start_command
from k8slite.cli.output import CommandFailed
from k8slite.cluster.launcher import stop
from k8slite.cluster.state.layout import Layout, NoSuchCluster, find, home, unregister

STOP: Final = """\
Stop all processes and pods of a cluster, and keep its data for `k8slite start`.
"""
DOWN: Final = """\
Stop a cluster and delete it with all its data. Files that k8slite did not create in the cluster's
directory are kept, unless they are inside the directory of a node, a volume or a store member.
Mounted files and objects in an external store are kept too.
"""


def add_commands(commands: Any) -> None:
    add_name(add_command(commands, "stop", "stop a cluster and keep its data", _stop, STOP))
    down = add_name(add_command(commands, "down", "delete a cluster and its data", _down, DOWN))
    down.add_argument(
        "--delete-etcd-data",
        action="store_true",
        help="also delete the cluster's objects from an external etcd (`up --store etcd=...`)",
    )
    down.add_argument(
        "--delete-store-data",
        action="store_true",
        help="also delete the cluster's objects from any external store, be it etcd or a plugin's",
    )


def _stop(arguments: argparse.Namespace) -> int:
    layout = existing(arguments.name)
    try:
        held, was_there = stop.end(arguments.name, layout)
    except KeyboardInterrupt:
        if layout.is_stopping():
            print(f"interrupted; cluster {arguments.name!r} goes on stopping", file=sys.stderr)
        raise
    except stop.CannotEnd as error:
        raise CommandFailed(str(error)) from error
    held.close()
    if was_there:
        print(f"Cluster {arguments.name!r} is stopped; {_fate(layout)}.")
    else:
        start = start_command(arguments.name)
        print(f"Cluster {arguments.name!r} was not running. To start it: {start}")
    return 0


def _fate(layout: Layout) -> str:
    """Describe what happened to a stopped cluster's data."""
    try:
        spec, _ = layout.read()
    except NoSuchCluster:
        return "its data is kept, but not all of it can be read"
    if not spec.backend.is_durable:
        return "its objects were in memory and are lost"
    return "its data is kept"


def _kept_outside(layout: Layout, *, etcd_data: bool, plugin_data: bool) -> str:
    """A note about objects that are not deleted."""
    try:
        spec, _ = layout.read()
    except NoSuchCluster:
        return ""
    if not spec.backend.is_external:
        return ""
    if etcd_data if spec.backend.has_etcd_options else plugin_data:
        return ""
    if not spec.backend.has_etcd_options:
        return (
            f"Its objects are still in the external store {spec.store!r}. "
            "Empty that database before another cluster uses it."
        )
    return (
        f"Its objects are still in etcd. To delete them: etcdctl --endpoints {spec.etcd_servers} "
        f"del --prefix {spec.etcd_prefix}/"
    )


def _down(arguments: argparse.Namespace) -> int:
    name = arguments.name
    layout = find(name)
    if not layout.is_ours():
        if layout.exists():
            raise CommandFailed(f"{layout.root} is not a k8slite cluster: nothing was deleted")
        if not (home() / name).is_symlink():
            existing(name)  # there is none
        unregister(name)
        print(f"Cluster {name!r} is deleted; its directory {layout.root} did not exist any more.")
        return 0
    plugin_data = arguments.delete_store_data
    etcd_data = arguments.delete_etcd_data or plugin_data
    kept = _kept_outside(layout, etcd_data=etcd_data, plugin_data=plugin_data)
    try:
        stop.delete(name, layout, etcd_data=etcd_data, plugin_data=plugin_data)
    except stop.CannotEnd as error:
        raise CommandFailed(str(error)) from error
    print(f"Cluster {name!r} is deleted.")
    if kept:
        print(kept)
    if layout.root.exists():
        print(f"{layout.root} is kept: it contains files that are not the cluster's.")
    return 0
