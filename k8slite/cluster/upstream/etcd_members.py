"""Changes the members of etcd, as kubeadm does: a new one is a learner until it has caught up.

etcd chooses its own member IDs. The rest of k8slite uses the IDs in `members.json`, which
`member_id_of` derives from a member's peer URL.
"""

from __future__ import annotations

import logging
import time
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any, Final, assert_never

import attrs

from k8slite.cluster.control_socket import control
from k8slite.cluster.control_socket.messages import Request
from k8slite.cluster.control_socket.requests import MoveEtcdLeader, RemoveEtcdMember
from k8slite.cluster.runbooks import procedures, steps
from k8slite.cluster.settings.spec import ClusterSpec
from k8slite.cluster.state.layout import Layout
from k8slite.cluster.store import members
from k8slite.cluster.store.runbook import Runbook
from k8slite.cluster.upstream import programs
from k8slite.cluster.upstream.addresses import ETCD_PEER_PORT, etcd_url
from k8slite.cluster.upstream.etcd_api import EtcdMember, EtcdRefused, leader_among
from k8slite.cluster.upstream.etcd_data import describe_snapshot
from k8slite.network import namespaces
from k8slite.network.control_planes import component_namespace
from raftkv.base.linux.netns import enter
from raftkv.errors import KvError

log = logging.getLogger(__name__)

JOIN_SECONDS: Final = 15.0
"""etcd accepts a new member only when all voters have been connected for five seconds."""
RETRY_SECONDS: Final = 0.3
FOREIGN_IDS: Final = 2**40

Listed = Mapping[str, Any]
"""An entry in etcd's list of members."""


class JoinRefused(OSError):
    """etcd does not accept a new member."""


def member_id_of(listed: Listed, record: members.Members) -> int:
    """Return a member's ID in `members.json`. One that a user added gets an ID with no number."""
    for number, member_id in enumerate(record.ids, 1):
        if etcd_url(number, ETCD_PEER_PORT) in listed.get("peerURLs", ()):
            return member_id
    return (_etcd_id(listed) % FOREIGN_IDS + 1) * members.ID_STEP


def _etcd_id(listed: Listed) -> int:
    return int(listed.get("ID") or listed["id"])  # the peer port spells it in lower case


@attrs.frozen
class EtcdAdmin:
    """The `StoreAdmin` of etcd. It asks the supervisor, whose jobs can enter etcd's network."""

    _layout: Layout

    async def move_leader(self, member_id: int) -> None:
        await self._ask(MoveEtcdLeader(member_id))

    async def member_remove(self, member_id: int) -> None:
        await self._ask(RemoveEtcdMember(member_id))

    async def _ask(self, request: Request[None]) -> None:
        try:
            await control.request(self._layout.socket, request)
        except (control.Refused, control.NotRunning) as error:
            raise KvError(str(error).removeprefix(f"{request.op}: ")) from error


