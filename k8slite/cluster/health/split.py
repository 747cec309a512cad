"""Finds out whether the members of a store really form one store (pure).

A restore or a forced quorum creates a new store. Members that have missed it, or that were each
restored alone, then serve different data under the same name.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

import attrs

from k8slite.cluster.health.reasons import listed

Status = Mapping[str, Any]


@attrs.frozen
class Store:
    """The statuses of the members that agree on being one store, by name."""

    statuses: dict[str, Status]

    @property
    def newest(self) -> str:
        """The name of the member with the highest revision."""
        return max(self.statuses, key=lambda name: self.statuses[name].get("revision", 0))

    @property
    def revision(self) -> int:
        return int(self.statuses[self.newest].get("revision", 0))

    @property
    def can_write(self) -> bool:
        """Whether enough of its voters answer for it to have a leader, now or soon."""
        voters = self.statuses[self.newest]["members"]
        return 2 * sum(status["id"] in voters for status in self.statuses.values()) > len(voters)


@attrs.frozen
class Division:
    """How the members are divided among stores."""

    stores: Sequence[Store]
    is_complete: bool
    """Whether all members have answered. Otherwise a store without a quorum may still get one."""

    @property
    def is_split(self) -> bool:
        """Whether there are several stores, and the user has to choose the one to keep."""
        working = sum(store.can_write for store in self.stores)
        return working > 1 or (not working and len(self.stores) > 1 and self.is_complete)

    @property
    def strays(self) -> list[str]:
        """The names of the members outside the only store that works."""
        if sum(store.can_write for store in self.stores) != 1:
            return []
        return [name for store in self.stores if not store.can_write for name in store.statuses]


def division_of(statuses: Mapping[str, Status]) -> Division:
    """Group members by store. Those that do not answer, or are still joining, are left out."""
    stores: list[Store] = []
    for name, status in statuses.items():
        if status.get("id") not in status.get("members", ()) or not status.get("raft_commit"):
            continue
        for store in stores:
            if not any(_are_apart(status, other) for other in store.statuses.values()):
                store.statuses[name] = status
                break
        else:
            stores.append(Store({name: status}))
    return Division(stores, all(statuses.values()))


def _are_apart(one: Status, other: Status) -> bool:
    if any(one.get(identity) != other.get(identity) for identity in ("cluster_id", "lineage")):
        return True
    # etcd's --force-new-cluster keeps the cluster ID, but drops the other voters. A deposed leader
    # can also disagree about the voters, but it steps down as soon as it misses its majority.
    do_both_lead = one.get("role") == other.get("role") == "leader"
    return do_both_lead and not (one["id"] in other["members"] and other["id"] in one["members"])


def describe(stores: Sequence[Store], flag: str) -> str:
    parts = "; ".join(f"{listed(list(s.statuses))} at revision {s.revision}" for s in stores)
    kept = max(stores, key=lambda store: (len(store.statuses), store.revision))
    return (
        f"the store is split into {len(stores)} separate stores, so reads can miss acknowledged "
        f"writes ({parts}). Choose one to keep, which loses the writes of the others: "
        f"`k8slite repair --force-new-quorum --survivor {kept.newest}{flag}`"
    )


def describe_stray(name: str, flag: str) -> str:
    plane = name.replace("raftkv", "control-plane")
    return (
        f"{name} is split off: it belongs to a different store than the majority, as after a "
        f"restore that it has missed; replace it with `k8slite replace {plane}{flag}`"
    )
