"""`k8slite trash`: list, restore or discard what k8slite has removed from a cluster."""

from __future__ import annotations

import argparse
import contextlib
import sys
import time
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from humanize import naturalsize

from k8slite.api.values.duration import human_duration
from k8slite.cli.common import add_command, add_name, add_output, existing, running
from k8slite.cli.output import CommandFailed, print_json, print_table
from raftkv.base.cli.parser import UsageError

if TYPE_CHECKING:
    from k8slite.cluster.trash import Entry, Trash

DESCRIPTION: Final = """\
List, restore or discard what k8slite has removed from a cluster: the objects and volumes that a
run's cleanup deleted, the data that lose-disk and corrupt destroyed, and the data on removed nodes.
The trash survives `k8slite stop`, and `k8slite down` deletes it.

examples:
  k8slite trash list                      see the entries with their sizes
  k8slite trash restore 3f9a1c            bring an entry back
  k8slite trash restore 3f9a1c --to out   or copy it to a new directory
  k8slite trash discard --all             free the space
"""
RESTORE: Final = """\
Bring back the volumes and objects of an entry, which stays in the trash. Nothing is overwritten.
Files return to their volume if it is empty or you pass --replace, and otherwise become a new claim.
The containers that use the volume are restarted. An object is skipped if its name is in use. Pods,
Jobs and CronJobs are skipped too, since they would run again. Repeat an interrupted restore.

examples:
  k8slite trash restore 3f9a1c
  k8slite trash restore 3f9a1c --replace    undo lose-disk or corrupt; the pods may be running
"""


def add_commands(commands: Any) -> None:
    words = "list, restore or discard what chaos tests and scaling have deleted"
    parser = add_command(commands, "trash", words, _list, DESCRIPTION)
    add_output(add_name(parser))
    actions = parser.add_subparsers(metavar="ACTION")
    listing = add_command(actions, "list", "list the entries with their sizes", _list)
    restore = add_command(actions, "restore", "bring an entry back", _restore, RESTORE)
    discard = add_command(actions, "discard", "delete entries for good", _discard)
    for action in (listing, restore, discard):
        # A default here would replace a value that was given before the action.
        words = "name of the cluster (default: local)"
        action.add_argument("--name", default=argparse.SUPPRESS, help=words)
    for action in (listing, restore):
        words = "output format (default: table)"
        formats = "table", "json"
        action.add_argument(
            "-o", "--output", choices=formats, default=argparse.SUPPRESS, help=words
        )

    restore.add_argument("entry", metavar="ID", help="the entry, from `k8slite trash list`")
    words = "restore only volumes with their claims and namespaces, and no other objects"
    restore.add_argument("--volumes-only", action="store_true", help=words)
    words = "move a volume's newer files to the trash, and put the kept files in their place"
    restore.add_argument("--replace", action="store_true", help=words)
    words = (
        "copy the files and manifests to this new directory instead, even if the cluster is stopped"
    )
    restore.add_argument("--to", metavar="DIR", type=Path, help=words)

    discard.add_argument("entries", metavar="ID", nargs="*", help="the entries to delete")
    discard.add_argument("--all", action="store_true", help="delete all entries")


def _trash_of(arguments: argparse.Namespace, *entry_ids: str) -> Trash:
    """Find the cluster's trash, which must have these entries. Raises CommandFailed."""
    from k8slite.cluster.trash import Trash

    trash = Trash(existing(arguments.name))
    if missing := [entry_id for entry_id in entry_ids if entry_id not in trash.ids()]:
        listing = f"k8slite trash list --name {arguments.name}"
        raise CommandFailed(f"there is no trash entry {missing[0]!r}: see `{listing}`")
    return trash


def _list(arguments: argparse.Namespace) -> int:

    trash = _trash_of(arguments)
    entries, problems = trash.entries()
    for entry_id in sorted(set(trash.ids()) - {entry.id for entry in entries}):
        with contextlib.suppress(OSError):  # `problems` says why
            entries.append(trash.salvage(entry_id))
    if arguments.output == "json":
        print_json([_as_json(entry) for entry in entries])
    elif entries:
        now = time.time()
        rows = [
            (
                e.id,
                human_duration(max(0.0, now - e.created)),
                e.cause,
                naturalsize(e.size_bytes),
                _contents(e),
            )
            for e in entries
        ]
        print_table(("ID", "AGE", "CAUSE", "SIZE", "CONTENTS"), rows)
    elif not problems:
        print(f"The trash of cluster {arguments.name} is empty.", file=sys.stderr)
    for problem in problems:
        print(f"error: {problem}", file=sys.stderr)
    return 1 if problems else 0


def _contents(entry: Entry) -> str:
    return f"damaged: {entry.contents or entry.damage}" if entry.damage else entry.contents


def _as_json(entry: Entry) -> dict[str, Any]:
    from k8slite.api.meta import format_time

    volumes = [{"name": str(volume.origin), "bytes": volume.size_bytes} for volume in entry.volumes]
    return {
        "id": entry.id,
        "created": format_time(entry.created),
        "cause": entry.cause,
        "bytes": entry.size_bytes,
        "volumes": volumes,
        "objects": list(entry.objects),
        **({"damaged": entry.damage} if entry.damage else {}),
    }


def _restore(arguments: argparse.Namespace) -> int:
    from k8slite.lab.objects.restore_plan import Outcome, Restored
    from k8slite.lab.world import WorldError
    from k8slite.lab.worlds.processes.restorer import export, restore

    if arguments.to and arguments.replace:
        raise UsageError("--to changes nothing in the cluster, so it cannot be used with --replace")
    trash = _trash_of(arguments, arguments.entry)
    entry = trash.salvage(arguments.entry) if arguments.to else trash.read(arguments.entry)
    if entry.damage:
        print(f"warning: trash entry {entry.id} is damaged: {entry.damage}", file=sys.stderr)
    results: list[Restored] = []

    def tell(result: Restored) -> None:
        results.append(result)
        if arguments.output != "json":
            detail = f": {result.detail}" if result.detail else ""
            note = f"; {result.note}" if result.note else ""
            print(f"{result.name} {result.outcome}{detail}{note}", flush=True)
        elif result.note:
            print(f"note: {result.name}: {result.note}", file=sys.stderr)

    if arguments.to:
        if arguments.to.exists() or arguments.to.is_symlink():
            raise UsageError(f"--to {arguments.to}: it already exists; choose a new directory")
        carry_out = partial(export, directory=arguments.to)
    else:
        running(arguments.name)
        carry_out = partial(restore, replaces=arguments.replace)
    try:
        carry_out(trash, entry, tell, volumes_only=arguments.volumes_only)
    except WorldError as error:
        raise CommandFailed(str(error)) from None
    except KeyboardInterrupt:
        print("interrupted: nothing is lost; repeat the command to finish", file=sys.stderr)
        raise
    if arguments.output == "json":
        print_json([{"name": r.name, "result": r.outcome, "detail": r.detail} for r in results])
    return int(any(result.outcome is Outcome.FAILED for result in results))


def _discard(arguments: argparse.Namespace) -> int:
    if bool(arguments.entries) == arguments.all:
        raise UsageError("give either the IDs of entries, or --all")
    trash = _trash_of(arguments, *arguments.entries)
    for entry_id in dict.fromkeys(arguments.entries or trash.ids()):
        trash.discard(entry_id)
        print(f"entry {entry_id} discarded")
    return 0
