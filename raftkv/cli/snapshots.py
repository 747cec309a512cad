"""`raftkv snapshot` and `raftkv wal`: backups, restoring them, and checking a log.

Output files are written atomically, and only their owner can read them.
Only `save` needs a running store.
"""

from __future__ import annotations

import argparse
import contextlib
import sys
import tempfile
from collections import deque
from collections.abc import Iterator
from pathlib import Path
from typing import Any, BinaryIO

import trio

from raftkv.base.atomic_files import replacing, sync_directory
from raftkv.base.cli.parser import UsageError
from raftkv.base.cli.private_output import make_output_private
from raftkv.base.host import Address, parse_address
from raftkv.base.linux.host import OsDisk, OsHost
from raftkv.base.own_files import ForeignFile, check_replaceable, head_of
from raftkv.cli import joining, peer_tls
from raftkv.cli.etcd_flags import is_https, listed_peer_urls, peer_address_in
from raftkv.cli.flags import at_least, member_ids, peers_of, refuse_etcd_directory
from raftkv.cli.output import write, write_json
from raftkv.cli.requests import add_request
from raftkv.client import KvClient
from raftkv.errors import Corrupt

BUMP_REVISION = 1_000_000_000
PIECE_BYTES = 256 * 1024
SPOOLED_BYTES = 16 * 1024 * 1024
"""Beyond this size, a conversion works in temporary files."""

RESTORE = """\
Create a data directory from a backup, for a new cluster that starts with the backup's keys. FILE
may also come from `etcdctl snapshot save`. Do not start the members of the old cluster again: the
new ones refuse them.

A single-member cluster:
  raftkv snapshot restore FILE --data-dir DIR --name m1
  raftkv serve --name m1 --data-dir DIR

With several members, restore every member from the same file, with the same --peers and the same
--bump-revision, then start each with its --data-dir. Users and roles are restored too.

The new cluster continues --bump-revision revisions later, without the earlier history, so no
revision is used twice, and clients that still watch the old cluster are told to start over. If
the old cluster was itself restored or recovered after this backup was saved, choose a
--bump-revision above its last revision; the time in microseconds, `date +%s%6N`, always is.
"""


def add_commands(commands: Any) -> None:
    snapshot = commands.add_parser("snapshot", help="save and restore backups").add_subparsers(
        title="commands", metavar="COMMAND", required=True
    )
    save = add_request(
        snapshot, "save", "save a backup of the running store to a file", _save, limits_itself=True
    )
    save.add_argument("file", metavar="FILE", help="where to write the backup")
    status = snapshot.add_parser("status", help="check a backup and show what it contains")
    status.set_defaults(run=_status)
    status.add_argument("file", metavar="FILE", help="a backup")
    status.add_argument(
        "-o", "--output", choices=("table", "json"), default="table", help="default: table"
    )
    _add_restore(snapshot)
    export = snapshot.add_parser(
        "export", help="convert a backup to etcd's format, for `etcdctl snapshot restore`"
    )
    export.set_defaults(run=_export)
    export.add_argument("file", metavar="FILE", help="the backup; - for standard input")
    export.add_argument("target", metavar="TARGET", help="where to write; - for standard output")
    wal = commands.add_parser("wal", help="check a member's log").add_subparsers(
        title="commands", metavar="COMMAND", required=True
    )
    verify = wal.add_parser("verify", help="check every record in the log of a stopped member")
    verify.set_defaults(run=_verify)
    verify.add_argument(
        "--data-dir", required=True, metavar="DIR", help="the directory of a stopped member"
    )


