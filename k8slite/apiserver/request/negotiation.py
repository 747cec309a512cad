"""Content negotiation, and the encoding of objects as JSON, YAML, protobuf, Table or metadata only.

If a kind is requested as JSON in its stored version, the response is built from the stored bytes.
Its protobuf, which Go clients ask for, is kept beside them. Everything else is decoded first.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import partial
from typing import TypeVar

import orjson
import trio
from attrs import frozen

from k8slite.api.encoding import yaml_codec
from k8slite.api.encoding.protobuf_writer import encode, message_type, write_message
from k8slite.api.kinds import KIND, Kind
from k8slite.api.meta import Obj, copy
from k8slite.api.status import ApiError, bad_request, invalid_value, not_acceptable
from k8slite.api.tables import to_table
from k8slite.apiserver.http.message import Request, Response, encoded
from k8slite.apiserver.kind_table import is_custom
from k8slite.apiserver.objects import decode_body, list_bytes, list_metadata, object_bytes
from k8slite.apiserver.request.accept import (
    JSON_TYPE,
    PROTOBUF_TYPE,
    YAML_TYPE,
    clauses,
    plain_types,
)
from k8slite.apiserver.request.call import Call
from k8slite.apiserver.versions.conversion import from_stored, is_stored_version
from k8slite.apiserver.watching.entry import Entry

LINES_MAX = 750_000
_aside = trio.lowlevel.RunVar[trio.CapacityLimiter | None]("aside", None)
ASIDE_BYTES = 256 * 1024
T = TypeVar("T")
_META = "meta.k8s.io"
_INCLUDED = ("Metadata", "Object", "None")
"""How much of each object the rows of a table include (`includeObject`)."""


@frozen
class NegotiatedFormat:
    """The negotiated response format.

    `style` is "json", "table" or "metadata", and `version` is the version of meta.k8s.io.
    """

    style: str = "json"
    version: str = "v1"
    include_object: str = "Metadata"
    printer_columns: tuple[Obj, ...] = ()
    binary: bool = False
    """Protobuf. The methods here return JSON all the same, which `translated` converts."""

    def uses_messages(self, kind: Kind) -> bool:
        """Return whether responses can be put together from `message`s."""
        return (
            self.binary
            and self.style == "json"
            and is_stored_version(kind)
            and message_type(kind.group, kind.version, kind.kind) is not None
        )

    def object(self, kind: Kind, entry: Entry, now: float) -> bytes:
        """Encode one object."""
        if self.style == "json":
            if is_stored_version(kind):
                return object_bytes(entry.body, kind)
            return orjson.dumps(read(kind, entry))
        if self.style == "metadata":
            return orjson.dumps(self._metadata(entry.peek()))
        table = self._table(
            kind, [read(kind, entry)], now, {"resourceVersion": str(entry.revision)}
        )
        return orjson.dumps(table)

    def list(
        self,
        kind: Kind,
        entries: Sequence[Entry],
        now: float,
        revision: int,
        continue_: str = "",
        remaining: int = 0,
    ) -> bytes:
        """Encode a list of objects as of `revision`."""
        metadata = list_metadata(revision, continue_, remaining)
        if self.style == "json" and is_custom(kind):
            metadata.setdefault("continue", "")  # clients that page by hand rely on it
        if self.style == "json" and is_stored_version(kind):
            return list_bytes(kind, metadata, [entry.body for entry in entries])
        if self.style == "table":
            objects = (read(kind, entry) for entry in entries)
            return orjson.dumps(self._table(kind, objects, now, metadata))
        if self.style == "metadata":
            return orjson.dumps(
                {
                    "kind": "PartialObjectMetadataList",
                    "apiVersion": f"{_META}/{self.version}",
                    "metadata": metadata,
                    "items": [_packed(self._metadata(entry.peek())) for entry in entries],
                }
            )
        return orjson.dumps(
            {
                "kind": kind.list_kind,
                "apiVersion": kind.api_version,
                "metadata": metadata,
                "items": [_packed(_item(kind, read(kind, entry))) for entry in entries],
            }
        )

    def event_object(self, kind: Kind, entry: Entry, now: float, *, columns: bool) -> bytes:
        """Encode the object of a watch event. A table has column definitions only if `columns`."""
        if self.style != "table":
            return self.object(kind, entry, now)
        table = self._table(
            kind, [read(kind, entry)], now, {"resourceVersion": str(entry.revision)}
        )
        if not columns:
            table["columnDefinitions"] = None
        return orjson.dumps(table)

    def bookmark(self, kind: Kind, metadata: Obj) -> Obj:
        """Return the object of a BOOKMARK event."""
        if self.style == "json":
            return {"kind": kind.kind, "apiVersion": kind.api_version, "metadata": metadata}
        partial = self._metadata({"metadata": metadata})
        if self.style == "metadata":
            return partial
        return {
            "kind": "Table",
            "apiVersion": f"{_META}/{self.version}",
            "metadata": {"resourceVersion": metadata["resourceVersion"]},
            "columnDefinitions": None,
            "rows": [{"cells": [], "object": partial}],
        }

    def value(self, kind: Kind, obj: Obj, now: float) -> bytes:
        """Encode an object that is not taken from the cache, such as the result of a write."""
        if self.style == "metadata":
            return orjson.dumps(self._metadata(obj))
        if self.style == "table":
            version = obj.get("metadata", {}).get("resourceVersion", "")
            return orjson.dumps(self._table(kind, [obj], now, {"resourceVersion": version}))
        return orjson.dumps(obj)

    def response(
        self, status: int, body: bytes, headers: tuple[tuple[bytes, bytes], ...] = ()
    ) -> Response:
        """Return a response with a JSON body; `translated` may convert it later."""
        return encoded(status, body, headers)

    def _metadata(self, obj: Obj) -> Obj:
        return {
            "kind": "PartialObjectMetadata",
            "apiVersion": f"{_META}/{self.version}",
            "metadata": obj["metadata"],
        }

    def _table(self, kind: Kind, objects: Iterable[Obj], now: float, metadata: Obj) -> Obj:
        table = to_table(
            kind,
            objects,
            now,
            metadata,
            self.include_object,
            printer_columns=self.printer_columns or None,
            pack=_packed,
        )
        if self.version != "v1":
            table["apiVersion"] = f"{_META}/{self.version}"
        return table


JSON = NegotiatedFormat()


def read(kind: Kind, entry: Entry) -> Obj:
    """Decode an entry as a new object in the requested version.

    Entries that only a webhook can convert must have been converted by `custom_versions.prepare`.
    """
    if kind.stored_as:
        found = entry.converted.get(kind.version)
        if found is not None and found[0] is kind:
            return copy(found[1])
        if (entry.version or kind.stored_as) != kind.api_version:
            raise ApiError(500, "", f"{kind.resource} {entry.key} is not converted yet")
    return from_stored(kind, decode_body(entry.body, kind))


def message(kind: Kind, entry: Entry) -> bytes:
    """Return the protobuf message of a built-in kind in its stored version.

    It is encoded only once.
    """
    if not entry.message:
        type_ = message_type(kind.group, kind.version, kind.kind)
        assert type_ is not None
        entry.message = write_message(type_, entry.peek())
    return entry.message


def _packed(item: Obj) -> orjson.Fragment:
    """Encode a list item immediately, since holding thousands of decoded items is expensive."""
    return orjson.Fragment(orjson.dumps(item))


def _item(kind: Kind, obj: Obj) -> Obj:
    """Return an object as an item of a list.

    Items of built-in kinds have no apiVersion and kind.
    """
    if kind.resource not in KIND:
        return obj
    return {k: v for k, v in obj.items() if k not in ("kind", "apiVersion")}


def _check_shape(call: Call, style: str) -> None:
    """Reject a request for list metadata of a single object, or vice versa, with ApiError 406."""
    is_list = call.info.verb == "list"
    if call.info.verb in ("get", "list") and is_list != style.endswith("List"):
        go_type = f"*{call.kind.group.partition('.')[0] or 'core'}.{call.kind.kind}"
        shape = f"a list ({go_type}List)" if is_list else f"not a list ({go_type})"
        raise ApiError(
            406, "NotAcceptable", f"you requested {style}, but the requested object is {shape}"
        )


def negotiate(call: Call) -> NegotiatedFormat:
    """Return the first supported form in the Accept header. Raises ApiError 406."""
    request = call.request
    accept = request.headers.get(b"accept")
    if accept is None or accept in (b"*/*", b"application/json"):
        return JSON
    custom = call.kind.resource not in KIND
    for media, params in clauses(accept.decode("latin-1")):
        style = params.get("as")
        binary = media == PROTOBUF_TYPE
        if style is None:
            if (binary and custom) or "g" in params or "v" in params:
                continue
            request.answer_type = media
            return NegotiatedFormat(binary=True) if binary else JSON
        if not _is_meta(params):
            continue
        if style == "Table" and call.kind.verbs == ("create",):
            continue  # reviews have no tables
        if style == "Table" and not binary:
            request.answer_type = media
            included = request.param("includeObject") or "Metadata"
            if included not in _INCLUDED:
                text = f"must be {', '.join(map(repr, _INCLUDED))}, or empty"
                problem = invalid_value("includeObject", included, text).message()
                raise bad_request(f"Unable to convert to Table as requested: {problem}")
            columns = call.context.kinds.printer_columns(call.kind)
            return NegotiatedFormat("table", params["v"], included, columns)
        if style in ("PartialObjectMetadata", "PartialObjectMetadataList"):
            _check_shape(call, style)
            request.answer_type = media
            return NegotiatedFormat("metadata", params["v"], binary=binary)
    raise not_acceptable(
        (JSON_TYPE, YAML_TYPE) if custom else (JSON_TYPE, YAML_TYPE, PROTOBUF_TYPE)
    )


def _is_meta(params: Mapping[str, str]) -> bool:
    return params.get("g") == _META and params.get("v") in ("v1", "v1beta1")


def may_need_rewriting(request: Request) -> bool:
    """Return whether `translated` or `indented` might change the response."""
    headers = request.headers
    return (
        _OTHER_FORMS.search(headers.get(b"accept", b"")) is not None
        or "pretty" in request.query_string
        or headers.get(b"user-agent", b"").startswith(_PEOPLE)
    )


async def translated(request: Request, answer: Response) -> Response:
    """Convert a JSON response to YAML or protobuf if the client prefers that.

    Some responses have no protobuf message (tables, custom resources, APIGroupList). They use the
    next type that the client accepts.
    """
    if answer.content_type != b"application/json" or not answer.body:
        return answer
    if request.answer_type and answer.status < 400:
        wanted = [request.answer_type]
    else:
        wanted = [*plain_types(request.header(b"accept"))]
    body = answer.body
    for media in wanted:
        if media == JSON_TYPE or (media == YAML_TYPE and _has_too_many_lines(body)):
            return answer
        work = _as_yaml if media == YAML_TYPE else _as_protobuf
        encoded = await aside(len(body), partial(work, body))
        if encoded is not None:
            return Response(answer.status, encoded, media.encode(), answer.headers)
    return answer


_OTHER_FORMS = re.compile(b"protobuf|yaml|pretty")
_PEOPLE = (b"curl", b"Wget", b"Mozilla/5.0")
_TRUE = ("1", "t", "T", "true", "TRUE", "True")


def _is_read_by_people(request: Request) -> bool:
    """Return whether to indent JSON: if `pretty` asks for it, or by default for
    browsers and curl.
    """
    if "pretty" in request.query_string and request.param("pretty"):
        return request.param("pretty") in _TRUE
    if request.headers.get(b"user-agent", b"").startswith(_PEOPLE):
        return True
    return any(best.params.get("pretty") == "1" for best in clauses(request.header(b"accept"))[:1])


async def indented(request: Request, answer: Response) -> Response:
    """Return the response, its JSON indented if the client wants that."""
    if not answer.tail or not _is_read_by_people(request) or _has_too_many_lines(answer.body):
        return answer
    body = answer.body
    spread = await aside(len(body), partial(_spread, body))
    return Response(answer.status, spread, answer.content_type, answer.headers)


def _spread(body: bytes) -> bytes:
    return orjson.dumps(orjson.loads(body), option=orjson.OPT_INDENT_2)


def _as_protobuf(body: bytes) -> bytes | None:
    return encode(orjson.loads(body))


def _as_yaml(body: bytes) -> bytes | None:
    import yaml  # slow to import and rarely needed

    dumper = yaml_codec.dumper(is_fast=True)
    text: str = yaml.dump(orjson.loads(body), Dumper=dumper, sort_keys=True, allow_unicode=True)
    return text.encode()


async def aside(size: int, work: Callable[[], T]) -> T:
    """Run CPU-bound work on `size` bytes, in a thread if it would block the event loop."""
    if size < ASIDE_BYTES:
        return work()
    if _aside.get() is None:
        _aside.set(trio.CapacityLimiter(1))  # more threads would take more memory, not less time
    return await trio.to_thread.run_sync(work, limiter=_aside.get())


def _has_too_many_lines(body: bytes) -> bool:
    """Return whether a response is too large to reformat, and must stay compact JSON.

    Formatting can take a kilobyte of memory per line.
    """
    return sum(map(body.count, (b",", b"[", b"{"))) > LINES_MAX
