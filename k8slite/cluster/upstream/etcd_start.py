"""Decides how a member of etcd starts: with its data, as a founder, as a learner, or not at all."""

from __future__ import annotations

import os
import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from typing import Final

from k8slite.cluster.runbooks.steps import StartEtcd
from k8slite.cluster.settings.spec import ClusterSpec, Component
from k8slite.cluster.state.layout import Layout
from k8slite.cluster.store import members
from k8slite.cluster.store.advice import FORCE_INTERRUPTED
from k8slite.cluster.store.runbook import Runbook
from k8slite.cluster.upstream import commands, output, programs
from k8slite.cluster.upstream.addresses import ETCD_PEER_PORT, etcd_url
from k8slite.cluster.upstream.etcd_data import UNUSABLE, has_log, why_unusable
from k8slite.cluster.upstream.etcd_members import EtcdMembers
from raftkv.errors import Corrupt, DataLost, MemberRemoved

LOOK_AGAIN_SECONDS: Final = 0.2


def prepare_member(
    layout: Layout, spec: ClusterSpec, number: int, command: Sequence[str]
) -> list[str]:
    """Complete a member's command, in its network. Raises OSError, or KvError if it needs repair.

    Without this check, etcd would start an empty member under an ID that has already voted.
    """
    record = members.load(layout, spec)
    if record.forcing:
        raise ValueError(FORCE_INTERRUPTED)
    member_id = record.id_of(number)
    directory = members.directory_of(layout, number)
    if reason := why_unusable(directory):
        kind, _, words = reason.partition(": ")
        raise MemberRemoved(words) if kind == MemberRemoved.code else Corrupt(words)
    if has_log(directory):
        return list(command)
    if member_id in record.started:
        raise DataLost(f"{directory} has no WAL")
    if member_id in record.founders:
        numbers = map(members.number_of, record.founders)
        peers = {f"raftkv-{n}": etcd_url(n, ETCD_PEER_PORT) for n in numbers}
        return with_initial_cluster(command, peers, "new")
    peers = EtcdMembers(layout, spec).add(member_id)
    start = _start(spec, number, with_initial_cluster(command[1:], peers, "existing"))
    # The step is printed before it is made, because etcd then takes over this process.
    Runbook(layout).follow([start], lambda step: None)
    return [command[0], *start.flags]


def starts_with_data(
    layout: Layout, spec: ClusterSpec, components: Iterable[Component]
) -> dict[int, StartEtcd]:
    """Return the start of each member that need not join, by number. Raises OSError, ValueError."""
    record = members.load(layout, spec)
    starts = {}
    for member in (component for component in components if component.role == "raftkv"):
        if record.id_of(member.number) in (*record.started, *record.founders):
            versioned = commands.versioned_etcd_flags(programs.etcd_version(spec.upstream_dir))
            flags = [*commands.etcd_flags(member, spec, layout), *versioned]
            starts[member.number] = _start(spec, member.number, flags)
    return starts


def _start(spec: ClusterSpec, number: int, flags: Sequence[str]) -> StartEtcd:
    version = ".".join(map(str, programs.etcd_version(spec.upstream_dir)))
    return StartEtcd(number, version, tuple(flags))


def with_initial_cluster(command: Sequence[str], peers: Mapping[str, str], state: str) -> list[str]:
    """Return the command with these members, which are peer URLs by name (pure)."""
    kept = [word for word in command if not word.startswith("--initial-cluster=")]
    listed = ",".join(f"{name}={url}" for name, url in sorted(peers.items()))
    return [*kept, f"--initial-cluster={listed}", f"--initial-cluster-state={state}"]


def damage_recorder(layout: Layout, number: int) -> Callable[[str], None]:
    """Return a reader of etcd's output, which records an error that only a new member can mend."""
    directory = members.directory_of(layout, number)
    directory.mkdir(mode=0o700, exist_ok=True)
    # The directory may have been set aside for a new member by the time that the line is read.
    held = os.open(directory, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)

    def hear(line: str) -> None:
        if reason := output.lasting_error_in(line):
            flags = os.O_WRONLY | os.O_CREAT | os.O_EXCL
            with suppress(OSError), open(os.open(UNUSABLE, flags, 0o600, dir_fd=held), "w") as file:
                file.write(reason)

    return hear


def wait_for_member(layout: Layout, spec: ClusterSpec, number: int) -> None:
    """Wait until a joining member has started. The rest of its control plane needs it."""
    while True:
        record = members.load(layout, spec)
        if record.id_of(number) in (*record.founders, *record.started):
            return
        time.sleep(LOOK_AGAIN_SECONDS)