@attrs.frozen
class EtcdMembers:
    """The members of a cluster's etcd. Methods move their thread to another network for good."""

    _layout: Layout
    _spec: ClusterSpec

    def move_leader(self, member_id: int) -> None:
        leader = self._go_to_leader()
        if self._find(leader, member_id) is None:
            raise EtcdRefused(f"etcd has no member raftkv-{members.number_of(member_id)}")
        reachable = tuple(member.number for member in self._current() if member.answers())
        self._follow([steps.MoveLeader(leader.number, members.number_of(member_id), reachable)])

    def remove(self, member_id: int) -> None:
        """Remove a member, unless an earlier attempt has done so."""
        leader = self._go_to_leader()
        if listed := self._find(leader, member_id):
            self._remove(leader, listed)

    def save_snapshot(self, path: Path) -> None:
        leader = self._go_to_leader()
        tool = programs.snapshot_tools(programs.etcd_version(self._spec.upstream_dir))[0]

        def carry_out(step: steps.CheckHealth | steps.SaveSnapshot | steps.CheckSnapshot) -> str:
            if isinstance(step, steps.CheckSnapshot):
                return describe_snapshot(path.read_bytes())
            if isinstance(step, steps.SaveSnapshot):
                with path.open("wb") as file:
                    leader.save_snapshot(file)
                return ""
            return self._carry_out(step) or ""

        procedure = procedures.snapshot(leader.number, tool, has_alarm=leader.has_alarm())
        Runbook(self._layout).follow(procedure, carry_out)

    def add(self, member_id: int) -> dict[str, str]:
        """Add a learner from its own network. Returns all peer URLs by name. Raises JoinRefused."""
        deadline = time.monotonic() + JOIN_SECONDS
        while True:
            try:
                return self._add(member_id)
            except EtcdRefused as error:
                if time.monotonic() > deadline:
                    raise JoinRefused(_explained(error)) from error
            time.sleep(RETRY_SECONDS)

    def _add(self, member_id: int) -> dict[str, str]:
        leader = leader_among(self._current())
        # The leader may believe that a member at this address has entries, and this one has none.
        if predecessor := self._find(leader, member_id):
            self._remove(leader, predecessor)
        self._follow([steps.AddLearner(leader.number, members.number_of(member_id))])
        return {self._name_of(listed): listed["peerURLs"][0] for listed in leader.members()}

    def promote(self, member_id: int) -> None:
        """Make a member a voter if it is a learner, retrying from its network until it can be."""
        self._enter(members.number_of(member_id))
        reported = ""
        while True:
            try:
                leader = leader_among(self._current())
                listed = self._find(leader, member_id)
                if listed and listed.get("isLearner"):
                    self._follow([steps.Promote(leader.number, members.number_of(member_id))])
                return
            except EtcdRefused as error:
                if str(error) != reported:
                    reported = str(error)
                    log.info("cannot confirm that this member is a voter: %s", reported)
            time.sleep(RETRY_SECONDS)

    def _current(self) -> list[EtcdMember]:
        spec, _ = self._layout.read()  # other control planes may have come since this one started
        return [EtcdMember(self._layout.pki, number) for number in spec.member_numbers]

    def _go_to_leader(self) -> EtcdMember:
        """Ask each member from its own network, which no partition separates from it."""

        def visited() -> Iterator[EtcdMember]:
            for number in self._spec.member_numbers:
                self._enter(number)
                yield EtcdMember(self._layout.pki, number)

        leader = leader_among(visited())
        self._enter(leader.number)
        return leader

    def _enter(self, number: int) -> None:
        name = component_namespace(self._layout.network(self._spec.name), f"raftkv-{number}")
        enter(namespaces.path_of(name))

    def _find(self, leader: EtcdMember, member_id: int) -> Listed | None:
        record = members.load(self._layout, self._spec)
        return next((m for m in leader.members() if member_id_of(m, record) == member_id), None)

    def _name_of(self, listed: Listed) -> str:
        number = members.number_of(member_id_of(listed, members.load(self._layout, self._spec)))
        return f"raftkv-{number}" if number else f"{_etcd_id(listed):x}"

    def _remove(self, leader: EtcdMember, listed: Listed) -> None:
        leaving = self._name_of(listed), listed["peerURLs"][0]
        self._follow(procedures.removal(leader.number, *leaving, has_alarm=leader.has_alarm()))

    def _follow(self, procedure: list[steps.MemberStep]) -> None:
        Runbook(self._layout).follow(procedure, self._carry_out)

    def _carry_out(self, step: steps.MemberStep) -> str | None:
        via = EtcdMember(self._layout.pki, step.via)
        match step:
            case steps.CheckHealth():
                via.check_quorum()
                return f"the members are {', '.join(sorted(map(self._name_of, via.members())))}"
            case steps.MoveLeader():
                heir = _find_id(via, etcd_url(step.to, ETCD_PEER_PORT))
                via.call("maintenance/transfer-leadership", targetID=heir)
            case steps.RemoveMember():
                via.call("cluster/member/remove", ID=_find_id(via, step.peer_url))
            case steps.AddLearner():
                url = etcd_url(step.number, ETCD_PEER_PORT)
                via.call("cluster/member/add", peerURLs=[url], isLearner=True)
            case steps.Promote():
                learner = _find_id(via, etcd_url(step.number, ETCD_PEER_PORT))
                via.call("cluster/member/promote", ID=learner)
            case _:
                assert_never(step)
        return None


def _find_id(via: EtcdMember, peer_url: str) -> str:
    for listed in via.members():
        if peer_url in listed.get("peerURLs", ()):
            return str(listed["ID"])
    raise EtcdRefused(f"etcd has no member at {peer_url}")


def _explained(error: EtcdRefused) -> str:
    if "unhealthy cluster" not in str(error):
        return str(error)
    return (
        f"{error}. etcd may add no member while a voter is down: bring it back, or run "
        "`k8slite remove` on its control plane"
    )
