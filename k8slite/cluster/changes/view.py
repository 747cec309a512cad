"""The observed state of a cluster, from which plans choose the next step. Pure."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, Final

import attrs

from k8slite.cluster.changes.steps import Pod
from k8slite.cluster.control_socket.requests import Observation
from k8slite.cluster.health import alarms, split
from k8slite.cluster.health.crashes import failed_upgrade
from k8slite.cluster.health.reasons import name_flag, shortened
from k8slite.cluster.health.store import Faults, disk_faults, is_cut, needs_repair
from k8slite.cluster.settings.node_numbers import numbers_of
from k8slite.cluster.settings.spec import CONTROL_ROLES
from k8slite.cluster.store.advice import cause_of

JOIN_REFUSED: Final = "JoinRefused: "
LAG_ENTRIES_MAX: Final = 500
"""How far a member may trail the leader and count as caught up, as they are not asked at once."""


@attrs.frozen(kw_only=True)
class Process:
    """A component, with `state` and `status` as reported by `k8slite status -o json`."""

    role: str
    number: int
    state: str = "running"
    status: Mapping[str, Any] = attrs.field(factory=dict)
    held: bool = False
    """Whether a fault without a time limit pauses it, kills it or disables its disk."""
    last_words: str = ""
    id: int = 0
    """The id of a member of the store."""
    damage: str = ""
    """Why a member of the store must be replaced."""
    isolated: bool = False
    """Whether a fault cuts it off from the store's majority, or from all other control planes."""
    is_new: bool = False
    """Whether a member of the store has never started, and so cannot be a voter."""
    cut_from: frozenset[str] = frozenset()
    """The names of the members that a fault cuts it off from."""
    is_outdated: bool = False
    """Whether it must restart to apply new settings."""
    is_withheld: bool = False
    """Whether the load balancer has marked an API server as down."""
    disk_fault: str = ""
    """What a fault has done to a member's disk: "is full", "hangs" or nothing."""
    crash_loop: str = ""
    """Its last error, if it keeps crashing."""
    failed_upgrade: str = ""
    """If it crashes since its upgrade, a sentence that says so, and how to roll back."""

    @property
    def name(self) -> str:
        return f"{self.role}-{self.number}"

    @property
    def runs(self) -> bool:
        return self.state == "running"

    @property
    def is_down(self) -> bool:
        """Whether a fault keeps it out of reach, for a while or for good."""
        return self.state in ("paused", "killed") or self.isolated or bool(self.disk_fault)

    @property
    def leads(self) -> bool:
        return bool(self.status.get("leading") or self.status.get("role") == "leader")

    @property
    def lost(self) -> bool:
        """Whether a member is out of action for its damage. Some run on until they read it."""
        return bool(self.damage) and (not self.runs or bool(self.status.get("data_lost")))

    @property
    def was_removed(self) -> bool:
        return self.damage.startswith("MemberRemoved")


@attrs.frozen(kw_only=True)
class Node:
    """The observed state of a Node.

    `ready` is "True", "False" or "Unknown". `draining` means that `scale` has cordoned it.
    """

    name: str
    ready: str = "True"
    tainted: bool = False
    """Whether it has a taint that Kubernetes removes when a new node can run pods."""
    draining: bool = False
    waits_for_network: bool = False
    """Whether it is NotReady only because no add-on has installed a pod network."""


