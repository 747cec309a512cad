"""Client connections: decode requests into the inbox, and encode results.

One task reads large chunks from all connections and decodes their frames; another sends the results
that have gathered. There is no task or future per request: a request carries its session and id,
and the component that has the result calls `Session.reply`.

Owns: the sessions and the table of operations. Assumes: the `Service` answers each request exactly
once, unless the session is closed.

Back-pressure: while the inbox is full, or the client does not read its responses (its outbox is
crowded), the session is not read. Requests that were read before are refused if their responses
would be large (`Replies.backlogged`).
"""

from __future__ import annotations

import contextlib
import errno
import logging
from collections.abc import Callable, Iterator
from typing import Any, Protocol, cast

import trio

from raftkv.base.host import Listener, Tls
from raftkv.base.kv.commands import ONCE_WRITE, MemberChange, SessionOpen
from raftkv.base.polling import Poller
from raftkv.base.streams import GONE, Flusher, secured
from raftkv.base.tls import certified_name
from raftkv.errors import (
    InvalidRequest,
    KvError,
    NotCapable,
    ProtocolError,
    RequestTooLarge,
    TooManyRequests,
    Unavailable,
)
from raftkv.mvcc.auth import CHANGES
from raftkv.mvcc.commands import check_once, is_read_only, validate
from raftkv.server.access import Access, Caller
from raftkv.server.announcements import Announcements
from raftkv.server.arguments import RANGE_ARGUMENTS, WATCH_ARGUMENTS, only_argument, only_number
from raftkv.server.batch_requests import proposals_of, read_of, renewals_of
from raftkv.server.client_sessions import DirectSession, Session
from raftkv.server.effort import Effort
from raftkv.server.inbox import Inbox, Proposal, Read
from raftkv.server.known_pages import KnownPage
from raftkv.server.reading import SHAPES, SWAMPED, check_arguments
from raftkv.server.request_metrics import RequestMetrics, RequestTimer
from raftkv.wire.framing import FrameReader, pack
from raftkv.wire.protocol import (
    CLIENT_ADDRESS,
    GETS,
    LEADS,
    LOCAL_READ,
    MAX_FRAME_FROM_CLIENT,
    MAX_REQUEST_BYTES,
    MEMBER_ID,
    ONCE,
    PUTS,
    RANGE_IF_CHANGED,
    RENEWALS,
    SERIALIZABLE,
    VERSION,
    WATCH_LEADER,
    WRITES,
)

log = logging.getLogger(__name__)

CHUNK_BYTES = 64 * 1024
SESSIONS_MAX = 4_096
DIRECT_SESSIONS_MAX = 32_768
HELLO_SECONDS = 10.0
"""Silence limit before a client's `hello`. It allows for a TLS handshake at 2 s per round trip."""
FAREWELL_SECONDS = 1.0
"""How long a closing session may take to send its last response."""
ACCOUNTS = ("authenticate", *CHANGES)
MEMBER_CHANGES = ("member_add", "member_remove", "member_promote", "member_update")
CHECKED_LATER = frozenset(
    {"range", "watch", "members", "session_open", LOCAL_READ, RANGE_IF_CHANGED}
).union((PUTS, GETS, RENEWALS), SHAPES, ACCOUNTS, MEMBER_CHANGES)
"""The operations whose permission is not checked on arrival; see `access`."""


class Service(Protocol):
    """The interface that sessions need from the server. All methods are synchronous."""

    inbox: Inbox
    access: Access

    def account_request(self, caller: Caller, request_id: int, request: list[Any]) -> None:
        """Begin a login, or a change of users or roles. Raises KvError."""
        ...

    def hello(self) -> list[Any]: ...
    def refusal(self) -> KvError | None:
        """Why proposals and linearizable reads are not accepted now, or None."""
        ...

    def new_id(self) -> int:
        """A random id for a lease or a client session."""
        ...

    def range_now(self, arguments: list[Any]) -> list[Any]:
        """A serializable range. Raises KvError."""
        ...

    def watch(self, session: Session, request_id: int, arguments: list[Any]) -> None: ...
    def watch_cancel(self, session: Session, request_id: int, arguments: list[Any]) -> None: ...
    def watch_progress(self, session: Session, request_id: int, arguments: list[Any]) -> None: ...
    def forget(self, session: Session) -> None:
        """Remove the watches and the backup of a session that has ended."""
        ...

    def snapshot_open(self, session: Session) -> list[Any]: ...
    def snapshot_read(self, session: Session) -> list[Any]: ...
    def hash(self, session: Session, request_id: int, revision: int) -> None:
        """Compute a checksum in the background, then answer."""
        ...

    def status(self) -> dict[str, Any]: ...
    def members(self) -> list[Any]: ...
    def move_leader(self, session: Session, request_id: int, to: int) -> None: ...
    def change_membership(
        self, session: Session, request_id: int, command: MemberChange
    ) -> None: ...


