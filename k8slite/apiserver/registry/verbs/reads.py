"""The verbs get and list: at which revision a read is answered, and from where.

Reads are answered from the watch cache. If a read must be up to date, it first waits until the
watch cache has caught up. Only lists at an older revision (`resourceVersionMatch=Exact`, or later
pages) are read from the store.
"""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import ExitStack
from itertools import accumulate, islice
from typing import NamedTuple

import trio

from k8slite.api.encoding.protobuf_writer import enveloped, write_list
from k8slite.api.kinds import KIND, Kind
from k8slite.api.status import ApiError, bad_request, expired, not_found
from k8slite.apiserver.http.message import Response, encoded
from k8slite.apiserver.objects import list_metadata, object_bytes, resource_prefix, storage_kind
from k8slite.apiserver.request.accept import PROTOBUF_TYPE
from k8slite.apiserver.request.call import Call
from k8slite.apiserver.request.custom_versions import prepare
from k8slite.apiserver.request.negotiation import JSON, NegotiatedFormat, message, negotiate
from k8slite.apiserver.request.options import (
    EXACT,
    NEWEST,
    ListOptions,
    Selection,
    decode_continue,
    encode_continue,
    list_options,
    resource_version,
)
from k8slite.apiserver.store.base import prefix_end, store_unavailable
from k8slite.apiserver.versions.conversion import is_stored_version
from k8slite.apiserver.watching.cache import KindCache
from k8slite.apiserver.watching.entry import Entry
from k8slite.apiserver.watching.watch_cache import WatchCache
from raftkv.errors import Compacted, FutureRevision, KvError

LARGE_BYTES = 128 * 1024
"""Larger responses are not made while too many others wait for their clients."""
PAGE_ITEMS = 1_000
ENCODED_PER_TURN = 50
EXPIRED_CONTINUE = (
    "The provided continue parameter is too old to display a consistent list result. "
    "You can start a new list without the continue parameter, or use the continue token in this "
    "response to retrieve the remainder of the results. Continuing with the provided token results "
    "in an inconsistent list - objects that were created, modified, or deleted between the time "
    "the first chunk was returned and now may show up in the list."
)


async def find(call: Call, *, version: int | None = None) -> Entry:
    """Return the object that the path names: its newest state, or one at least as new as `version`.

    Raises ApiError 404.
    """
    watch_cache = call.context.watch_cache
    if version is None or watch_cache.is_stale:
        await watch_cache.wait_fresh()
    if version:
        await watch_cache.wait_at_least(version)
    entry = watch_cache.cache(call.kind).get(call.namespace, call.info.name)
    if entry is None:
        raise not_found(call.kind, call.info.name)
    return entry


async def get(call: Call) -> Response:
    """Handle a GET request for one object or its status."""
    form = negotiate(call)
    if call.request.query_string and call.flag("export"):
        raise bad_request("the export parameter, deprecated since v1.14, is no longer supported")
    entry = await find(call, version=resource_version(call.param("resourceVersion")))
    if len(entry.body) > LARGE_BYTES:
        await call.context.connections.downloads.wait_room()
    if form is JSON and call.kind.resource in KIND and is_stored_version(call.kind):
        return encoded(200, object_bytes(entry.body, call.kind))
    await prepare(call.context, call.kind, (entry,))
    if _skips_json(call, form):
        return _protobuf(
            enveloped(call.kind.api_version, call.kind.kind, message(call.kind, entry))
        )
    return form.response(200, form.object(call.kind, entry, call.context.now()))


class Slice(NamedTuple):
    """Part of a list: entries at `revision`, and where the next part begins."""

    entries: list[Entry]
    revision: int
    continue_: str = ""
    remaining: int = 0


async def list_(call: Call) -> Response:
    """Handle a GET request for a collection."""
    form = negotiate(call)
    options = list_options(call, call.kind)
    with ExitStack() as holding:
        return await _list_response(call, form, await read_slice(call, options, holding))