def _add_restore(snapshot: Any) -> None:
    restore = snapshot.add_parser(
        "restore",
        help="create a data directory from a backup",
        description=RESTORE,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    restore.set_defaults(run=_restore)
    add = restore.add_argument
    add("file", metavar="FILE", help="a raftkv or etcd snapshot file")
    add("--data-dir", metavar="DIR", help="a new or empty directory (with etcd's URLs: NAME.etcd)")
    add("--name", default="member-1", metavar="NAME", help="name of the member (default: member-1)")
    add("--peers", default="", metavar="NAME=HOST:PORT,...", help="all members of the new cluster")
    add(
        "--cluster",
        "--initial-cluster-token",
        default="raftkv",
        metavar="NAME",
        help="see `raftkv serve --help`",
    )
    add(
        "--bump-revision",
        type=at_least(0),
        default=BUMP_REVISION,
        metavar="N",
        help="how many revisions to skip; 0 keeps revisions and history (default: %(default)s)",
    )
    add = restore.add_argument_group("etcdutl's flags").add_argument
    add("--initial-cluster", default="", metavar="NAME=URL,...", help="as --peers")
    add("--initial-advertise-peer-urls", default="", metavar="URL", help="this member's peer URL")
    add(
        "--wal-dir",
        default="",
        metavar="DIR",
        help="not supported: the WAL is always in the data directory",
    )
    add("--initial-memory-map-size", metavar="BYTES", help="ignored: raftkv does not use mmap")
    for flag, words in (
        ("--skip-hash-check", "do not verify the SHA-256 at the end of an etcd snapshot"),
        ("--mark-compacted", "drop the history, as every --bump-revision above 0 does"),
    ):
        # Go's flags take a value only after `=`, so FILE may follow them.
        add(flag, action="store_true", help=words)
        place = flag[2:].replace("-", "_")
        for value, action in (("true", "store_true"), ("false", "store_false")):
            add(f"{flag}={value}", dest=place, action=action, help=argparse.SUPPRESS)


@contextlib.contextmanager
def _writing(path: Path) -> Iterator[BinaryIO]:
    """Write a backup atomically, in place of an earlier one at most. Raises UsageError."""
    try:
        check_replaceable(path, "a raftkv or etcd snapshot file", _is_backup)
    except ForeignFile as error:
        raise UsageError(str(error)) from None
    if path.exists() and not path.is_file():
        raise UsageError(f"{path} is not a regular file: give the name of the file to write")
    path = path.resolve()  # A symbolic link stays, and leads to the new backup.
    with replacing(path, 0o600) as file:
        yield file
    sync_directory(path.parent)


def _is_backup(path: Path) -> bool:
    from raftkv.mvcc.snapshot import MAGIC
    from raftkv.storage.etcd_backup import is_etcd

    head = head_of(path)
    return head.startswith(MAGIC[:-1]) or is_etcd(head)  # The last byte is the version.


# --- save ----------------------------------------------------------------------------------------


async def _save(kv: KvClient, arguments: argparse.Namespace) -> int:
    """Save a backup. --timeout limits the time without progress, as a large store takes longer."""
    from raftkv.storage.backup import describe  # here, so that other commands start quickly

    path = Path(arguments.file)
    with _writing(path) as file:
        with trio.fail_after(arguments.timeout) as patience:

            def write_piece(piece: bytes) -> None:
                file.write(piece)
                patience.deadline = trio.current_time() + arguments.timeout

            await kv.save_snapshot(write_piece)
        file.flush()
        found = describe(_read(file.name))
    if arguments.output == "json":
        write_json({"file": str(path), "revision": found.revision, "keys": found.keys})
    else:
        write(f"{path}: revision {found.revision}, {found.keys} keys")
    return 0


# --- status --------------------------------------------------------------------------------------


def _status(arguments: argparse.Namespace) -> int:
    from raftkv.storage.backup import describe

    found = describe(_read(arguments.file))
    fields: dict[str, Any] = {
        "revision": found.revision,
        "compact_revision": found.compact_revision,
        "keys": found.keys,
        "bytes": found.bytes,
        "leases": found.leases,
        "users": found.users,
        "auth_enabled": found.auth_enabled,
        "hash": f"{found.hash:08x}",
        "members": [info.name or str(info.id) for info in found.members],
    }
    if arguments.output == "json":
        write_json(fields)
    else:
        fields["members"] = ", ".join(fields["members"]) or "none"
        for name, value in fields.items():
            write(f"{name.replace('_', ' '):17}{value}")
    return 0


def _read(file: str) -> bytes:
    try:
        return Path(file).read_bytes()
    except OSError as error:
        raise UsageError(f"{file}: {error.strerror}") from error


# --- export --------------------------------------------------------------------------------------


def _export(arguments: argparse.Namespace) -> int:
    from raftkv.storage.backup import machine_of
    from raftkv.storage.etcd_backup import to_etcd

    if arguments.file == arguments.target == "-":
        _export_stream(sys.stdin.buffer, sys.stdout.buffer)
        return 0
    data = sys.stdin.buffer.read() if arguments.file == "-" else _read(arguments.file)
    machine = machine_of(data)
    exported = to_etcd(machine)
    if arguments.target == "-":
        make_output_private()
        sys.stdout.buffer.write(exported)
        return 0
    path = Path(arguments.target)
    with _writing(path) as file:
        file.write(exported)
    write(f"{path}: revision {machine.revision}, {len(machine.store.index.live)} keys")
    return 0


def _export_stream(source: BinaryIO, target: BinaryIO) -> None:
    """Convert a backup without loading it, since a member runs this beside itself."""
    from raftkv.mvcc.snapshot import Reader, Verifier
    from raftkv.storage.etcd_backup import etcd_pieces, from_etcd, is_etcd, to_etcd

    verifier = Verifier()
    first = source.read(PIECE_BYTES)
    if is_etcd(first):
        target.write(to_etcd(from_etcd(first + source.read())))
        return

    def verified() -> Iterator[bytes]:
        piece = first
        while piece:
            verifier.add(piece)
            yield piece
            piece = source.read(PIECE_BYTES)
        verifier.finish()

    with (
        tempfile.SpooledTemporaryFile(SPOOLED_BYTES) as base,
        tempfile.SpooledTemporaryFile(SPOOLED_BYTES) as pages,
    ):
        pieces = verified()
        try:
            exported = etcd_pieces(Reader(pieces), base, pages)
        finally:
            deque(pieces, maxlen=0)  # If the backup is damaged, that explains any other error.
        target.writelines(exported)


# --- restore -------------------------------------------------------------------------------------


def _apply_etcdutl_flags(given: argparse.Namespace) -> None:
    """Translate etcdutl's flags into raftkv's own. Raises UsageError."""
    if given.wal_dir:
        raise UsageError("--wal-dir: the log is always in the data directory; remove this flag")
    if given.mark_compacted and not given.bump_revision:
        raise UsageError("--mark-compacted needs a --bump-revision above 0")
    if given.initial_cluster:
        if given.peers:
            raise UsageError("--initial-cluster and --peers set the same thing: give only one")
        members = [each.partition("=") for each in given.initial_cluster.split(",") if each]
        given.peers = ",".join(
            f"{name.strip()}={peer_address_in('--initial-cluster', url)}"
            for name, _, url in members
        )
        if given.name == "member-1" and peers_of(given.peers).keys() == {"default"}:
            given.name = "default"
    if url := given.initial_advertise_peer_urls:
        own = peer_address_in("--initial-advertise-peer-urls", url)
        given.peers = given.peers or f"{given.name}={own}"
        listed = peers_of(given.peers).get(given.name)
        if listed and not joining.is_same_address(listed, parse_address(own)):
            raise UsageError(f"--initial-advertise-peer-urls: {given.name} is listed at {listed}")
    if len({is_https(each) for each in (url, *listed_peer_urls(given).values()) if each}) > 1:
        raise UsageError("the peer URLs of a restored store must be all http, or all https")
    if not given.data_dir:
        if not (given.initial_cluster or url):
            raise UsageError("--data-dir is required: name a new or empty directory")
        given.data_dir = f"{given.name}.etcd"


def _restore(arguments: argparse.Namespace) -> int:
    from raftkv.cli.directories import filling
    from raftkv.storage.etcd_backup import without_digest

    _apply_etcdutl_flags(arguments)
    peers = peers_of(arguments.peers)
    if len(set(peers.values())) < len(peers):
        raise UsageError(f"two members have the same address in {arguments.peers}")
    if peers and arguments.name not in peers:
        raise UsageError(f"--name {arguments.name} is not in --peers ({', '.join(peers)})")
    target = Path(arguments.data_dir).absolute()
    with filling(target) as staging:
        data = _read(arguments.file)
        if arguments.skip_hash_check:
            data = without_digest(data)
        revision = trio.run(_make, arguments, data, staging, peers)
    write(f"{target}: member {arguments.name}, revision {revision}")
    return 0


async def _make(
    arguments: argparse.Namespace, data: bytes, directory: Path, peers: dict[str, Address]
) -> int:
    from raftkv.mvcc.members import MemberInfo
    from raftkv.recovery import restore_member

    name = arguments.name
    host = OsHost()
    ids = member_ids(peers or [name])
    if peers:
        joined = joining.Joined(arguments.cluster, ids[name], name, str(peers[name]))
        await joining.record(str(directory), joined)
    if url := arguments.initial_advertise_peer_urls or listed_peer_urls(arguments).get(name):
        await peer_tls.record(str(directory), is_https(url))
    return await restore_member(
        OsDisk(directory),
        data,
        cluster=arguments.cluster,
        member=ids[arguments.name],
        voters=tuple(sorted(ids.values())),
        bump_revision=arguments.bump_revision,
        rng=host.rng,
        members=[MemberInfo(id_, each, str(peers.get(each, ""))) for each, id_ in ids.items()],
        # Clients such as Patroni reject a term below one that they have seen. The cluster id does
        # not help if the same file is restored twice, but the clock outruns all elections.
        term=int(host.now()),
    )


# --- wal -----------------------------------------------------------------------------------------


def _verify(arguments: argparse.Namespace) -> int:
    from raftkv.storage.verify import verify

    directory = Path(arguments.data_dir)
    if not directory.is_dir():
        raise UsageError(f"{directory} does not exist")
    if not any(directory.glob("*.wal")):
        refuse_etcd_directory(str(directory))
        raise Corrupt(f"there is no log in {directory}")
    report = verify(OsDisk(directory))
    if isinstance(report.problem, Corrupt):
        raise report.problem
    for line in report.lines:
        write(line)
    write("the log is sound")
    return 0
