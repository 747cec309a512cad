"""Logins, and the requests that change users and roles.

bcrypt takes some 50 ms by design. So it runs in another thread, for one request at a time, which
leaves the member time for its heartbeats. A password that was right is recognised again without it.
Only hashes go into the log.
"""

from __future__ import annotations

import functools
import hmac
import logging
import random
import secrets
from collections import deque
from collections.abc import Awaitable, Callable
from typing import Any, Final

import trio

from raftkv.errors import AuthFailed, AuthNotEnabled, InvalidRequest, KvError, TooManyRequests
from raftkv.mvcc.auth import User
from raftkv.mvcc.commands import check_types, validate
from raftkv.server.access import Caller
from raftkv.server.inbox import Proposal, Read
from raftkv.server.leases import IGNORED
from raftkv.server.replica import Replica
from raftkv.server.tokens import Tokens
from raftkv.server.versions import Versions

log = logging.getLogger(__name__)

QUEUE_MAX: Final = 64
PASSWORD_BYTES_MAX: Final = 72
"""bcrypt reads no further."""
REMEMBERED_MAX: Final = 4_096
SECRET_BYTES: Final = 32
PASSWORD: Final = 2
"""The position of the password in the requests that have one."""
WITH_PASSWORD: Final = ("user_add", "user_change_password")

Job = Callable[[], Awaitable[None]]


class Accounts:
    def __init__(
        self, replica: Replica, tokens: Tokens, versions: Versions, rng: random.Random, cost: int
    ) -> None:
        self._replica = replica
        self._tokens = tokens
        self._versions = versions
        self._rng = rng
        self._cost = cost
        self._jobs: deque[tuple[Caller, int, Job]] = deque()
        self.nursery: trio.Nursery | None = None
        """Where the queue is worked off. The member sets it when it starts."""
        self._right: set[bytes] = set()  # fingerprints of passwords that were right
        self._fingerprint_key = secrets.token_bytes(SECRET_BYTES)  # No result depends on it.

    async def _work(self) -> None:
        """Work off the requests that need bcrypt. The one in progress stays in the queue."""
        while self._jobs:
            caller, request_id, job = self._jobs[0]
            try:
                await job()
            except KvError as error:
                caller.fail(request_id, error)
            self._jobs.popleft()

    def tick(self) -> None:
        """Propose a new token secret after a restore, because backups omit it. Leader only."""
        table = self._replica.machine.auth
        if table.enabled and not table.secret:
            secret = self._rng.randbytes(SECRET_BYTES)
            self._replica.inbox.propose([Proposal(IGNORED, 0, ("auth_enable", secret))])

    def take(self, caller: Caller, request_id: int, request: list[Any]) -> None:
        """Begin a login or a change. Raises KvError.

        Both begin as a linearizable read, so they see the latest users, and a caller without the
        permission causes no work.
        """
        if request[0] == "auth_enable":
            request = [*request, self._rng.randbytes(SECRET_BYTES)]
        if request[0] == "authenticate":
            check_types(request, (str, str))
        else:
            validate(_with_hash(request, b"") if _has_password(request) else request)
        step = self._log_in if request[0] == "authenticate" else self._change
        proceed = functools.partial(step, caller, request_id, request)
        self._replica.inbox.reads.append(Read(caller, request_id, request[0], [proceed]))
        self._replica.inbox.wake()

    def _queue(self, caller: Caller, request_id: int, job: Job) -> None:
        if len(self._jobs) >= QUEUE_MAX:
            raise TooManyRequests(f"{QUEUE_MAX} passwords are waiting to be checked already")
        self._jobs.append((caller, request_id, job))
        if len(self._jobs) == 1:
            assert self.nursery is not None  # It is set before any request can be read.
            self.nursery.start_soon(self._work)

    def _change(self, caller: Caller, request_id: int, request: list[Any]) -> None:
        def propose(command: list[Any]) -> None:
            self._replica.inbox.propose([Proposal(caller, request_id, validate(command))])

        async def hash_and_propose() -> None:
            hashed = await trio.to_thread.run_sync(
                _hash, request[PASSWORD], self._cost, abandon_on_cancel=True
            )
            propose(_with_hash(request, hashed))

        self._versions.require_latest()
        if request[0] == "user_change_password":
            self._check_new_password(*request[1:])
        if _has_password(request):
            self._queue(caller, request_id, hash_and_propose)
        else:
            propose(request)

    def _check_new_password(self, name: str, password: str | bytes) -> None:
        """Raise InvalidRequest for a change that would lock the account, or have no effect."""
        user = self._replica.machine.auth.users.get(name)
        if user is not None and user.no_password:
            raise InvalidRequest(
                "etcdserver: this user was added without a password: delete it, and add it again"
            )
        if user is not None and not password:
            raise InvalidRequest("etcdserver: the new password is empty; nothing was changed")

    def _log_in(self, caller: Caller, request_id: int, request: list[Any]) -> None:
        _, name, password = request
        hashed = self._user(name).password_hash
        if not password:  # Such an account would be open to all, as after an unset variable.
            raise _failed_login(name, "the password is empty")
        fingerprint = hmac.digest(self._fingerprint_key, hashed + password.encode(), "sha256")

        def answer() -> None:
            if self._user(name).password_hash != hashed:  # It has changed meanwhile.
                raise _failed_login(name, "the password has just changed")
            caller.reply(request_id, [self._tokens.issue(self._replica.machine.auth, name)])

        async def compare_and_answer() -> None:
            if fingerprint not in self._right:
                if not await trio.to_thread.run_sync(
                    _fits, password, hashed, abandon_on_cancel=True
                ):
                    raise _failed_login(name, "wrong password")
                if len(self._right) >= REMEMBERED_MAX:
                    self._right.clear()
                self._right.add(fingerprint)
            answer()

        if fingerprint in self._right:
            answer()
        else:
            self._queue(caller, request_id, compare_and_answer)

    def _user(self, name: str) -> User:
        """Look up a user who may log in. Raises AuthNotEnabled or AuthFailed."""
        table = self._replica.machine.auth
        if not table.enabled:
            raise AuthNotEnabled
        if name not in table.users:
            raise _failed_login(name, "no such user")
        if table.users[name].no_password:
            raise _failed_login(name, "the user has no password")
        return table.users[name]


def _failed_login(name: str, reason: str) -> AuthFailed:
    """Log why a login failed, and return an error that does not reveal the reason."""
    log.warning("login failed user=%.100r reason=%s", name, reason)
    return AuthFailed()


def _has_password(request: list[Any]) -> bool:
    is_complete = request[0] in WITH_PASSWORD and len(request) > PASSWORD
    return is_complete and type(request[PASSWORD]) is str


def _with_hash(request: list[Any], hashed: bytes) -> list[Any]:
    return [*request[:PASSWORD], hashed, *request[PASSWORD + 1 :]]


def _hash(password: str, cost: int) -> bytes:
    import bcrypt  # here, as most members never need it

    if len(password.encode()) > PASSWORD_BYTES_MAX:
        raise InvalidRequest(f"etcdserver: a password has at most {PASSWORD_BYTES_MAX} bytes")
    return bcrypt.hashpw(password.encode(), bcrypt.gensalt(cost, prefix=b"2a"))


def _fits(password: str, hashed: bytes) -> bool:
    import bcrypt

    try:
        # Older releases of etcd accepted longer passwords, and hashed their beginning.
        return bcrypt.checkpw(password.encode()[:PASSWORD_BYTES_MAX], hashed)
    except ValueError:  # A client has stored something that is no hash.
        return False
