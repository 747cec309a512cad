"""Examines the directories of the store's members, and forces a new quorum. Synchronous."""

from __future__ import annotations

from collections.abc import Collection
from typing import Any

import attrs

from k8slite.cluster.settings.spec import ClusterSpec
from k8slite.cluster.state.layout import Layout
from k8slite.cluster.store import directories, members
from k8slite.cluster.store.advice import (
    FORCE_ADVICE,
    FORCE_INTERRUPTED,
    NO_REACHABLE_SURVIVOR,
    NO_SURVIVOR,
    cause_of,
)
from k8slite.cluster.store.interface import StoreData
from k8slite.cluster.store.raftkv_data import RaftkvData
from raftkv.recovery import MemberData


@attrs.frozen
class Survey:
    """The result of inspecting the store members' data directories.

    `damage`: by member id, why it must be replaced. `best`: the number of the most advanced member,
    0 if none has data. `loss`: what may be lost if the store continues from that one.
    """

    damage: dict[int, str]
    best: int
    has_quorum: bool
    forcing: bool
    loss: str
    term: int = 0
    """The term of the last entry of the most advanced member; 0 if that is committed."""

    @property
    def outage(self) -> str:
        """Why the store cannot start, and what to do; "" if it can."""
        if self.forcing:
            return FORCE_INTERRUPTED
        if self.has_quorum or not self.damage:
            return ""
        lines = [f"raftkv-{members.number_of(id_)}: {why}" for id_, why in self.damage.items()]
        advice = FORCE_ADVICE if self.best else NO_SURVIVOR
        head = "the store has no majority, as these members have lost or damaged their data:"
        return "\n  ".join([head, *lines]) + f"\n{advice}"


def survey(
    layout: Layout, spec: ClusterSpec, down: Collection[int] = (), store: StoreData | None = None
) -> Survey:
    """Read the logs of the members, which may be running. Raises OSError, ValueError, KvError.

    The disks of the members with the numbers in `down` are out of reach, and are not read.
    `store` is raftkv by default.
    """
    record = members.load(layout, spec)
    ids = [record.id_of(number) for number in spec.member_numbers if number not in down]
    store = store or RaftkvData(layout, spec)
    found = {id_: _inspect(store, layout, id_) for id_ in ids}
    # A member that has yet to join has nothing to lose, and nothing to continue from.
    new = [
        id_
        for id_, data in found.items()
        if (data.index == 0 if data.state == "ok" else id_ not in record.started)
    ]
    found = {id_: data for id_, data in found.items() if id_ not in new}
    compared = store.compare(list(found.values()))
    judged = zip(found, compared.members, strict=True)
    return Survey(
        damage={id_: cause_of(data.reason) for id_, data in judged if data.state != "ok"},
        best=members.number_of(compared.best.member) if compared.best else 0,
        has_quorum=compared.has_quorum,
        forcing=record.forcing,
        loss=compared.loss,
        term=compared.best.term if compared.best else 0,
    )


def _inspect(store: StoreData, layout: Layout, id_: int) -> MemberData:
    directory = members.directory_of(layout, members.number_of(id_))
    if not directory.is_dir():
        return MemberData(state="lost", reason=f"its directory {directory} is missing")
    data = store.inspect(id_)
    # A running member may have changed its files while we read them.
    return data if data.state == "ok" else store.inspect(id_)


def force_quorum(
    layout: Layout, spec: ClusterSpec, down: Collection[int] = (), store: StoreData | None = None
) -> dict[str, Any]:
    """Make the most advanced member the only voter, and let all others join it without data.

    No member may run. If this is interrupted, none can start until it is repeated. Returns a report
    for the user. Raises OSError, ValueError, KvError.

    The data of the members in `down` is not read. They get new IDs like the others, or they could
    revive the old store beside the new one when they come back.
    """
    store = store or RaftkvData(layout, spec)
    found = survey(layout, spec, down, store)
    if not found.best:
        raise ValueError(NO_REACHABLE_SURVIVOR if down else NO_SURVIVOR)
    if reason := store.why_no_recovery():
        raise ValueError(reason)
    record = members.load(layout, spec)
    members.save(layout, attrs.evolve(record, forcing=True))
    revisions = store.force_quorum(record.id_of(found.best))
    others = [number for number in spec.member_numbers if number != found.best]
    directories.empty(layout, spec, attrs.evolve(record, forcing=False), others)
    return {
        "survivor": f"raftkv-{found.best}",
        "replaced": [f"raftkv-{number}" for number in others if number not in down],
        "down": [f"raftkv-{number}" for number in others if number in down],
        "last_term": found.term,
        "last_revision": revisions.last,
        "new_revision": revisions.new,
        "loss": found.loss,
    }
