"""A request as handlers and admission see it, and the parts of the server that they may use.

A Call lives as long as its request. A Context has no listeners, fairness, audit log or aggregation:
those belong to the pipeline around the handlers (`core.py`).
"""

from __future__ import annotations

import re
from bisect import bisect_left
from collections.abc import Awaitable, Callable, Iterable
from itertools import accumulate
from typing import NamedTuple, Protocol

from attrs import define, field

from k8slite.api.kinds import Kind
from k8slite.api.meta import Obj
from k8slite.api.status import bad_request
from k8slite.apiserver.admission_configuration import Settings
from k8slite.apiserver.auth.authenticate import Authenticator
from k8slite.apiserver.auth.authorize import Authorizer
from k8slite.apiserver.auth.jwt import Signer
from k8slite.apiserver.auth.rbac import Attributes
from k8slite.apiserver.config import ApiserverConfig
from k8slite.apiserver.http.connection_tracker import ConnectionTracker
from k8slite.apiserver.http.message import Peer, Request
from k8slite.apiserver.http.request_info import RequestInfo, is_true
from k8slite.apiserver.kind_table import KindTable
from k8slite.apiserver.metrics import Metrics
from k8slite.apiserver.objects import storage_key, storage_kind
from k8slite.apiserver.outbound.backends import Backends
from k8slite.apiserver.store.base import Store
from k8slite.apiserver.store.encrypted import EncryptedStore
from k8slite.apiserver.user import SERVER, User
from k8slite.apiserver.watching.entry import Entry
from k8slite.apiserver.watching.watch_cache import WatchCache
from raftkv.base.host import Host

WARNINGS_LENGTH_MAX = 4096
CUT_WARNING_LENGTH = 256
_CONTROL = re.compile(r"[\x00-\x1f\x7f-\x9f\ud800-\udfff]")


class Written(NamedTuple):
    """An object and its stored bytes, so that the response need not encode it again."""

    obj: Obj
    value: bytes
    revision: int


Hook = Callable[["Call", Obj, Obj | None], Awaitable[None]]
"""A step of admission. It gets the new object, and the old one or None."""


class AdmissionPlugins(Protocol):
    """The admission plugins that a server runs."""

    names: set[str]
    settings: Settings

    def changing(self, resource: str) -> tuple[Hook, ...]: ...

    def refusing(self, resource: str) -> tuple[Hook, ...]: ...


class KubeletStats(Protocol):
    """The source of the usage of nodes and pods."""

    async def of(self, call: Call, nodes: Iterable[str]) -> dict[str, Obj]: ...


@define(eq=False)
class Context:
    """The server components that all resource handlers share."""

    config: ApiserverConfig
    host: Host
    store: Store
    watch_cache: WatchCache
    kinds: KindTable
    authenticator: Authenticator
    authorizer: Authorizer
    signer: Signer | None
    backends: Backends
    connections: ConnectionTracker
    plugins: AdmissionPlugins = field(kw_only=True)
    summaries: KubeletStats = field(kw_only=True)
    metrics: Metrics = field(kw_only=True, factory=Metrics)
    encrypted: EncryptedStore | None = field(kw_only=True, default=None)
    """The store, if values are encrypted."""
    before_create: Callable[[User, Obj], None] | None = field(kw_only=True, default=None)
    """Called just before a new object is stored. The write may still fail."""
    before_change: Callable[[User, str, Obj, Obj | None], None] | None = field(
        kw_only=True, default=None
    )
    """Called with the authenticated user and the arguments of `Call.announce_change`."""

    def is_stale(self, kind: Kind, entry: Entry) -> bool:
        """Return whether the entry is encrypted with another key or provider than new writes."""
        if self.encrypted is None:
            return False
        key = storage_key(storage_kind(kind), entry.namespace, entry.name)
        return self.encrypted.is_stale(key)

    def now(self) -> float:
        """Return the wall-clock time in seconds since 1970."""
        return self.host.now()


class Call:
    """A request, its user, its kind, and the context in which it is handled."""

    __slots__ = (
        "annotations", "context", "info", "kind", "namespace", "request", "user", "warnings",
        "written",
    )  # fmt: skip

    def __init__(
        self, context: Context, request: Request, info: RequestInfo, user: User, kind: Kind
    ) -> None:
        self.context = context
        self.request = request
        self.info = info
        self.user = user
        self.kind = kind
        self.namespace = info.namespace if kind.namespaced else ""
        """The namespace of the object; empty for cluster-scoped kinds."""
        self.warnings: dict[str, None] = {}
        self.written: Written | None = None
        self.annotations: dict[str, str] = {}
        """Audit annotations of admission (see `annotate`)."""

    def check_namespace(self, metadata: Obj) -> None:
        """Check that the namespace in an object matches the path. Raises ApiError 400."""
        if not self.kind.namespaced:
            metadata.pop("namespace", None)
        elif metadata.get("namespace") not in (None, "", self.namespace):
            raise bad_request(
                "the namespace of the provided object does not match the namespace sent on the "
                "request"
            )

    def param(self, name: str) -> str:
        """Return a query parameter, empty if absent."""
        return self.request.query_string and self.request.param(name)

    def flag(self, name: str) -> bool:
        """Return a boolean query parameter, however it is spelled: the Python client
        sends "True".
        """
        return name in self.request.query and is_true(self.param(name))

    async def may(self, asked: Attributes) -> bool:
        """Return whether the user is also authorized to do this."""
        return (await self.context.authorizer.decide(self.user, asked)).allowed

    def announce_change(self, verb: str, old: Obj, new: Obj | None = None) -> None:
        """Report an `update`, `delete` or `exec` that is about to happen. It may still fail."""
        if self.context.before_change:
            self.context.before_change(self.request.impersonator or self.user, verb, old, new)

    def warn(self, text: str) -> None:
        """Add a Warning header to the response, unless the text has control characters."""
        if not _CONTROL.search(text):
            self.warnings[text] = None

    def annotate(self, key: str, value: str) -> None:
        """Set an audit annotation, replacing an earlier one with this key."""
        self.annotations[key] = value
        if self.request.audit is not None:
            self.request.audit.annotate(key, value)

    def headers(self) -> tuple[tuple[bytes, bytes], ...]:
        """Return the extra headers of the response.

        Too many warnings are cut, as by kube-apiserver.
        """
        texts = list(self.warnings)
        if sum(map(len, texts)) > WARNINGS_LENGTH_MAX:
            texts = [text[:CUT_WARNING_LENGTH] for text in texts]
            del texts[bisect_left(list(accumulate(map(len, texts))), WARNINGS_LENGTH_MAX) + 1 :]
        return tuple(
            (b"Warning", b'299 - "%b"' % text.replace("\\", "\\\\").replace('"', '\\"').encode())
            for text in texts
        )


def internal_call(context: Context, kind: Kind, verb: str, namespace: str, name: str) -> Call:
    """Return a call that the server makes itself, without a request of a client."""
    request = Request("GET", "", "", {}, b"", Peer(None, None))
    info = RequestInfo("", verb, kind.group, kind.version, namespace, kind.plural, name)
    return Call(context, request, info, SERVER, kind)