@attrs.frozen(kw_only=True)
class View:
    """The observed state of a cluster.

    `nodes` and `pods` are only observed for `scale --nodes`, and pods only on draining nodes.
    """

    control_planes: int
    node_count: int
    processes: tuple[Process, ...]
    forcing: bool = False
    """Whether forcing a new quorum was interrupted."""
    leaderless_seconds: float = 0.0
    """For how long the command has seen no leader of the store."""
    nodes: Mapping[str, Node] = attrs.field(factory=dict)
    pods: tuple[Pod, ...] = ()
    own_names: tuple[str, ...] = ()
    """The names that the description gives to node 1, 2, ...; "" for none."""
    vacant: tuple[int, ...] = ()
    """The numbers that no node has."""
    name: str = "local"
    needs_snapshot: bool = False
    """Whether a snapshot of etcd must be saved before the control plane is changed."""

    def node_numbers(self, count: int | None = None) -> list[int]:
        """List the current node numbers, or the numbers after scaling to `count` nodes."""
        return numbers_of(self.node_count if count is None else count, self.vacant)

    @property
    def plane_numbers(self) -> list[int]:
        numbers = {process.number for process in self.of_role(*CONTROL_ROLES)}
        return sorted(numbers or range(1, self.control_planes + 1))

    def node_name(self, number: int) -> str:
        return "".join(self.own_names[number - 1 : number]) or f"node-{number}"

    def of_role(self, *roles: str) -> list[Process]:
        return [process for process in self.processes if process.role in roles]

    @property
    def members(self) -> list[Process]:
        return self.of_role("raftkv")

    @property
    def leader(self) -> Process | None:
        """The member that leads the store in the highest term, or None."""
        strays = self.strays
        leaders = [member for member in self.members if member.leads and member not in strays]
        return max(leaders, key=lambda member: member.status["term"], default=None)

    @property
    def voters(self) -> list[int]:
        """The ids of the voters, according to the leader."""
        leader = self.leader
        return list(leader.status["members"]) if leader else []

    @property
    def likely_voters(self) -> list[Process]:
        """The voting members. Without a leader, they are those in the most advanced log."""
        statuses = [member.status for member in self.members if member.status.get("raft_commit")]
        newest = max(statuses, key=lambda status: status["raft_commit"], default={})
        ids = self.voters or newest.get("members", ())
        voters = [member for member in self.members if member.id in ids]
        return voters or [member for member in self.members if not member.is_new]

    @property
    def member_ids(self) -> list[int]:
        """The ids of voters and learners, according to the leader."""
        leader = self.leader
        return [*leader.status["members"], *leader.status["learners"]] if leader else []

    @property
    def _division(self) -> split.Division:
        return split.division_of({m.name: m.status for m in self.members if not m.lost})

    @property
    def split(self) -> str:
        """If the members form separate stores, a sentence with advice. Otherwise ""."""
        division = self._division
        return split.describe(division.stores, name_flag(self.name)) if division.is_split else ""

    @property
    def strays(self) -> list[Process]:
        """The members that were left behind in a former store."""
        names = self._division.strays
        return [member for member in self.members if member.name in names]

    @property
    def has_alarm(self) -> bool:
        return any(alarms.is_armed(member.status) for member in self.members)

    @property
    def alarm(self) -> str:
        """If an alarm or the quota blocks writes, a sentence with advice. Otherwise ""."""
        leader = self.leader
        if leader is None or not self.has_alarm:
            return ""
        statuses = [m.status for m in self.members if m.id in self.voters and m.status]
        return alarms.describe(statuses, leader.status, name_flag(self.name))

    def why_stuck(self, process: Process) -> str:
        """Explain, with advice, why waiting for a component would not help. Otherwise return ""."""
        if process.failed_upgrade:
            return process.failed_upgrade
        if process in self.strays:
            return split.describe_stray(process.name, name_flag(self.name))
        return self.split if process.role == "raftkv" else ""

    def why_not_ready(self, process: Process) -> str:
        """Explain in a clause why a component is not ready, or return "" if it is."""
        name, status, leader = process.name, process.status, self.leader
        if process.was_removed:
            return f"{name} was removed from the store"
        if process.lost:
            return f"{name} has lost or damaged its data"
        if process.disk_fault:
            return f"the disk of {name} {process.disk_fault}"
        if not (process.runs or process.is_down) and process.last_words.startswith(JOIN_REFUSED):
            return f"{name} cannot join the store: {process.last_words.removeprefix(JOIN_REFUSED)}"
        if process.failed_upgrade or (process.crash_loop and not (process.runs or process.is_down)):
            return f"{name} keeps crashing ({shortened(process.crash_loop)})"
        if process.state == "crashed" and process.last_words:
            return f"{name} has crashed ({process.last_words})"
        if process.state in ("waiting", "starting", "crashed"):
            return f"{name} is starting"
        if not process.runs:
            return f"{name} is {process.state}"
        if process.role != "raftkv":
            return ""
        if process.isolated:
            return f"{name} is isolated"
        if leader is None:
            return "the store has no leader"
        if process in self.strays:
            return f"{name} belongs to a former store"
        if process.id not in self.voters:
            return f"{name} is joining the store"
        if (status.get("leader"), status.get("term")) != (leader.id, leader.status["term"]):
            return f"{name} does not follow the leader"
        if status["raft_applied"] < leader.status["raft_commit"] - LAG_ENTRIES_MAX:
            return f"{name} is catching up"
        return ""


