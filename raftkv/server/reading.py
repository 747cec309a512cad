"""Answers linearizable reads from the state machine, once their index is applied.

Owns: the table of read operations. Synchronous; runs in the replica's task.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import trio

from raftkv.errors import InvalidRequest, KvError, ProposalDropped, TooManyRequests
from raftkv.mvcc.auth import CHANGES
from raftkv.mvcc.commands import RangeResult
from raftkv.mvcc.machine import Machine
from raftkv.mvcc.scans import is_long, scan
from raftkv.mvcc.sizes import fitting
from raftkv.mvcc.steps import Steps
from raftkv.server.inbox import Read
from raftkv.server.leases import LeaseManager
from raftkv.server.steps import LongReads
from raftkv.wire.protocol import COUNT_ONLY, KEYS_ONLY, UNCOUNTED, error_result

__all__ = ["SHAPES", "SWAMPED", "answer_reads", "queue_if_long", "range_result"]

LARGE = frozenset({"range", "txn", "lease_time_to_live"})
"""Operations whose results may be large."""
PAGE_PAIRS = 10_000
"""The most pairs in one response to a range, which then takes about 10 ms to make."""
SWAMPED = "etcdserver: too many bytes wait on this connection to be read; read them, then ask again"


def range_result(machine: Machine, arguments: list[Any]) -> list[Any]:
    """`[kvs, count, more, revision]`, truncated to the size limit of a response.

    Raises EmptyKey, Compacted, FutureRevision.
    """
    key, end, limit, revision, options = arguments
    found = machine.range(
        key,
        end,
        limit=min(limit or PAGE_PAIRS, PAGE_PAIRS),
        revision=revision,
        keys_only=bool(options & KEYS_ONLY),
        count_only=bool(options & COUNT_ONLY),
    )
    return _truncated(found) if end else list(found)


def _truncated(found: RangeResult) -> list[Any]:
    if (room := fitting(found.kvs)) < len(found.kvs):
        found = found._replace(kvs=found.kvs[:room], more=True)
    return list(found)


def queue_if_long(read: Read, machine: Machine, long_reads: LongReads) -> bool:
    """Leave a range to `long_reads` if it would examine many keys. Raises TooManyRequests."""
    key, end, _, revision, _ = read.arguments
    if not is_long(machine.store, key, end, revision):
        return False
    long_reads.ask(read.session, read.request_id, _range_in_steps(machine, read.arguments))
    return True


def _range_in_steps(machine: Machine, arguments: list[Any]) -> Steps[list[Any]]:
    key, end, limit, revision, options = arguments
    limit = 0 if options & COUNT_ONLY else min(limit or PAGE_PAIRS, PAGE_PAIRS)
    found = yield from scan(
        machine.store, key, end, revision, limit, counts=not options & UNCOUNTED
    )
    if options & KEYS_ONLY:
        found = found._replace(kvs=[(pair[0], b"", *pair[2:]) for pair in found.kvs])
    return _truncated(found._replace(more=found.more and limit > 0))


def answer_reads(
    reads: list[Read], machine: Machine, leasing: LeaseManager, long_reads: LongReads | None = None
) -> None:
    """Without `long_reads`, each read is answered at once, however long it takes."""
    for read in reads:
        try:
            if read.op in LARGE and read.session.backlogged:
                raise TooManyRequests(SWAMPED)
            is_past_range = read.op == "range" and read.arguments[3]
            if is_past_range and long_reads and queue_if_long(read, machine, long_reads):
                continue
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
