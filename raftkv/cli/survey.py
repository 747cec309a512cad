"""Collects every member's status, and diagnoses problems with the store."""

from __future__ import annotations

import contextlib
import sys
from collections.abc import Iterator
from itertools import combinations
from typing import Any, Final, Literal, NamedTuple

import attrs
import trio

from raftkv.base.host import Address, parse_address
from raftkv.base.nursery import only_error
from raftkv.cli.joining import Row
from raftkv.client import KvClient
from raftkv.client.selection import UNREACHABLE
from raftkv.errors import AuthError, LeaderChanged, NotApplied
from raftkv.wire.protocol import VERSION

Status = dict[str, Any]
EXIT_CODES: Final = {"stores": 1, "quorum": 3, "member": 3, "alarm": 1}
"""By the kind of problem, with the gravest first."""
QUORUM_SECONDS_MAX: Final = 5.0


class Problem(NamedTuple):
    kind: Literal["stores", "quorum", "member", "alarm"]
    text: str


@attrs.define
class Survey:
    """The status of all members of a store.

    `answers` maps each client address to a status or an error message. `members` is keyed by ID.
    """

    answers: dict[Address, Status | str] = attrs.field(factory=dict)
    members: dict[int, Row] = attrs.field(factory=dict)
    has_quorum: bool = False
    is_reachable: bool = False

    @property
    def statuses(self) -> dict[Address, Status]:
        return {at: each for at, each in self.answers.items() if not isinstance(each, str)}

    def unlocated(self) -> list[Row]:
        """The members that have not answered, and have no failed address to show for that."""
        answered = {status["id"] for status in self.statuses.values()}
        failed = {str(at) for at, answer in self.answers.items() if isinstance(answer, str)}
        absent = [row for id_, row in sorted(self.members.items()) if id_ not in answered]
        return [row for row in absent if row.client_address not in failed]

    def problems(self) -> Iterator[Problem]:
        for (here, one), (there, other) in combinations(self.statuses.items(), 2):
            if _are_strangers(one, other):
                yield Problem("stores", f"{here} and {there} belong to different stores")
        if not self.has_quorum:
            yield Problem("quorum", "no quorum: no leader could confirm a read with a majority")
        names = {row.client_address: row.name for row in self.members.values()}
        for address, answer in self.answers.items():
            if isinstance(answer, str):
                name = names.get(str(address)) or "the endpoint"
                yield Problem("member", f"{name} at {address} gives no status: {answer}")
        for row in self.unlocated():
            who = f"member {row.name or row.id} (peer address {row.peer_address})"
            if row.client_address:
                yield Problem("member", f"{who} advertises {row.client_address}, but is not there")
            else:
                yield Problem("member", f"{who} has never started, or reaches no other member")
        for address, status in self.statuses.items():
            yield from self._problems_of(f"{status['name']} at {address}", status)

    def _problems_of(self, who: str, status: Status) -> Iterator[Problem]:
        if status.get("data_lost"):
            yield Problem("alarm", f"alarm CORRUPT: {who} has lost its data")
        elif self.has_quorum and not status["leader"]:
            yield Problem("member", f"{who} is running, but has no contact with a leader")
        if status.get("no_space") or status["db_size"] > status["quota"]:
            advice = "delete keys and compact"
            yield Problem("alarm", f"alarm NOSPACE: {who} has reached its quota; {advice}")


def _are_strangers(one: Status, other: Status) -> bool:
    """Whether two members are of different stores. Those of release 1.0 lack some fields."""
    if any(each.get("data_lost") or not each["members"] for each in (one, other)):
        return False
    if any(one[f] != other[f] for f in ("cluster", "lineage") if f in one and f in other):
        return True
    ours = _incarnations(one)
    theirs = _incarnations(other)
    if any(ours[id_] != theirs[id_] for id_ in ours.keys() & theirs.keys()):
        return True
    # Once both have applied the announcement of any member, they know some log in common.
    is_published = all(any(row[1] for row in each.get("incarnations", ())) for each in (one, other))
    if is_published and ours.keys().isdisjoint(theirs):
        return True
    return set(one["members"]).isdisjoint([*other["members"], *other["learners"]])


def _incarnations(status: Status) -> dict[int, int]:
    known = [*status.get("incarnations", ()), (status["id"], status.get("incarnation"))]
    return {id_: incarnation for id_, incarnation in known if incarnation}


async def take_survey(kv: KvClient, seconds: float) -> Survey:
    """Ask all members for their status, and retry until at least one answers.

    Raises AuthError, or trio.TooSlowError if no endpoint answers within `seconds`.
    """
    deadline = trio.current_time() + seconds
    while not (survey := await _ask_all(kv, seconds / 2)).is_reachable:
        if trio.current_time() >= deadline:
            kv.last_problem = "; ".join(f"{at}: {why}" for at, why in survey.answers.items())
            raise trio.TooSlowError
        await kv.pause()
    with trio.move_on_after(min(seconds / 2, QUORUM_SECONDS_MAX)):
        while not survey.has_quorum:
            await kv.pause()  # An election may be under way.
            survey = await _ask_all(kv, seconds / 2)
    return survey


async def _ask_all(kv: KvClient, seconds: float) -> Survey:
    """Ask the endpoints, and the members that they list, all at once."""
    survey = Survey()

    def begin(address: Address) -> None:
        if address not in survey.answers:
            survey.answers[address] = "no answer in time"
            nursery.start_soon(ask, address)

    async def ask(address: Address) -> None:
        try:
            await kv.ask_member(address, ("hello", VERSION))
            survey.is_reachable = True
            survey.answers[address] = "it runs, but logging in needs a leader"
            status = survey.answers[address] = await kv.status(address)
            for row in map(Row._make, await kv.ask_member(address, ("members", False))):
                if row.client_address:
                    survey.members[row.id] = row
                    begin(parse_address(row.client_address))
                survey.members.setdefault(row.id, row)
            if status["role"] == "leader":
                with contextlib.suppress(NotApplied, LeaderChanged):
                    await kv.ask_member(address, ("revision",))
                    survey.has_quorum = True
        except (*UNREACHABLE, NotApplied) as error:
            words = getattr(error, "strerror", None) or str(error)
            survey.answers[address] = words or "no answer in time"

    try:
        with trio.move_on_after(seconds):
            async with trio.open_nursery() as nursery:
                for endpoint in kv.endpoints:
                    begin(endpoint)
    except BaseExceptionGroup as group:  # All members refuse a user for the same reason.
        first = group.exceptions[0]
        raise (first if isinstance(first, AuthError) else only_error(group)) from None
    return survey


def report(problems: list[Problem]) -> None:
    sys.stdout.flush()
    for problem in problems:
        sys.stderr.write(f"raftkv: {problem.text}\n")


def exit_code(problems: list[Problem]) -> int:
    kinds = {problem.kind for problem in problems}
    return next((code for kind, code in EXIT_CODES.items() if kind in kinds), 0)
