"""Authorizes client requests against the state they will see, using `raftkv.mvcc.permissions`.

A write is checked when it is proposed, a linearizable read when it is answered, and a request to
this member alone when it arrives. Proposals of the member itself have no `Caller`, and pass.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from itertools import chain
from typing import Any, Final

from raftkv.base.kv.commands import Command
from raftkv.errors import AuthError, KvError, TooManyRequests, Unavailable
from raftkv.mvcc.commands import operations_in, unwrapped
from raftkv.mvcc.leases import LeaseTable
from raftkv.mvcc.machine import Machine
from raftkv.mvcc.permissions import OPEN, Principal, Request, Rights, check, rights_of
from raftkv.outbox import Outbox
from raftkv.server.inbox import Inbox, Proposal, Read, Reader, ReplyTo
from raftkv.server.tokens import Tokens, voucher_for
from raftkv.storage.replay import Recovered
from raftkv.wire.framing import pack
from raftkv.wire.protocol import GETS, RENEWALS, error_result

UNSENT_BYTES_MAX = 64 * 1024 * 1024
"""With more unsent bytes, requests with large results are refused."""
PRINCIPALS_MAX: Final = 4_096


class Replies(Reader):
    """Sends results to a client."""

    __slots__ = ("outbox",)
    outbox: Outbox

    @property
    def backlogged(self) -> bool:
        return self.outbox.unsent_bytes > UNSENT_BYTES_MAX

    def reply(self, request_id: int, result: Any) -> None:
        self.outbox.add([request_id, result])
        if self.outbox.timer is not None:
            self.outbox.timer.answered(request_id, result)

    def reply_packed(self, request_id: int, result: Any) -> None:
        """Send a result that may be large. It is encoded at once, so that its size is known."""
        self.outbox.add_packed(pack([request_id, result]))
        if self.outbox.timer is not None:
            self.outbox.timer.answered(request_id, result)

    def fail(self, request_id: int, error: KvError) -> None:
        self.reply(request_id, error_result(error))


class Caller(Replies):
    """The sender of a request, with its token or else the name in its certificate."""

    __slots__ = ("certified_name", "token")

    def __init__(self, outbox: Outbox, token: str = "", certified_name: str = "") -> None:
        self.outbox = outbox
        self.token = token
        self.certified_name = certified_name


def index_to_await(recovered: Recovered) -> int:
    """Find the index that a restarted member must apply to know whether auth is enabled.

    The commit index on its disk may lag, so a later entry that may enable them counts too.
    """
    commit = recovered.hard_state.commit
    later = [entry for entry in recovered.entries if entry.index > commit]
    return max((entry.index for entry in later if b"auth_enable" in entry.data), default=commit)


class _Attaching:
    """The keys that unapplied commands attach to leases. Only a revocation makes it read them."""

    def __init__(self, unapplied: Iterable[Command]) -> None:
        self._unapplied = iter(unapplied)
        self._added: list[Command] = []
        self._keys: dict[int | None, list[bytes]] = {}

    def add(self, command: Command) -> None:
        self._added.append(command)

    def check(self, rights: Rights, command: Command) -> None:
        """Raise PermissionDenied for a revocation that would delete a forbidden key among these."""
        write = unwrapped(command)
        if write[0] != "lease_revoke" or rights.is_root:
            return
        for earlier in map(unwrapped, chain(self._unapplied, self._added)):
            for operation in operations_in(earlier) if earlier[0] == "txn" else [earlier]:
                if operation[0] == "put":
                    _, key, _, lease, _ = operation
                    self._keys.setdefault(lease, []).append(key)
        self._added.clear()
        for key in self._keys.get(write[1], ()):
            rights.writable.require(key)


def _refuse_keys(
    rights: Rights, leases: LeaseTable, keys: list[bytes], failures: dict[int, Any]
) -> None:
    """Add the keys of a `gets` that may not be read to its failures."""
    for place, key in enumerate(keys):
        try:
            check(rights, leases, ("range", key, None))
        except AuthError as error:
            failures[place] = error_result(error)


class Access:
    def __init__(
        self,
        machine: Callable[[], Machine],
        tokens: Tokens,
        is_starting: Callable[[], bool] = lambda: False,
        trusts_certificates: bool = False,
    ) -> None:
        """Set up permission checks against the current state machine.

        `is_starting`: whether the state is too incomplete to tell if there are users.
        """
        self.tokens = tokens
        self._machine = machine
        self._is_starting = is_starting
        self._trusts_certificates = trusts_certificates
        self._rights: dict[Principal, Rights] = {}
        self._rights_revision = 0

    def check(self, caller: ReplyTo, request: Request) -> None:
        """Raise KvError unless the caller may make this well-formed request now."""
        machine = self._machine()
        if machine.auth.enabled and isinstance(caller, Caller) and request[0] not in OPEN:
            check(self._rights_of(caller), machine.leases, request)

    def check_local_read(self, caller: Caller, request: Request) -> None:
        """Check a request that reads keys without asking the leader. Raises KvError."""
        if self._is_starting():
            raise Unavailable("etcdserver: this member is still catching up")
        self.check(caller, request)

    def permitted_writes(
        self, proposals: list[Proposal], inbox: Inbox, unapplied: Iterable[Command] = ()
    ) -> list[Proposal]:
        """The proposals that may go into the log. Call it only while users are enabled.

        The others are refused as linearizable reads, since a deposed leader may lack a permission.
        `unapplied`: the commands that precede the proposals in the log, and are not yet applied.
        """
        attaching = _Attaching(unapplied)
        leases = self._machine().leases
        permitted = []
        known: dict[ReplyTo, Rights] = {}
        for proposal in proposals:
            caller, request_id, command = proposal
            if isinstance(caller, Caller):
                try:
                    if caller not in known:
                        known[caller] = self._rights_of(caller)
                    check(known[caller], leases, command)
                    attaching.check(known[caller], command)
                except KvError:
                    inbox.reads.append(Read(caller, request_id, "refused", list(command)))
                    continue
            permitted.append(proposal)
            attaching.add(command)
        return permitted

    def permitted_reads(self, reads: list[Read]) -> list[Read]:
        """Refuse the reads that are not allowed, and return the others."""
        leases = self._machine().leases
        permitted = []
        known: dict[ReplyTo, Rights] = {}
        for read in reads:
            caller, request_id, op, arguments = read
            if isinstance(caller, Caller) and op not in OPEN:
                request = arguments if op in ("txn", "refused") else [op, *arguments]
                try:
                    if caller not in known:
                        known[caller] = self._rights_of(caller)
                    if op == GETS:
                        _refuse_keys(known[caller], leases, *arguments)
                    elif op == RENEWALS:  # The sender repeats each, with its own permission check.
                        raise TooManyRequests
                    else:
                        check(known[caller], leases, request)
                except KvError as error:
                    caller.fail(request_id, error)
                    continue
            permitted.append(read)
        return permitted

    def _rights_of(self, caller: Caller) -> Rights:
        table = self._machine().auth
        if table.revision != self._rights_revision or len(self._rights) > PRINCIPALS_MAX:
            self._rights, self._rights_revision = {}, table.revision
        principal = self._principal(caller.token, caller.certified_name)
        if principal not in self._rights:
            self._rights[principal] = rights_of(table, principal)
        return self._rights[principal]

    def _principal(self, token: str, certified_name: str) -> Principal:
        if token:
            return self.tokens.principal_of(self._machine().auth, token)
        return Principal(certified_name if self._trusts_certificates else "")

    # --- for the parts of this process that are clients of the store ----------------------------

    def vouch(self, token: str, certified_name: str) -> str | None:
        """The token with which to forward a request. None: this member must catch up first."""
        table = self._machine().auth
        if not table.enabled:
            return token
        try:
            return voucher_for(table.secret, self._principal(token, certified_name))
        except AuthError:
            return token  # The leader refuses it, unless the request needs no user.
        except Unavailable:
            return None

    def has_applied(self, enabled: bool, revision: int) -> bool:
        """Whether users and roles are at least that recent. Enabling keeps their revision."""
        table = self._machine().auth
        return (table.revision, table.enabled) >= (revision, enabled)

    def own_token(self) -> str:
        """The token for requests that this member makes for itself."""
        secret = self._machine().auth.secret
        return voucher_for(secret, Principal("", is_member=True)) if secret else ""
