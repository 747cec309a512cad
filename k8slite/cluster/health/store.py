"""Assesses a raftkv store: which members are healthy, and how many more may fail (pure)."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from itertools import combinations
from typing import Any, Final

import attrs

from k8slite.cluster.health import alarms, split
from k8slite.cluster.health.reasons import Row, listed, name_flag, process_problem, sentences

Faults = Sequence[Mapping[str, Any]]

LAG_ENTRIES: Final = 5000
"""How far a member may trail the leader. Under load, less is an artefact of asking in turn."""
LOSSES: Final = {
    "DataLost": "has lost its data",
    "Corrupt": "has damaged data",
    "SnapshotDamaged": "has a damaged snapshot",
    "WalDamaged": "has a damaged log",
    "WrongCluster": "has the data of another member",
    "MemberRemoved": "was removed from the store",
}
"""The errors with which a member exits at every start until it is replaced."""


@attrs.frozen
class StoreHealth:
    """The verdict on a store.

    `outage` says why it takes no writes, and is "" if it does. `lost` has the members to repair.
    """

    outage: str
    reasons: list[str]
    may_fail: int
    lost: list[str]


def judge_store(cluster: str, members: Mapping[str, Row], faults: Faults) -> StoreHealth:
    """Judge the members by their rows and by the faults that chaos has injected."""
    flag = name_flag(cluster)
    lost = {name: loss for name, row in members.items() if (loss := _loss(row))}
    statuses = {name: row["status"] for name, row in members.items() if name not in lost}
    division = split.division_of(statuses)
    if division.is_split:
        down = sentences((name, process_problem(row)) for name, row in members.items())
        return StoreHealth(split.describe(division.stores, flag), down, 0, list(lost))
    strays = division.strays
    leader = _leader({name: row for name, row in members.items() if name not in strays})
    # While members are added or removed, the voters are not the same as the processes.
    voters = len(leader["members"]) if leader else len(members)
    problems = {n: _problem(members[n], leader) for n in statuses if n not in strays}
    working = [n for n, problem in problems.items() if not problem and _can_write(n, faults)]
    may_fail = _tolerance(working, voters, faults)

    outage = ""
    if may_fail < 0:
        outage = (
            f"no quorum: the store needs {voters // 2 + 1} of its {voters} members to work and to "
            "reach each other"
            if voters > 1
            else "no quorum: the store's only member does not work"
        )
    elif not leader:
        outage = "no quorum: the store's members have not elected a leader"
    else:
        outage = alarms.describe([statuses[name] for name in working], leader, flag)

    reasons = [split.describe_stray(name, flag) for name in strays] + sentences(problems.items())

    def advice_for(name: str) -> str:
        if len(lost) == len(members):
            return "only a backup can help: `k8slite restore FILE`"
        if voters - len(lost) <= voters // 2:
            return f"a majority is lost, so see `k8slite repair{flag} --force-new-quorum`"
        is_held_down = members[name]["state"] in ("killed", "paused")
        return f"replace it with `k8slite {f'replace {name}' if is_held_down else 'repair'}{flag}`"

    reasons[:0] = [f"{name} {loss}; {advice_for(name)}" for name, loss in lost.items()]
    if leader and len(working) == len(members) < voters:
        reasons.append(f"the store has {voters} voters, but only {listed(working)} exist")
    return StoreHealth(outage, reasons, 0 if outage else may_fail, list(lost))


def quorum_is_possible(members: Mapping[str, Row], faults: Faults) -> bool:
    """Whether enough members are running and connected for an election to succeed."""
    running = [name for name, row in members.items() if row["state"] == "running"]
    return _has_quorum(running, len(members), faults)


def _leader(members: Mapping[str, Row]) -> dict[str, Any]:
    """The status of the leader with the highest term; {} if none leads."""
    statuses = [row["status"] for row in members.values() if not _loss(row)]
    leading = [status for status in statuses if status.get("role") == "leader"]
    return max(leading, key=lambda status: status["term"], default={})


def needs_repair(last_words: str) -> bool:
    """Whether the error with which a member has exited can only be mended by replacing it."""
    return last_words.partition(":")[0] in LOSSES


def was_removed(last_words: str) -> bool:
    """Whether a member has exited because it is no longer part of the store."""
    return last_words.partition(":")[0] == "MemberRemoved"


def _loss(row: Row) -> str:
    """Describe a member's data loss, or return "" if its data is intact."""
    if row.get("has_data") is False:
        return "has lost its directory"
    if row["status"].get("data_lost"):
        return "has lost its data"
    if row["state"] in ("running", "paused"):  # its last words are from before a repair
        return ""
    return LOSSES.get(row["last_words"].partition(":")[0], "")


def _problem(row: Row, leader: Mapping[str, Any]) -> str:
    """Why a member does not keep up with the leader; "" if it does, or if there is no leader."""
    status = row["status"]
    if (problem := process_problem(row)) or not leader:
        return problem
    if status["id"] not in leader["members"]:
        return "not a voting member"
    if status["leader"] != leader["id"]:
        return "not in contact with the store's leader"
    if leader["raft_commit"] - status["raft_applied"] > LAG_ENTRIES:
        return "far behind the store's leader"
    return ""


def _can_write(member: str, faults: Faults) -> bool:
    """Whether no fault fills or hangs a member's disk, which its status would not show yet."""
    return not disk_faults(member, faults)


def disk_faults(member: str, faults: Faults) -> Faults:
    """List the faults that fill or hang a member's disk."""
    own = (fault for fault in faults if fault["host"] == member)
    return [fault for fault in own if fault["disk_full"] or fault.get("kind") == "hang-disk"]


def _tolerance(working: Sequence[str], voters: int, faults: Faults) -> int:
    """Count how many arbitrary members may fail, or return -1 if there is no quorum now."""
    for count in range(len(working) + 1):
        for rest in combinations(working, len(working) - count):
            if not _has_quorum(rest, voters, faults):
                return count - 1
    raise AssertionError("an empty set is no quorum")


def _has_quorum(members: Collection[str], voters: int, faults: Faults) -> bool:
    """Whether one of the members reaches a majority. Followers need not reach each other."""
    return any(_reach(each, members, faults) > voters // 2 for each in members)


def _reach(member: str, members: Collection[str], faults: Faults) -> int:
    return sum(not is_cut(member, other, faults) for other in members)


def is_isolated(component: str, peers: Collection[str], faults: Faults) -> bool:
    """Whether a fault that is aimed at a component cuts it off from all these peers."""
    cuts = (fault for fault in faults if fault["host"] == component and fault["loss"] >= 1)
    return any(not cut["others"] or (peers and set(peers) <= set(cut["others"])) for cut in cuts)


def is_cut(a: str, b: str, faults: Faults) -> bool:
    """Whether a fault drops all packets between two hosts, in at least one direction."""
    return a != b and any(
        fault["loss"] >= 1
        and fault["host"] == host
        and (not fault["others"] or other in fault["others"])
        for fault in faults
        for host, other in ((a, b), (b, a))
    )
