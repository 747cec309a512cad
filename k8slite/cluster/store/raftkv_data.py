"""The `StoreData` of raftkv. Synchronous."""

from __future__ import annotations

import random
import time
from collections.abc import Sequence
from functools import partial
from pathlib import Path

import attrs
import trio

from k8slite.cluster.settings.spec import ClusterSpec
from k8slite.cluster.state.layout import Layout
from k8slite.cluster.store import members
from k8slite.cluster.store.interface import Revisions
from raftkv import recovery
from raftkv.base.linux.host import OsDisk
from raftkv.recovery import Comparison, MemberData


@attrs.frozen
class RaftkvData:
    _layout: Layout
    _spec: ClusterSpec

    def inspect(self, member_id: int) -> MemberData:
        data = recovery.inspect(self._disk(member_id))
        if data.state == "ok" and data.member != member_id:
            return MemberData(state="lost", reason=f"it has the log of member {data.member}")
        founders = members.load(self._layout, self._spec).founders
        return data if data.voters else attrs.evolve(data, voters=founders)

    def compare(self, found: Sequence[MemberData]) -> Comparison:
        return recovery.compare(list(found))

    def why_no_recovery(self) -> str:
        return ""

    def force_quorum(self, member_id: int) -> Revisions:
        disk = self._disk(member_id)
        forced = trio.run(recovery.force_new_quorum, disk, random.Random(), time.time())
        return Revisions(forced.old_revision, forced.revision)

    def restore(self, snapshot: Path, directories: dict[int, Path]) -> Revisions:
        data = snapshot.read_bytes()
        last = recovery.describe(data).revision
        restore_member = partial(
            recovery.restore_member,
            cluster=self._spec.name,
            voters=list(directories),
            bump_revision=recovery.bump_by_clock(last, time.time()),
            rng=random.SystemRandom(),
        )
        new = last
        for member_id, directory in directories.items():
            new = trio.run(partial(restore_member, OsDisk(directory), data, member=member_id))
        return Revisions(last, new)

    def _disk(self, member_id: int) -> OsDisk:
        return OsDisk(str(members.directory_of(self._layout, members.number_of(member_id))))