async def _list_response(call: Call, form: NegotiatedFormat, part: Slice) -> Response:
    await prepare(call.context, call.kind, part.entries)
    if binary := _skips_json(call, form):
        await _encode_messages(call.kind, part)
    sizes = accumulate(len(entry.body) for entry in part.entries)
    if any(size > LARGE_BYTES for size in sizes):
        await call.context.connections.downloads.wait_room()
    if binary:
        return _list_of_messages(call.kind, part)
    body = form.list(
        call.kind, part.entries, call.context.now(), part.revision, part.continue_, part.remaining
    )
    return form.response(200, body)


def _skips_json(call: Call, form: NegotiatedFormat) -> bool:
    """Return whether to answer in protobuf directly. An audit log may need the response as JSON."""
    audit = call.request.audit
    return form.uses_messages(call.kind) and not (audit and audit.decision.logs_response)


async def _encode_messages(kind: Kind, part: Slice) -> None:
    for count, entry in enumerate((each for each in part.entries if not each.message), 1):
        message(kind, entry)
        if count % ENCODED_PER_TURN == 0:
            await trio.lowlevel.checkpoint()


def _list_of_messages(kind: Kind, part: Slice) -> Response:
    metadata = list_metadata(part.revision, part.continue_, part.remaining)
    # An entry that was replaced meanwhile has dropped its message.
    listed = write_list(metadata, [each.message or message(kind, each) for each in part.entries])
    return _protobuf(enveloped(kind.api_version, kind.list_kind, listed))


def _protobuf(body: bytes) -> Response:
    return Response(200, body, PROTOBUF_TYPE.encode())


async def read_slice(call: Call, options: ListOptions, holding: ExitStack | None = None) -> Slice:
    """Return the part of the collection that the options select. Raises ApiError.

    A list from the store waits for its turn, and keeps that until `holding` is closed.
    """
    watch_cache = call.context.watch_cache
    cache = watch_cache.cache(call.kind)
    prefix = _prefix(call)
    version = options.resource_version
    if watch_cache.is_stale:
        if not _may_bypass_cache(call, options):
            watch_cache.refuse_if_stale()
        await watch_cache.wait_fresh()
    if options.selection.converts is not None:
        await watch_cache.wait_fresh()
        await prepare(call.context, call.kind, cache.select(prefix))
    if options.continue_:
        if version:
            raise ApiError(
                400,
                "BadRequest",
                "specifying resource version is not allowed when using continue",
            )
        pinned, start = decode_continue(options.continue_)
        if not start.startswith(prefix):
            raise ApiError(400, "BadRequest", "continue key is not valid: it is of another list")
        if pinned == NEWEST:
            await watch_cache.wait_fresh()
            return _mirrored(cache, options, prefix, start, watch_cache.revision)
        await watch_cache.wait_at_least(pinned)
        if _has_passed(cache, watch_cache, pinned):
            await _take_turn(cache, holding)
            return await _stored(call, options, prefix, start, pinned)
        return _mirrored(cache, options, prefix, start, pinned)
    if options.match == EXACT or (version and options.limit and not options.match):
        assert version
        await watch_cache.wait_at_least(version)
        if _has_passed(cache, watch_cache, version):
            await _take_turn(cache, holding)
            return await _stored(call, options, prefix, "", version)
        return _mirrored(cache, options, prefix, "", version)
    if version is None:
        await watch_cache.wait_fresh()
    elif version:
        await watch_cache.wait_at_least(version)
    return _mirrored(cache, options, prefix, "", watch_cache.revision)


def _may_bypass_cache(call: Call, options: ListOptions) -> bool:
    """Return whether kube-apiserver sends this list to the store while its cache is not ready."""
    # `options` has no limit for resourceVersion 0.
    is_cheap = call.param("limit") not in ("", "0") and options.selection.empty
    return bool(is_cheap or options.continue_ or options.match == EXACT)


