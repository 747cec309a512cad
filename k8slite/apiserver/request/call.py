"""A request as handlers and admission see it, and its user.

A Call lives as long as its request.
"""

from __future__ import annotations

import re
from bisect import bisect_left
from collections.abc import Mapping
from itertools import accumulate
from typing import TYPE_CHECKING, NamedTuple

from k8slite.api.kinds import Kind
from k8slite.api.meta import Obj
from k8slite.api.status import bad_request
from k8slite.apiserver.http.message import Peer, Request
from k8slite.apiserver.request.info import RequestInfo, is_true

if TYPE_CHECKING:
    from k8slite.apiserver.auth.rbac import Attributes
    from k8slite.apiserver.core import Core

__all__ = ["ANONYMOUS", "SERVER", "Call", "User", "internal_call"]

WARNINGS_LENGTH_MAX = 4096
CUT_WARNING_LENGTH = 256
_CONTROL = re.compile(r"[\x00-\x1f\x7f-\x9f\ud800-\udfff]")


class User(NamedTuple):
    """An authenticated user. Authenticators set `extra`; reviews show it."""

    name: str
    uid: str = ""
    groups: tuple[str, ...] = ()
    extra: Mapping[str, tuple[str, ...]] = {}


ANONYMOUS = User("system:anonymous", "", ("system:unauthenticated",))


class Written(NamedTuple):
    """An object and its stored bytes, so that the response need not encode it again."""

    obj: Obj
    value: bytes
    revision: int


class Call:
    """A request, its user, its kind, and the server that handles it."""

    __slots__ = (
        "annotations", "core", "info", "kind", "namespace", "request", "user", "warnings",
        "written",
    )  # fmt: skip

    def __init__(
        self, core: Core, request: Request, info: RequestInfo, user: User, kind: Kind
    ) -> None:
        self.core = core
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
        """A query parameter, empty if absent."""
        return self.request.query_string and self.request.param(name)

    def flag(self, name: str) -> bool:
        """A boolean query parameter, however it is spelled: the Python client sends "True"."""
        return name in self.request.query and is_true(self.param(name))

    async def may(self, asked: Attributes) -> bool:
        """Whether the user is also authorized to do this."""
        return (await self.core.authorizer.decide(self.user, asked)).allowed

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
        """Extra headers of the response. Too many warnings are cut, as by kube-apiserver."""
        texts = list(self.warnings)
        if sum(map(len, texts)) > WARNINGS_LENGTH_MAX:
            texts = [text[:CUT_WARNING_LENGTH] for text in texts]
            del texts[bisect_left(list(accumulate(map(len, texts))), WARNINGS_LENGTH_MAX) + 1 :]
        return tuple(
            (b"Warning", b'299 - "%b"' % text.replace("\\", "\\\\").replace('"', '\\"').encode())
            for text in texts
        )


SERVER = User("system:apiserver", "", ("system:masters",))


def internal_call(core: Core, kind: Kind, verb: str, namespace: str, name: str) -> Call:
    """A call that the server makes itself, without a request of a client."""
    request = Request("GET", "", "", {}, b"", Peer(None, None))
    info = RequestInfo("", verb, kind.group, kind.version, namespace, kind.plural, name)
    return Call(core, request, info, SERVER, kind)
