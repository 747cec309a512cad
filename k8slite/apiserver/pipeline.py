"""The steps that every request goes through, and the one place where errors become responses.

    parse -> authenticate -> impersonate -> authorize -> take a seat -> rest -> route
          -> handler (admit, validate, store)

Expected failures are ApiErrors, raised anywhere below and answered here as Status objects.
For all others see `k8slite.recovery`.
"""

from __future__ import annotations

from collections.abc import Awaitable
from email.utils import formatdate
from functools import lru_cache, partial
from itertools import count

import trio

from k8slite.api.kinds import Kind
from k8slite.api.status import ApiError, bad_request
from k8slite.api.values.duration import parse_duration
from k8slite.apiserver.aggregation.proxy import AGGREGATOR, pass_to_server
from k8slite.apiserver.audit.log import IDENT_MAX
from k8slite.apiserver.auth.authorize import attributes_of, refusal
from k8slite.apiserver.auth.impersonation import Impersonator, wanted_user
from k8slite.apiserver.availability import OutOfRotation
from k8slite.apiserver.core import Core
from k8slite.apiserver.flow.cpu_throttle import CpuThrottle
from k8slite.apiserver.http.message import (
    Request,
    Response,
    StreamResponse,
    UpgradeResponse,
    json_response,
)
from k8slite.apiserver.http.request_info import RequestInfo, request_info
from k8slite.apiserver.identity import new_uid
from k8slite.apiserver.nonresource.paths import serve_path
from k8slite.apiserver.observability.health import HEALTH_PATHS
from k8slite.apiserver.outbound.aggregated import Service
from k8slite.apiserver.request.call import Call
from k8slite.apiserver.request.errors import TooCostly, as_api_error
from k8slite.apiserver.request.negotiation import indented, may_need_rewriting, translated
from k8slite.apiserver.request.options import check_write_options
from k8slite.apiserver.routes import PAGE_NOT_FOUND, Handler, route, unknown_path
from k8slite.apiserver.user import User
from k8slite.recovery import RECOVERABLE
from k8slite.streaming.upgrade import is_upgrade

Answer = Response | StreamResponse | UpgradeResponse
_ANSWERED = (TooCostly, *RECOVERABLE)
DISCOVERY_WAIT_SECONDS = 2.0
"""How long discovery waits for the store before it answers from the watch cache."""
_DISCOVERY = ("/apis", "/openapi")
_DOCUMENTS = "/openapi/v3/"
_DIAGNOSTIC = (*HEALTH_PATHS, "/metrics")
"""Served whatever the state of the store."""
_LONG = frozenset(("watch", "connect"))
_AT_WORK = {"get": "readOnly", "list": "readOnly", **dict.fromkeys(_LONG, "")}
"""The labels under which running requests are counted, other than "mutating"."""
_ENDLESS = frozenset(("attach", "exec", "log", "portforward", "proxy"))
_UNBOUNDED = frozenset(("get", "list", "watch", "connect"))
"""Verbs without a request timeout: reads limit their waits for the store themselves."""
_WRITES = frozenset(("create", "update", "patch", "delete"))
_TIMEOUT = "the allotted timeout"
_WRITE_TIMEOUT = "requested timeout - context deadline exceeded"
DEPRECATED = {
    "componentstatuses": "v1 ComponentStatus is deprecated in v1.19+",
    "endpoints": "v1 Endpoints is deprecated in v1.33+; use discovery.k8s.io/v1 EndpointSlice",
}
"""Warnings that every response about these resources carries."""


