"""The `StoreData` of etcd, which follows etcd's guide to disaster recovery. Synchronous.

A new quorum is a restore from the survivor's database file. Unlike `--force-new-cluster`, that
gives the store a new cluster ID, so that no former member can disturb it.
"""

from __future__ import annotations

import secrets
import shlex
import subprocess
import tempfile
import time
from collections.abc import Sequence
from pathlib import Path
from typing import Final, assert_never

import attrs

from k8slite.cluster.runbooks import procedures, steps
from k8slite.cluster.settings.spec import ClusterSpec
from k8slite.cluster.state.layout import Layout
from k8slite.cluster.store import directories, members
from k8slite.cluster.store.interface import Revisions
from k8slite.cluster.store.runbook import Runbook
from k8slite.cluster.upstream import programs
from k8slite.cluster.upstream.addresses import ETCD_PEER_PORT, etcd_url
from k8slite.cluster.upstream.launching import clean_environment
from raftkv import recovery
from raftkv.errors import KvError
from raftkv.recovery import Comparison, MemberData

DATABASE: Final = Path("member/snap/db")
UNUSABLE: Final = "k8slite-unusable"
"""A file in a member's directory, with the error for which etcd cannot use that directory again."""
RESTORE_SECONDS: Final = 240.0
LOSS: Final = (
    "Writes after revision {}, the last in the survivor's database file, are lost, even if they "
    "were acknowledged."
)


def has_log(directory: Path) -> bool:
    return any(directory.glob("member/wal/*.wal"))


def why_unusable(directory: Path) -> str:
    """Return the error that the member's monitor has recorded, or ""."""
    try:
        return (directory / UNUSABLE).read_text(errors="replace")
    except FileNotFoundError:
        return ""


@attrs.frozen
class EtcdData:
    _layout: Layout
    _spec: ClusterSpec

    def inspect(self, member_id: int) -> MemberData:
        directory = self._directory(member_id)
        if reason := why_unusable(directory):
            return MemberData(state="damaged", reason=reason)
        if not has_log(directory) or not (directory / DATABASE).is_file():
            return MemberData(state="lost", reason=f"{directory} lacks its WAL or its database")
        try:
            found = recovery.summarize_etcd((directory / DATABASE).read_bytes())
        except KvError as error:
            return MemberData(state="damaged", reason=str(error))
        index = found.applied if found.keys else 0
        return MemberData(state="ok", member=member_id, index=index, revision=found.revision)

    def compare(self, found: Sequence[MemberData]) -> Comparison:
        intact = [data for data in found if data.state == "ok"]
        best = max(intact, key=lambda data: (data.revision, data.index), default=None)
        return Comparison(
            members=tuple(found),
            best=best,
            has_quorum=2 * len(intact) > len(found),
            loss=LOSS.format(best.revision) if best else "No member has usable data.",
        )

    def why_no_recovery(self) -> str:
        try:
            programs.find_restore_tool(self._spec.upstream_dir)
        except programs.UnusableProgram as error:
            return str(error)
        return ""

    def force_quorum(self, member_id: int) -> Revisions:
        directory = self._directory(member_id)
        with tempfile.TemporaryDirectory(dir=directory.parent, prefix=".restore-") as scratch:
            restored = Path(scratch, directory.name)
            revisions = self._restore(directory / DATABASE, steps.DATABASE, {member_id: restored})
            directories.exchange(self._layout, self._spec, {members.number_of(member_id): restored})
        return revisions

    def restore(self, snapshot: Path, directories: dict[int, Path]) -> Revisions:
        # The prefix keeps a name that begins with a dash from becoming a flag.
        return self._restore(snapshot, shlex.quote(f"./{snapshot.name}"), directories)

    def _restore(self, snapshot: Path, shown_as: str, targets: dict[int, Path]) -> Revisions:
        tool = programs.find_restore_tool(self._spec.upstream_dir)
        data = snapshot.read_bytes()
        found = recovery.summarize_etcd(data)
        bump = recovery.bump_by_clock(found.revision, time.time())
        can_bump = b"--bump-revision" in _run([tool, "snapshot", "restore", "--help"])
        flags = restore_flags(
            list(targets), secrets.token_hex(4), bump if can_bump else 0, found.has_digest
        )
        ids = {members.number_of(member_id): member_id for member_id in targets}

        def carry_out(step: steps.RestoreStep) -> str | None:
            match step:
                case steps.CheckSnapshot():
                    return describe_snapshot(data)
                case steps.RaiseRevision():
                    copy.write_bytes(recovery.with_etcd_revision(data, found.revision + bump))
                case steps.RestoreData():
                    target = f"--data-dir={targets[ids[step.number]]}"
                    _run([tool, "snapshot", "restore", str(copy), target, *step.flags])
                case steps.NotRehearsed():
                    pass
                case _:
                    assert_never(step)
            return None

        by_number = {number: flags[member_id] for number, member_id in ids.items()}
        procedure = procedures.restore(Path(tool).name, shown_as, by_number, can_bump=can_bump)
        with tempfile.NamedTemporaryFile(dir=self._layout.data(""), prefix=".restore-") as file:
            copy = Path(file.name)
            copy.write_bytes(data)
            Runbook(self._layout).follow(procedure, carry_out)
        database = next(iter(targets.values())) / DATABASE
        return Revisions(found.revision, recovery.summarize_etcd(database.read_bytes()).revision)

    def _directory(self, member_id: int) -> Path:
        return members.directory_of(self._layout, members.number_of(member_id))


def describe_snapshot(data: bytes) -> str:
    """Check a snapshot or a database file, and say how far it goes. Raises KvError."""
    return f"it ends at revision {recovery.summarize_etcd(data).revision}"


def restore_flags(
    member_ids: Sequence[int], token: str, bump: int, has_digest: bool
) -> dict[int, list[str]]:
    """Return the flags of `snapshot restore` for each member, except for its directory (pure)."""
    names = {id_: f"raftkv-{members.number_of(id_)}" for id_ in member_ids}
    urls = {id_: etcd_url(members.number_of(id_), ETCD_PEER_PORT) for id_ in member_ids}
    shared = [
        f"--initial-cluster={','.join(f'{names[id_]}={urls[id_]}' for id_ in member_ids)}",
        f"--initial-cluster-token={token}",
        *([f"--bump-revision={bump}", "--mark-compacted"] if bump else []),
        *([] if has_digest else ["--skip-hash-check"]),
    ]
    return {
        id_: [f"--name={names[id_]}", f"--initial-advertise-peer-urls={urls[id_]}", *shared]
        for id_ in member_ids
    }


def _run(command: list[str]) -> bytes:
    """Run etcdutl or etcdctl, and return its output. Raises OSError."""
    try:
        done = subprocess.run(
            command,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            env=clean_environment(),
            timeout=RESTORE_SECONDS,
            check=False,
        )
    except subprocess.TimeoutExpired as error:
        raise OSError(f"{command[0]} has not finished in {RESTORE_SECONDS:g} s") from error
    if done.returncode:
        last = done.stdout.decode(errors="replace").strip().rpartition("\n")[2]
        raise OSError(f"`{' '.join(command[:3])}` has failed: {last}")
    return done.stdout
