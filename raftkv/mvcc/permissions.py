"""Decides whether a user may make a request. Pure.

Every protocol ends in requests of `raftkv.wire.protocol`, and each of those passes `check`. An
operation without a rule here needs the role root.

Only the leader checks a write. The log entry records which revision of the user database it
consulted, and all members skip the write if that revision has changed in the meantime.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Callable, Iterable, Sequence
from itertools import islice
from typing import Any, Final, NamedTuple
from weakref import WeakKeyDictionary

import attrs

from raftkv.base.kv import thresholds
from raftkv.base.kv.commands import ONCE_WRITE, OP_END, OP_KEY, Delete, Put, Txn
from raftkv.errors import (
    AuthOldRevision,
    InvalidAuthToken,
    PermissionDenied,
    UserEmpty,
    UserNotFound,
)
from raftkv.mvcc.auth import READ, READ_WRITE, ROOT, WRITE, AuthTable, Permission
from raftkv.mvcc.commands import FROM_KEY
from raftkv.mvcc.leases import Lease, LeaseTable

OPEN: Final = frozenset(
    {
        "hello",
        "token",
        "authenticate",
        "leader",
        "revision",
        "watch_cancel",
        "watch_progress",
        "watch_leader",
    }
)
"""The operations that need no user. They tell no more than redirects and the health check do."""
Request = Sequence[Any]
"""Any request of the protocol, without its id: a command, a read, or a watch."""


class Principal(NamedTuple):
    """The sender of a request, as proven by a token or certificate. An empty name is anonymous.

    auth_revision: of a JWT, which every later change of users or roles outdates.
    password_revision: of a simple token, which ends with that password.
    is_member: a member acts for itself.
    """

    name: str
    auth_revision: int | None = None
    password_revision: int | None = None
    is_member: bool = False


class _Checked(NamedTuple):
    """The keys of a lease that were outside some ranges, after that many attachments."""

    attachments: int
    outside: list[bytes]


class KeyRanges:
    """The union of some ranges of keys."""

    __slots__ = ("_ends", "_leases", "_starts")

    def __init__(self, permissions: Iterable[Permission]) -> None:
        self._starts: list[bytes] = []
        self._ends: list[bytes | None] = []  # None: without an end
        self._leases: WeakKeyDictionary[Lease, _Checked] = WeakKeyDictionary()
        for _, key, given in sorted(permissions, key=lambda each: each.key):
            end = None if given == FROM_KEY else given or key + b"\0"
            last = self._ends[-1] if self._ends else b""
            if last is None:
                break
            if self._ends and key <= last:
                self._ends[-1] = None if end is None else max(last, end)
            else:
                self._starts.append(key)
                self._ends.append(end)

    def require(self, key: bytes, end: bytes | None = None) -> None:
        """Raise PermissionDenied unless the union contains the key, or the whole range."""
        if not self._contains(key, end):
            raise PermissionDenied

    def _contains(self, key: bytes, end: bytes | None = None) -> bool:
        place = bisect_right(self._starts, key) - 1
        if place < 0:
            return False
        limit = self._ends[place]
        return limit is None or not (key >= limit or (end and (end == FROM_KEY or end > limit)))

    def require_lease(self, lease: Lease) -> None:
        """Raise PermissionDenied unless the union contains all keys of a lease.

        Every put and renewal asks this, so the keys of a large lease are examined only once.
        """
        attachments, outside = self._leases.get(lease) or (0, [])
        newest = islice(reversed(lease.keys), lease.attachments - attachments)
        outside += [key for key in newest if not self._contains(key)]
        while outside and outside[-1] not in lease.keys:
            outside.pop()
        if len(lease.keys) > thresholds.current.few_lease_keys and len(outside) <= len(lease.keys):
            self._leases[lease] = _Checked(lease.attachments, outside)
        else:
            self._leases.pop(lease, None)
        if outside:
            raise PermissionDenied


@attrs.frozen
class Rights:
    """A principal's access rights at one revision of the auth table."""

    name: str
    exists: bool
    roles: tuple[str, ...]
    is_root: bool
    is_outdated: bool
    readable: KeyRanges
    writable: KeyRanges