def _has_passed(cache: KindCache, watch_cache: WatchCache, revision: int) -> bool:
    """Return whether the store must be read, because the watch cache has newer state than
    `revision`.
    """
    return max(cache.revision, watch_cache.compacted) > revision


def _prefix(call: Call) -> str:
    namespace = call.namespace
    return f"{namespace}/" if namespace and call.kind.namespaced else ""


def _mirrored(
    cache: KindCache, options: ListOptions, prefix: str, start: str, revision: int
) -> Slice:
    """Read from the watch cache. `revision` is the one to report.

    Raises ApiError 500 if a stored object cannot be decoded.
    """
    cache.check(prefix)
    selection, limit = options.selection, options.limit
    found = _candidates(cache, selection, prefix, start)
    if selection.empty:
        if not limit:
            return Slice(list(found), revision)
        entries = list(islice(found, limit + 1))
        if len(entries) <= limit:
            return Slice(entries, revision)
        following = entries.pop()
        remaining = cache.count(prefix, following.key)
        return Slice(entries, revision, encode_continue(revision, following.key), remaining)
    matches = selection.matches
    chosen = (entry for entry in found if matches(entry))
    if not limit:
        return Slice(list(chosen), revision)
    entries = list(islice(chosen, limit))
    if len(entries) == limit and next(chosen, None) is not None:
        return Slice(entries, revision, encode_continue(revision, entries[-1].key + "\0"))
    return Slice(entries, revision)


def _candidates(cache: KindCache, selection: Selection, prefix: str, start: str) -> Iterable[Entry]:
    """Return a superset of the selected entries in key order, using an index if possible."""
    name = selection.fields.required("metadata.name")
    if name is not None and prefix and not start:
        entry = cache.entries.get(prefix + name)
        return () if entry is None else (entry,)
    if not cache.group and (node := selection.fields.required("spec.nodeName")):
        pods = cache.having("spec.nodeName", node)
        return (pod for pod in pods if pod.key.startswith(prefix) and pod.key >= start)
    return cache.select(prefix, start)


async def _take_turn(cache: KindCache, holding: ExitStack | None) -> None:
    if holding is not None:
        await cache.older_lists.acquire()
        holding.callback(cache.older_lists.release)


async def _stored(
    call: Call, options: ListOptions, prefix: str, start: str, revision: int
) -> Slice:
    """Read from the store, at an older revision."""
    stored = storage_kind(call.kind)
    root = resource_prefix(stored.group, stored.plural)
    at = root + (start or prefix).encode()
    end = prefix_end(root + prefix.encode())
    entries: list[Entry] = []
    limit = options.limit
    # With a selector, a small limit could otherwise take a request for every few objects.
    size = limit if limit and options.selection.empty else PAGE_ITEMS
    try:
        with trio.fail_after(call.context.config.store_seconds):
            while True:
                page = await call.context.store.page(at, end, size, revision)
                for item in page.items:
                    key = item.key[len(root) :].decode()
                    entry = Entry.of(key, item.revision, item.value)
                    if options.selection.converts is not None:
                        await prepare(call.context, call.kind, (entry,))
                    if options.selection.empty or options.selection.matches(entry):
                        entries.append(entry)
                if page.remaining <= 0 and not 0 < limit < len(entries):
                    return Slice(entries, revision)
                at = page.items[-1].key + b"\0"
                if limit and len(entries) >= limit:
                    break
    except Compacted:
        if options.continue_:
            raise expired(EXPIRED_CONTINUE, encode_continue(NEWEST, start)) from None
        raise expired(_TOO_OLD) from None
    except (trio.TooSlowError, KvError, FutureRevision) as error:
        raise store_unavailable(error) from None
    token = encode_continue(revision, at[len(root) :].decode())
    if len(entries) > limit:
        token = encode_continue(revision, entries[limit].key)
        entries = entries[:limit]
    remaining = page.remaining if options.selection.empty else 0
    return Slice(entries, revision, token, remaining)


_TOO_OLD = "The resourceVersion for the provided list is too old."
