"""Answers linearizable reads from the state machine, once their index is applied.

Owns: the table of read operations. Synchronous; runs in the replica's task.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import trio

from raftkv.errors import InvalidRequest, KvError, ProposalDropped, TooManyRequests
from raftkv.mvcc.auth import CHANGES
from raftkv.mvcc.machine import Machine
from raftkv.mvcc.sizes import fitting
from raftkv.server.inbox import Read
from raftkv.server.leases import LeaseManager
from raftkv.wire.protocol import COUNT_ONLY, KEYS_ONLY, error_result

__all__ = ["SHAPES", "SWAMPED", "answer_reads", "range_result"]

LARGE = frozenset({"range", "txn", "lease_time_to_live"})
"""Operations whose results may be large."""
SWAMPED = "etcdserver: too many bytes wait on this connection to be read; read them, then ask again"


def range_result(machine: Machine, arguments: list[Any]) -> list[Any]:
    """`[kvs, count, more, revision]`, truncated to the size limit of a response.

    Raises EmptyKey, Compacted, FutureRevision.
    """
    key, end, limit, revision, options = arguments
    found = machine.range(
        key,
        end,
        limit=limit,
        revision=revision,
        keys_only=bool(options & KEYS_ONLY),
        count_only=bool(options & COUNT_ONLY),
    )
    if end and (room := fitting(found.kvs)) < len(found.kvs):
        found = found._replace(kvs=found.kvs[:room], more=True)
    return list(found)


def answer_reads(reads: list[Read], machine: Machine, leasing: LeaseManager) -> None:
    for read in reads:
        try:
            if read.op in LARGE and read.session.backlogged:
                raise TooManyRequests(SWAMPED)
            result = READS[read.op](read, machine, leasing)
        except KvError as error:
            result = error_result(error)
        if read.op in LARGE and result is not None:
            read.session.reply_packed(read.request_id, result)
        elif result is not None:
            read.session.reply(read.request_id, result)


def check_arguments(op: str, arguments: list[Any]) -> None:
    """Raise InvalidRequest if the number or types of arguments are wrong."""
    if tuple(map(type, arguments)) != SHAPES[op]:
        raise InvalidRequest(f"{op} has {len(SHAPES[op])} arguments, see the protocol")


def _keep_alive(read: Read, machine: Machine, leasing: LeaseManager) -> list[Any] | None:
    return leasing.keep_alive(read, trio.current_time())


def _time_to_live(read: Read, machine: Machine, leasing: LeaseManager) -> list[Any]:
    return leasing.time_to_live(read, trio.current_time())


def _leases(read: Read, machine: Machine, leasing: LeaseManager) -> list[Any]:
    return [machine.revision, sorted(lease.id for lease in machine.leases)]


def _user(read: Read, machine: Machine, leasing: LeaseManager) -> list[Any]:
    user = machine.auth.user(read.arguments[0])
    return [user.roles, user.no_password]


def _refused(read: Read, machine: Machine, leasing: LeaseManager) -> list[Any]:
    """A write was refused, but the latest state allows it: let its client try again."""
    raise ProposalDropped


def _proceed(read: Read, machine: Machine, leasing: LeaseManager) -> Any:
    """Call the function that has waited for the latest state."""
    return read.arguments[0]()


READS: dict[str, Callable[[Read, Machine, LeaseManager], list[Any] | None]] = {
    "range": lambda read, machine, _: range_result(machine, read.arguments),
    "txn": lambda read, machine, _: machine.apply(read.arguments)[0],  # it writes nothing
    "revision": lambda read, machine, _: [machine.revision],
    **dict.fromkeys(("members", "member_update", "authenticate", *CHANGES), _proceed),
    "refused": _refused,
    "auth_status": lambda read, machine, _: [machine.auth.enabled, machine.auth.revision],
    "user_get": _user,
    "user_list": lambda read, machine, _: [sorted(machine.auth.users)],
    "role_get": lambda read, machine, _: [machine.auth.effective_permissions(*read.arguments)],
    "role_list": lambda read, machine, _: [sorted(machine.auth.roles)],
    "lease_keep_alive": _keep_alive,
    "lease_time_to_live": _time_to_live,
    "leases": _leases,
}
SHAPES: dict[str, tuple[type, ...]] = {
    "revision": (),
    "lease_keep_alive": (int,),
    "lease_time_to_live": (int, bool),
    "leases": (),
    "auth_status": (),
    "user_get": (str,),
    "user_list": (),
    "role_get": (str,),
    "role_list": (),
}