def rights_of(table: AuthTable, principal: Principal) -> Rights:
    """Collect the permissions of a principal's roles. Raises UserEmpty, InvalidAuthToken."""
    if not (principal.name or principal.is_member):
        raise UserEmpty
    user = table.users.get(principal.name)
    if principal.password_revision not in (None, user and user.password_revision):
        raise InvalidAuthToken
    roles = user.roles if user else ()
    granted = [each for role in roles for each in table.roles.get(role, ())]
    issued_at = principal.auth_revision
    return Rights(
        name=principal.name,
        exists=user is not None,
        roles=roles,
        is_root=principal.is_member or ROOT in roles,
        is_outdated=issued_at is not None and issued_at < table.revision,
        readable=KeyRanges(each for each in granted if each.kind in (READ, READ_WRITE)),
        writable=KeyRanges(each for each in granted if each.kind in (WRITE, READ_WRITE)),
    )


def check(rights: Rights, leases: LeaseTable, request: Request) -> None:
    """Raise an AuthError unless the rights allow this well-formed request."""
    if request[0] == "once":
        request = request[ONCE_WRITE]
    rule = KEY_RULES.get(request[0])
    if rule is not None:
        if rights.is_outdated:
            raise AuthOldRevision
        if not rights.is_root:
            rule(rights, leases, request)
    elif not rights.is_root:
        OTHER_RULES.get(request[0], _only_root)(rights, leases, request)


def _range(rights: Rights, leases: LeaseTable, request: Request) -> None:
    rights.readable.require(request[OP_KEY], request[OP_END])


def _watch(rights: Rights, leases: LeaseTable, request: Request) -> None:
    _, _, key, end, *_ = request
    rights.readable.require(key, end)


def _put(rights: Rights, leases: LeaseTable, request: Put) -> None:
    _, key, _, lease, want_previous = request
    rights.writable.require(key)
    if want_previous:
        rights.readable.require(key)
    if lease:
        _require_keys_of(lease, rights, rights.writable, leases)


def _delete(rights: Rights, leases: LeaseTable, request: Delete) -> None:
    _, key, end, want_previous = request
    rights.writable.require(key, end)
    if want_previous:
        rights.readable.require(key, end)


def _txn(rights: Rights, leases: LeaseTable, request: Txn) -> None:
    _, compares, success, failure = request
    for key, end, *_ in compares:
        rights.readable.require(key, end)
    for operation in (*success, *failure):
        KEY_RULES[operation[0]](rights, leases, operation)


def _require_keys_of(lease: int, rights: Rights, ranges: KeyRanges, leases: LeaseTable) -> None:
    if lease in leases and leases.get(lease).keys:
        if rights.is_outdated:
            raise AuthOldRevision
        ranges.require_lease(leases.get(lease))


def _change_lease(rights: Rights, leases: LeaseTable, request: Request) -> None:
    _require_keys_of(request[1], rights, rights.writable, leases)


def _time_to_live(rights: Rights, leases: LeaseTable, request: Request) -> None:
    _, lease, want_keys = request
    if want_keys:
        _require_keys_of(lease, rights, rights.readable, leases)


def _list_leases(rights: Rights, leases: LeaseTable, request: Request) -> None:
    for lease in leases:
        _require_keys_of(lease.id, rights, rights.readable, leases)


def _own_user(rights: Rights, leases: LeaseTable, request: Request) -> None:
    if request[1] != rights.name:
        _only_root(rights, leases, request)


def _own_role(rights: Rights, leases: LeaseTable, request: Request) -> None:
    if request[1] not in rights.roles:
        _only_root(rights, leases, request)


def _any_user(rights: Rights, leases: LeaseTable, request: Request) -> None:
    """Allow the request, since `rights_of` has already rejected anonymous requests."""


def _only_root(rights: Rights, leases: LeaseTable, request: Request) -> None:
    raise PermissionDenied if rights.exists else UserNotFound


Rule = Callable[[Rights, LeaseTable, Any], None]

KEY_RULES: Final[dict[str, Rule]] = {
    "range": _range,
    "watch": _watch,
    "put": _put,
    "delete": _delete,
    "txn": _txn,
}
OTHER_RULES: Final[dict[str, Rule]] = {
    "lease_grant": _any_user,
    "lease_revoke": _change_lease,
    "lease_keep_alive": _change_lease,
    "lease_time_to_live": _time_to_live,
    "leases": _list_leases,
    "session_open": _any_user,
    "status": _any_user,
    "members": _any_user,
    "user_get": _own_user,
    "role_get": _own_role,
}