class Pipeline:
    """Answers requests. All state is in `core`."""

    def __init__(self, core: Core) -> None:
        self._core = core
        self._name = new_uid(core.host.rng)[:24].encode()
        self._numbers = count(1)
        self._throttle = CpuThrottle(core.host.processor_seconds)
        self._impersonator = Impersonator(core.authorizer)

    async def handle(self, request: Request) -> Answer:
        """Return the response to a request. Never raises because of what a client sent."""
        core = self._core
        audit, metrics = core.audit, core.metrics
        started = trio.current_time()
        request.received_at = core.now()
        info = request_info(request)
        at_work = _AT_WORK.get(info.verb, "mutating")
        try:
            if at_work:
                metrics.at_work[at_work] += 1
            writes = request.method not in ("GET", "HEAD")
            is_guarded = core.config.holds_requests and core.availability.concerns(writes=writes)
            if is_guarded and not info.path.startswith(_DIAGNOSTIC):
                serve = partial(self._answer, request, info)
                answer = await core.availability.guard(serve, writes=writes)
            else:
                answer = await self._answer(request, info)
        except* _ANSWERED as errors:  # a group, if the handler has started tasks
            answer = _refusal(as_api_error(errors, f"{request.method} {request.path!r}"))
        finally:
            if at_work:
                metrics.at_work[at_work] -= 1
        status = answer.status if not isinstance(answer, UpgradeResponse) else 101
        kind = core.kinds.find(info.group, info.version, info.resource)
        if isinstance(answer, StreamResponse):
            answer.endless = info.subresource in _ENDLESS
        if not isinstance(answer, Response) and (not at_work or info.subresource in _ENDLESS):
            answer.run = metrics.counting(info, kind, answer.run)
        seconds = trio.current_time() - started
        metrics.observe(
            info,
            kind,
            status,
            (seconds, len(answer.body)) if at_work and isinstance(answer, Response) else None,
            applied=info.verb == "patch" and b"apply" in request.headers.get(b"content-type", b""),
            dry_run=bool(request.query_string) and "dryRun" in request.query,
        )
        if audit is not None:
            audit.end(request, info, answer)
        if request.audit is None:  # without an audit event the response still gets an Audit-Id
            ident = request.headers.get(b"audit-id")
            ident = ident or b"%b%012x" % (self._name, next(self._numbers))
            answer.headers += ((b"Audit-Id", ident[:IDENT_MAX]),)
        if not isinstance(answer, UpgradeResponse):
            answer.headers += _date(int(request.received_at + seconds))
        if isinstance(answer, Response) and may_need_rewriting(request):
            with core.connections.downloads.holding(len(answer.body)):
                return await indented(request, await translated(request, answer))
        return answer

    async def serve_as(self, request: Request, user: User) -> Answer:
        """Serve an internal request, skipping authorization, metrics and auditing."""
        try:
            answer = await self._serve(request, request_info(request), user)
        except* _ANSWERED as errors:
            answer = _refusal(as_api_error(errors, f"{request.method} {request.path!r}"))
        return answer

    async def _answer(self, request: Request, info: RequestInfo) -> Answer:
        core = self._core
        if request.query_string and info.verb not in _LONG and info.subresource not in _ENDLESS:
            request.seconds = _seconds_given(request)
        try:
            user = await self._identify(request, info)
        except ApiError:
            if not await self._has_caught_up():
                raise
            user = await self._identify(request, info)
        seat = await core.flow.take_seat(user, info, len(request.body))
        try:
            answer = await self._throttle.run(user.name, self._serve(request, info, user))
            if seat is not None:
                answer.headers += seat.told
            return answer
        finally:
            if seat is not None:
                seat.leave()

    async def _serve(self, request: Request, info: RequestInfo, user: User) -> Answer:
        core = self._core
        about = _group_version(info)
        remote = None if about is None else core.remotes.find(*about)
        if remote is not None:
            if info.path.startswith(_DOCUMENTS):
                user = AGGREGATOR
            return await self._pass_on(request, info, user, remote)
        if not info.resource:
            if about is not None and not core.kinds.serves(*about):
                await self._has_caught_up()
            elif info.path.startswith(_DISCOVERY) and not core.availability.silent_seconds:
                # The client may have seen a CRD become Established through another server.
                with trio.move_on_after(DISCOVERY_WAIT_SECONDS):
                    await self._has_caught_up()
            return await serve_path(core, request, info)
        kind = core.kinds.find(info.group, info.version, info.resource)
        if kind is None:
            kind = await self._new_kind(info)
        handler = route(kind, info)
        call = Call(core, request, info, user, kind)
        if outdated := DEPRECATED.get(kind.resource) or core.kinds.deprecation(kind):
            call.warn(outdated)
            call.annotate("k8s.io/deprecated", "true")
            core.metrics.deprecated.add((kind.group, kind.version, kind.plural, info.subresource))
        try:
            if request.query_string and info.subresource not in _ENDLESS:
                check_write_options(call)
            answer = await self._within_its_time(handler, call)
        except ApiError as error:
            answer = _refusal(error)
        if call.warnings:
            answer.headers += call.headers()
        return answer

    async def _new_kind(self, info: RequestInfo) -> Kind:
        """Look up a kind that was just defined through another server. Raises ApiError 404."""
        await self._has_caught_up()
        kind = self._core.kinds.find(info.group, info.version, info.resource)
        if kind is None:
            raise unknown_path(info.group)
        return kind

    async def _pass_on(
        self, request: Request, info: RequestInfo, user: User, remote: Service
    ) -> Answer:
        core = self._core
        if info.verb in _LONG or is_upgrade(request.headers):
            return await pass_to_server(core, request, user, remote)
        with trio.move_on_after(core.config.request_seconds):
            return await pass_to_server(core, request, user, remote)
        raise _too_late()

    def _within_its_time(self, handler: Handler, call: Call) -> Awaitable[Answer]:
        config, info = self._core.config, call.info
        given, most = call.request.seconds, config.request_seconds
        is_brief = info.verb not in _LONG and info.subresource not in _ENDLESS
        if is_brief and info.verb in _WRITES and config.write_seconds < min(given or most, most):
            return _within(config.write_seconds, handler, call, _WRITE_TIMEOUT)
        if 0 < given < most:
            return _within(given, handler, call)
        if info.verb not in _UNBOUNDED or (is_brief and config.store_seconds > most):
            return _within(most, handler, call)
        return handler(call)

    async def _has_caught_up(self) -> bool:
        """Bring the watch cache up to date. Returns whether that has changed it.

        A permission that was granted through another server may not have arrived here yet. Before a
        refusal, the check is therefore repeated with fresh state, if there is any.
        """
        before = self._core.watch_cache.revision
        try:
            return await self._core.watch_cache.wait_fresh() != before
        except ApiError:
            return False

    async def _identify(self, request: Request, info: RequestInfo) -> User:
        """Return the user if they may make this request. Raises ApiError 401 or 403."""
        core = self._core
        user = await core.authenticator.authenticate(request, request.received_at)
        if core.audit is not None:
            core.audit.begin(request, info, user)
        asked = attributes_of(info)
        wanted = wanted_user(request)
        if wanted is not None:
            request.impersonator = user
            user, constraint = await self._impersonator.become(user, wanted, asked)
            if request.audit is not None:
                request.audit.as_user(user, constraint)
        decision = await core.authorizer.decide(user, asked)
        if core.audit is not None:
            core.audit.decided(request, decision)
        if not decision.allowed:
            raise refusal(user, asked, decision.reason)
        return user