def view_of(answer: Observation, damage: Mapping[int, str]) -> View:
    """Build a view from the supervisor's answer. `damage` lists disk damage by member ID."""
    processes = []
    cluster = answer.spec.get("name", "local")
    for name, row in answer.components.items():
        number = int(name.rpartition("-")[2])
        state = row["state"]
        id_ = answer.member_ids[number - 1] if row["role"] == "raftkv" else 0
        exited = id_ and state not in ("running", "paused") and needs_repair(row["last_words"])
        reported = row["last_words"] if exited else row["status"].get("data_lost")
        processes.append(
            Process(
                role=row["role"],
                number=number,
                state=state,
                status=row["status"],
                held=state == "paused" or (state == "killed" and row["starts_in_seconds"] is None),
                last_words=row["last_words"],
                id=id_,
                isolated=name in answer.isolated,
                is_outdated=name in answer.outdated,
                is_withheld=name in answer.withheld,
                is_new=id_ in answer.new_ids,
                damage=cause_of(reported or damage.get(id_, "")),
                crash_loop=row.get("crash_loop", ""),
                failed_upgrade=failed_upgrade(name, row, name_flag(cluster)),
            )
        )
    return View(
        control_planes=answer.spec["control_planes"],
        node_count=answer.spec["nodes"],
        processes=_under_faults(processes, answer.faults),
        forcing=answer.forcing,
        name=cluster,
        own_names=tuple(each.get("name", "") for each in answer.spec.get("node_settings", ())),
        vacant=tuple(answer.spec.get("vacant", ())),
    )


def _under_faults(processes: Sequence[Process], faults: Faults) -> tuple[Process, ...]:
    """Add the effects of network and disk faults, which the state of a process does not show."""
    members = [process for process in processes if process.role == "raftkv"]
    electable = {member.name for member in members if _is_electable(member, members, faults)}

    def under_faults(process: Process) -> Process:
        if process.role not in CONTROL_ROLES:
            return process
        cut_from = frozenset(m.name for m in members if is_cut(process.name, m.name, faults))
        on_disk = disk_faults(process.name, faults)
        effects = ["is full" if fault["disk_full"] else "hangs" for fault in on_disk]
        return attrs.evolve(
            process,
            cut_from=cut_from,
            isolated=electable <= cut_from if electable else process.isolated,
            disk_fault=next(iter(effects), ""),
            held=process.held or any(fault["seconds"] is None for fault in on_disk),
        )

    return tuple(map(under_faults, processes))


def _is_electable(member: Process, members: Sequence[Process], faults: Faults) -> bool:
    """Whether a member is a voter that reaches a running majority of the voters that it knows."""
    voters = member.status.get("members", ())
    running = [other for other in members if other.id in voters and other.runs]
    reached = [other for other in running if not is_cut(member.name, other.name, faults)]
    return member.id in voters and 2 * len(reached) > len(voters)