class Sessions:
    """Accepts client connections and serves them until cancelled."""

    def __init__(
        self,
        service: Service,
        tls: Tls | None,
        flusher: Flusher,
        poller: Poller,
        effort: Effort | None = None,
        announcements: Announcements | None = None,
    ) -> None:
        self.metrics: RequestMetrics | None = None
        self._service = service
        self._effort = effort
        self._announcements = announcements or Announcements()
        self._tls = tls
        self._flusher = flusher
        self._poller = poller
        self._count = 0
        self._numbers = 0
        self._direct: dict[DirectSession, None] = {}
        self._stopped = False
        self._nursery: trio.Nursery | None = None
        self._handlers: dict[str, Callable[[Session, int, list[Any]], None]] = {
            "range": self._range,
            RANGE_IF_CHANGED: self._range_if_changed,
            PUTS: self._puts,
            GETS: self._gets,
            RENEWALS: self._renewals,
            **dict.fromkeys(SHAPES, self._read),
            **dict.fromkeys(ACCOUNTS, self._account_request),
            **dict.fromkeys(MEMBER_CHANGES, self._change_membership),
            "token": self._token,
            "check_root": lambda session, rid, _: session.reply(rid, []),
            "leader": self._leader,
            WATCH_LEADER: self._watch_leader,
            "watch": self._watch,
            "watch_cancel": service.watch_cancel,
            "watch_progress": service.watch_progress,
            "status": lambda session, rid, _: session.reply(rid, [service.status()]),
            "members": self._members,
            "move_leader": self._move_leader,
            "hash": self._hash,
            "snapshot_open": lambda session, rid, _: session.reply(
                rid, service.snapshot_open(session)
            ),
            "snapshot_read": lambda session, rid, _: session.reply_packed(
                rid, service.snapshot_read(session)
            ),
            "session_open": self._session_open,
            "hello": self._hello,
        }

    @property
    def count(self) -> int:
        return self._count

    def add_operation(self, name: str, handler: Callable[[Session, int, list[Any]], None]) -> None:
        """Serve a further operation. The handler gets the request's id and the whole request."""
        self._handlers[name] = handler

    async def serve(self, listener: Listener) -> None:
        async with trio.open_nursery() as nursery:
            self._nursery = nursery
            nursery.start_soon(self._flusher.run)
            try:
                await self._accept(listener, nursery)
            finally:
                # This must precede the end of the nursery, in which `attach` starts tasks.
                self._stopped = True
                for session in self._direct:
                    session.outbox.add(())

    async def _accept(self, listener: Listener, nursery: trio.Nursery) -> None:
        context = self._tls.server if self._tls else None
        while True:
            try:
                stream = await listener.accept()
            except OSError as error:  # out of file descriptors, or the client has disconnected
                log.warning("accept failed error=%s", error)
                await trio.sleep(0.1)  # Do not spin while no file descriptor is free.
                continue
            if self._count >= SESSIONS_MAX:
                log.warning("connection refused sessions=%d", self._count)
                await trio.aclose_forcefully(stream)
                continue
            self._count += 1
            nursery.start_soon(self._serve_one, secured(stream, context))

    def attach(self, stream: trio.abc.Stream, first: bytes = b"") -> None:
        """Serve a connection from elsewhere, of which `first` has been read. Raises OSError."""
        if self._nursery is None or self._stopped:
            raise OSError(errno.ECONNREFUSED, "this member is not running")
        if self._count >= SESSIONS_MAX:
            raise OSError(errno.EMFILE, f"{SESSIONS_MAX} connections are open already")
        self._count += 1
        self._nursery.start_soon(self._serve_one, stream, first)

    async def serve_member(self, stream: trio.abc.Stream) -> None:
        """Serve the requests that a member forwards, however many clients are connected."""
        self._count += 1
        await self._serve_one(stream)

    @contextlib.contextmanager
    def direct(self) -> Iterator[DirectSession]:
        """A session for a client within this process. Raises KvError."""
        if self._stopped:
            raise Unavailable
        if len(self._direct) >= DIRECT_SESSIONS_MAX:
            raise TooManyRequests
        self._numbers += 1
        session = DirectSession(self._numbers, self._take)
        self._direct[session] = None
        try:
            yield session
        finally:
            del self._direct[session]
            self._service.forget(session)

    async def _serve_one(self, stream: trio.abc.Stream, first: bytes = b"") -> None:
        self._numbers += 1
        session = Session(self._numbers, stream, self._flusher)
        try:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self._write, session, nursery.cancel_scope)
                await self._read_all(session, first)
                with trio.move_on_after(FAREWELL_SECONDS):
                    while not session.outbox.idle:  # e.g. the error that ended the session
                        await trio.sleep(0.01)  # Let the writer task empty the outbox.
                nursery.cancel_scope.cancel()
        finally:
            self._count -= 1
            self._announcements.unsubscribe(session.outbox)
            self._service.forget(session)
            await trio.aclose_forcefully(session.stream)

    async def _write(self, session: Session, scope: trio.CancelScope) -> None:
        try:
            await session.outbox.drain(session.stream)
        except GONE:
            scope.cancel()

    async def _read_all(self, session: Session, first: bytes) -> None:
        """Read requests until the connection ends or the client violates the protocol."""
        reader = FrameReader(MAX_FRAME_FROM_CLIENT)
        inbox, outbox, stream = self._service.inbox, session.outbox, session.stream

        def take(data: bytes | bytearray) -> bool:
            for size, messages in reader.feed(data):
                self._take(session, messages, size > MAX_REQUEST_BYTES)
            return not (inbox.full or outbox.crowded)

        try:
            take(first)
            while not session.greeted:
                data: bytes | bytearray = b""
                with trio.move_on_after(HELLO_SECONDS):
                    data = await stream.receive_some(CHUNK_BYTES)
                if not data:
                    return
                take(data)
            while await self._poller.feed(stream, take):
                await inbox.wait_room()
                await outbox.wait_room()
        except GONE:
            return
        except ProtocolError as error:
            log.info("closing connection session=%d error=%s", session.number, error)
            session.fail(0, error)

    def _take(self, session: Session, messages: list[Any], large: bool) -> None:
        """Dispatch the requests of one frame. Raises ProtocolError."""
        if self.metrics is not None:
            session.outbox.timer = session.outbox.timer or RequestTimer(self.metrics)
            session.outbox.timer.received(messages)
        inbox = self._service.inbox
        proposals = []
        refusal = self._service.refusal()
        for message in messages:
            if len(message) < 2 or type(message[0]) is not int or type(message[1]) is not str:
                raise ProtocolError("a request is [id, op, ...]")
            request_id = message[0]
            try:
                if not session.greeted and message[1] != "hello":
                    raise ProtocolError("the first request on a connection is hello")
                if message[1] in WRITES or message[1] == ONCE:
                    command = write = message[1:]
                    if command[0] == ONCE:
                        check_once(command)
                        write = command[ONCE_WRITE]
                    if large and len(pack([request_id, *write])) > MAX_REQUEST_BYTES:
                        raise RequestTooLarge(
                            f"{RequestTooLarge.text}: the limit is {MAX_REQUEST_BYTES} bytes"
                        )
                    if write[0] == "lease_grant" and write[1:2] == [0]:
                        write[1] = self._service.new_id()
                    validate(write)
                    if refusal is not None:
                        raise refusal
                    if write[0] == "txn" and is_read_only(write):
                        inbox.reads.append(Read(session.caller, request_id, "txn", write))
                        inbox.wake()
                    else:
                        proposals.append(Proposal(session.caller, request_id, command))
                else:
                    handler = self._handlers.get(message[1])
                    if handler is None:
                        raise NotCapable(f"unknown operation {message[1]!r:.50}")
                    if message[1] not in CHECKED_LATER:
                        self._service.access.check(session.caller, message[1:])
                    handler(session, request_id, message)
            except ProtocolError:
                raise
            except KvError as error:
                session.fail(request_id, error)
        if proposals:
            inbox.propose(proposals)

    def _hello(self, session: Session, request_id: int, message: list[Any]) -> None:
        _, _, *arguments = message
        if arguments[:1] != [VERSION]:
            raise ProtocolError(f"this member speaks version {VERSION} of the protocol")
        if not session.greeted:
            session.caller = Caller(session.outbox, certified_name=certified_name(session.stream))
        session.greeted = True
        session.reply(request_id, self._service.hello())

    def _token(self, session: Session, request_id: int, message: list[Any]) -> None:
        try:
            session.caller = Caller(session.outbox, only_argument(message, str, "a text"))
        except InvalidRequest as error:  # Later requests must not run as the previous user.
            raise ProtocolError(str(error)) from None

    def _account_request(self, session: Session, request_id: int, message: list[Any]) -> None:
        self._service.account_request(session.caller, request_id, message[1:])

    def _leader(self, session: Session, request_id: int, message: list[Any]) -> None:
        rows = [row for row in self._service.members() if row[LEADS]]
        session.reply(request_id, [[row[MEMBER_ID], "", "", *row[CLIENT_ADDRESS:]] for row in rows])

    def _watch_leader(self, session: Session, request_id: int, message: list[Any]) -> None:
        session.reply(request_id, [])
        self._announcements.subscribe(session.outbox)

    def _watch(self, session: Session, request_id: int, message: list[Any]) -> None:
        if len(message) != 7:
            raise InvalidRequest(WATCH_ARGUMENTS)
        _, _, _, key, end, _, _ = message
        if type(key) is not bytes or not isinstance(end, bytes | None):
            raise InvalidRequest("the key and the end of a watch are bytes")
        self._service.access.check_local_read(session.caller, message[1:])
        self._service.watch(session, request_id, message)

    def _session_open(self, session: Session, request_id: int, message: list[Any]) -> None:
        """Open a client session, which outlives connections (`raftkv.mvcc.sessions`)."""
        self._require_leadership()
        command: SessionOpen = ("session_open", self._service.new_id())
        self._service.inbox.propose([Proposal(session.caller, request_id, command)])

    def _puts(self, session: Session, request_id: int, message: list[Any]) -> None:
        self._require_leadership()
        self._service.inbox.propose(proposals_of(session.caller, message))

    def _gets(self, session: Session, request_id: int, message: list[Any]) -> None:
        self._require_leadership()
        self._queue_read(read_of(session.caller, message))

    def _renewals(self, session: Session, request_id: int, message: list[Any]) -> None:
        self._require_leadership()
        self._queue_read(renewals_of(session.caller, message))

    def _require_leadership(self) -> None:
        """Raise KvError unless this member accepts proposals and linearizable reads."""
        if (refusal := self._service.refusal()) is not None:
            raise refusal

    def _queue_read(self, read: Read) -> None:
        inbox = self._service.inbox
        inbox.reads.append(read)
        inbox.wake()

    def _range(self, session: Session, request_id: int, message: list[Any]) -> None:
        self._range_for(session.caller, request_id, message)

    def _range_if_changed(self, session: Session, request_id: int, message: list[Any]) -> None:
        caller = KnownPage(session.caller, message[-1])
        self._range_for(caller, request_id, [request_id, "range", *message[2:-1]])

    def _range_for(self, caller: Caller, request_id: int, message: list[Any]) -> None:
        if len(message) != 7:
            raise InvalidRequest(RANGE_ARGUMENTS)
        _, _, key, end, limit, revision, options = message
        are_integers = type(limit) is type(revision) is type(options) is int
        if not are_integers or limit < 0 or revision < 0 or options < 0:
            raise InvalidRequest(RANGE_ARGUMENTS)
        validate(["delete", key, end, False])  # its checks of key and end
        read = Read(caller, request_id, "range", [key, end, limit, revision, options])
        if options & SERIALIZABLE:
            self._service.access.check_local_read(caller, message[1:])
            if caller.backlogged:
                raise TooManyRequests(SWAMPED)
            if not (self._effort and self._effort.queue_if_long(read)):
                caller.reply_packed(request_id, self._service.range_now(read.arguments))
        else:
            self._require_leadership()
            self._queue_read(read)

    def _read(self, session: Session, request_id: int, message: list[Any]) -> None:
        self._require_leadership()
        _, operation, *arguments = message
        check_arguments(operation, arguments)
        self._queue_read(Read(session.caller, request_id, operation, arguments))

    def _move_leader(self, session: Session, request_id: int, message: list[Any]) -> None:
        self._service.move_leader(session, request_id, only_number(message, "a member id"))

    def _members(self, session: Session, request_id: int, message: list[Any]) -> None:
        if not only_argument(message, bool, "whether it is to be linearizable"):
            self._service.access.check(session.caller, message[1:])
            session.reply(request_id, self._service.members())
            return
        self._require_leadership()
        self._queue_read(Read(session.caller, request_id, "members", [self._service.members]))

    def _hash(self, session: Session, request_id: int, message: list[Any]) -> None:
        self._service.hash(session, request_id, only_number(message, "a revision"))

    def _change_membership(self, session: Session, request_id: int, message: list[Any]) -> None:
        command = message[1:]
        if command[0] == "member_promote":
            only_number(message, "a member id")
        else:
            validate(command)
        self._service.change_membership(session, request_id, cast("MemberChange", command))