@lru_cache(maxsize=1)
def _date(second: int) -> tuple[tuple[bytes, bytes]]:
    return ((b"Date", formatdate(second, usegmt=True).encode()),)


async def _within(seconds: float, handler: Handler, call: Call, limit: str = _TIMEOUT) -> Answer:
    with trio.CancelScope(deadline=trio.current_time() + seconds):
        return await handler(call)
    raise _too_late(limit)


def _group_version(info: RequestInfo) -> tuple[str, str] | None:
    """Return the group and version that a request for resources, discovery or OpenAPI is about."""
    if info.resource:
        return info.group, info.version
    if info.path.startswith(("/apis/", _DOCUMENTS)):
        parts = info.path.removeprefix(_DOCUMENTS).strip("/").split("/")
        if len(parts) == 3 and parts[0] == "apis":
            return parts[1], parts[2]
    return None


def _seconds_given(request: Request) -> float:
    """Return the `timeout` query parameter in seconds, or 0 if there is none.

    Raises ApiError 400.
    """
    text = request.query.get("timeout", ("",))[0]
    try:
        return parse_duration(text) if text else 0
    except ValueError as error:
        raise bad_request(f"invalid timeout specified in the request URL - {error}") from None


def _too_late(limit: str = _TIMEOUT) -> ApiError:
    text = f"Timeout: request did not complete within {limit}"
    return ApiError(504, "Timeout", text, {})


def _refusal(error: ApiError) -> Response:
    if error.reason == PAGE_NOT_FOUND:
        plain = b"text/plain; charset=utf-8", ((b"X-Content-Type-Options", b"nosniff"),)
        return Response(404, b"404 page not found\n", *plain)
    headers: tuple[tuple[bytes, bytes], ...] = ()
    if error.retry_after:
        headers = ((b"Retry-After", str(error.retry_after).encode()),)
    if isinstance(error, OutOfRotation):
        headers += ((b"Connection", b"close"),)
    return json_response(error.code, error.to_status(), headers)
