"""`raftkv recover`: continue after the loss of a majority. Works on stopped members."""

from __future__ import annotations

import argparse
from pathlib import Path
from typing import TYPE_CHECKING, Any

import trio

from raftkv.base.cli.parser import UsageError
from raftkv.base.linux.host import OsDisk, OsHost
from raftkv.cli.flags import at_least
from raftkv.cli.output import write, write_json, write_table
from raftkv.errors import KvError

if TYPE_CHECKING:
    from raftkv.recovery import Comparison, Forced

DESCRIPTION = """\
Recover after permanently losing a majority of the members. Stop all members, then name the data
directories that survived:

  raftkv recover /data/m1 /data/m2                      # compares them, changes nothing
  raftkv recover /data/m1 /data/m2 --force-new-quorum   # continues from the most advanced one

If they are on different machines, run the first command on each. The most advanced member has the
highest TERM, and among those the highest INDEX.

That member becomes the only one. Start it as before, then add members under new names (`raftkv
member add`). Never start the old ones again. Revisions are skipped and the history is dropped, so
that watchers are told to start over. If the command is interrupted, run it again.
"""


def add_command(commands: Any) -> None:
    parser = commands.add_parser(
        "recover",
        help="recover from the loss of a majority",
        description=DESCRIPTION,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.set_defaults(run=_run)
    add = parser.add_argument
    add("directories", nargs="+", metavar="DIR", help="data directories of stopped members")
    add(
        "--force-new-quorum",
        action="store_true",
        help="make the most advanced member the only member",
    )
    add(
        "--bump-revision",
        type=at_least(1),
        metavar="N",
        help="number of revisions to skip (default: up to the current Unix time in microseconds)",
    )
    add("-o", "--output", choices=("table", "json"), default="table", help="default: table")


def _run(arguments: argparse.Namespace) -> int:
    from raftkv import recovery  # here, so that other commands start quickly

    directories: list[str] = arguments.directories
    for directory in directories:
        if not Path(directory).is_dir():
            raise UsageError(f"{directory} is not a directory; name only those that are left")
    found = recovery.compare([recovery.inspect(OsDisk(each)) for each in directories])
    best = directories[found.members.index(found.best)] if found.best else None
    if arguments.output == "table":
        _show(directories, found, best)
    forced = None
    if best is not None and arguments.force_new_quorum:
        host = OsHost()
        forced = trio.run(
            recovery.force_new_quorum, OsDisk(best), host.rng, host.now(), arguments.bump_revision
        )
    if arguments.output == "json":
        write_json(_as_json(directories, found, best, forced))
    elif best is not None:
        write(_next_step(found, best, forced))
    if best is None:
        raise KvError("no directory has usable data: restore a backup (`raftkv snapshot restore`)")
    return 0


def _show(directories: list[str], found: Comparison, best: str | None) -> None:
    members = list(zip(directories, found.members, strict=True))
    rows = [
        (directory, each.state, each.name or each.member, each.term, each.index, each.revision)
        if each.member
        else (directory, each.state, "-", "-", "-", "-")
        for directory, each in members
    ]
    write_table(("DIRECTORY", "STATE", "MEMBER", "TERM", "INDEX", "REVISION"), rows)
    for directory, each in members:
        if each.reason:
            write(f"{directory}: {each.reason}")
    if best is not None:
        write(f"\nThe most advanced is {best}. With a new quorum:\n{found.loss}\n")


def _next_step(found: Comparison, best: str, forced: Forced | None) -> str:
    if forced is not None:
        return (
            f"{best} is now the only member, at revision {forced.revision}. Start it as before, "
            "then add members under new names. Do not start the old ones again."
        )
    if found.has_quorum:
        return "Nothing was changed. These members are a majority: start them, and nothing is lost."
    return "Nothing was changed. To continue from it, add --force-new-quorum."


def _as_json(
    directories: list[str], found: Comparison, best: str | None, forced: Forced | None
) -> dict[str, Any]:
    fields = ("state", "reason", "member", "name", "term", "index", "revision", "voters")
    return {
        "members": [
            {"directory": directory, **{field: getattr(each, field) for field in fields}}
            for directory, each in zip(directories, found.members, strict=True)
        ],
        "most_advanced": best,
        "has_quorum": found.has_quorum,
        "loss": found.loss,
        "forced": forced and {"revision": forced.revision, "removed": forced.removed},
    }
