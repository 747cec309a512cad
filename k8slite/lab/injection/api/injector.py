"""Applies API faults to requests from the targeted identities."""

from __future__ import annotations

from collections import deque
from collections.abc import Collection
from contextlib import suppress
from itertools import count
from math import inf
from typing import Final

import attrs
import trio

from k8slite.api.kinds import Kind
from k8slite.api.status import ApiError, internal, service_unavailable, too_many_requests
from k8slite.apiserver.http.message import Request, Response, json_response
from k8slite.apiserver.http.request_info import RequestInfo, request_info
from k8slite.apiserver.user import User
from k8slite.lab.faults.api_faults import FOREIGN
from k8slite.lab.faults.api_requests import ApiRequest
from k8slite.lab.injection.api.board import FaultTable, StoredFault
from k8slite.lab.injection.api.control import FaultEndpoints
from k8slite.lab.injection.api.effects import answered, described, previewed
from k8slite.lab.injection.api.gate import Gate
from k8slite.lab.injection.api.identities import identify, kind_of, names_of
from k8slite.lab.injection.api.past import read_past
from k8slite.lab.injection.api.server_access import CONTROL_PATH, Answer, ServerAccess
from k8slite.lab.injection.api.watches import Watches, reaches

REQUESTS_MAX: Final = 10_000
"""How many requests a server remembers, of all recorded identities together."""
KEPT_SECONDS: Final = 3600.0
"""How long the evidence of a fault outlives it, unless it is healed."""
CONFLICT_SECONDS: Final = 0.03
"""The time between the other party's change and the write, in which watches hear of the former."""
ATTEMPTS_MAX: Final = 5
_POD: Final = "authentication.kubernetes.io/pod-name"
_REFUSALS: Final = {
    429: too_many_requests("Too many requests, please try again later."),
    500: internal("etcdserver: leader changed"),
    503: service_unavailable("the server is currently unable to handle the request"),
}
_TIMEOUT: Final = ApiError(
    504, "Timeout", "Timeout: request did not complete within the allotted timeout", {}
)


@attrs.define
class _Exchange:
    """One request of a recorded identity, while it is handled."""

    request: Request
    info: RequestInfo
    kind: Kind | None
    user: User
    seen: ApiRequest
    preview: ApiRequest | None = None
    hit_by: dict[str, StoredFault] = attrs.field(factory=dict)
    """The faults that this request has fired or suffered, by perturbation."""


class ApiInjector:
    """Records the requests that one API server gets, and applies the stored faults to them."""

    def __init__(self, parts: ServerAccess, gates: Collection[Gate]) -> None:
        self._parts = parts
        self._board = FaultTable(parts)
        self._requests: deque[ApiRequest] = deque(maxlen=REQUESTS_MAX)
        self._numbers = count(1)
        self._control = FaultEndpoints(parts, self._board, self._requests)
        self.watches = Watches(parts, self._board, gates)

    async def review(self) -> float:
        """Act on changed and ended faults. Returns the seconds until it is needed again."""
        self._board.announce()
        await self.watches.break_due()
        now = self._parts.host.now()
        due = inf
        for aimed in list(self._board.all().values()):
            if now >= aimed.end + KEPT_SECONDS:
                with suppress(ApiError):
                    await self._board.remove(aimed.id)
            else:
                due = min(due, aimed.end if now < aimed.end else aimed.end + KEPT_SECONDS)
        self._board.announce()
        return max(0.001, due - self._parts.host.now())

    async def handle(self, request: Request) -> Answer:
        """Return the response. Raises BrokenResourceError to reset the connection or stream."""
        parts = self._parts
        if request.path.startswith(CONTROL_PATH):
            try:
                return json_response(200, await self._control.answer(request))
            except ApiError as error:
                return _refusal(error)
        info = request_info(request)
        user = await identify(parts, request, info)
        if not self._board.knows(user.name):
            return await parts.handle(request)
        request.received_at, kind = parts.host.now(), kind_of(parts, info)
        # A zombie's write must arrive although its sender gave up, and every effect is recorded.
        request.outlives_client = request.method not in ("GET", "HEAD")
        exchange = _Exchange(request, info, kind, user, described(request, info, kind, user))
        try:
            answer = await self._disturb(exchange)
        finally:
            faults = tuple(exchange.hit_by)
            self._requests.append(
                attrs.evolve(exchange.seen, number=next(self._numbers), faults=faults)
            )
        if crash := exchange.hit_by.get("crash-after-write"):
            await self._board.wait_for_end(crash)
        if answer is None:
            raise trio.BrokenResourceError("a fault of the API resets the connection")
        return answer

    async def _disturb(self, exchange: _Exchange) -> Answer | None:
        """Handle a request under the faults of its user. None stands for no answer."""
        hit_by = exchange.hit_by
        if await self._suffers(exchange, "crash-after-write"):
            return None
        for aimed in self._board.of(exchange.user.name):
            with suppress(ApiError):  # without a store, the request has trouble enough
                await self._try_trigger(exchange, aimed)
        if await self._suffers(exchange, "absence"):
            return None
        if zombie := await self._suffers(exchange, "zombie-leader"):
            await self._board.wait_for_end(zombie)
        if refusal := hit_by.get("refusal"):
            exchange.seen = attrs.evolve(exchange.seen, status=refusal.fault.status)
            return _refusal(_REFUSALS[refusal.fault.status])
        answer = await self._serve(exchange)
        if "crash-after-write" in hit_by:
            await self._kill_pod(exchange.user)
        elif (lost := hit_by.get("lost-reply")) is None:
            return answer
        elif not lost.fault.reset:
            exchange.seen = attrs.evolve(exchange.seen, status=_TIMEOUT.code)
            return _refusal(_TIMEOUT)
        exchange.seen = attrs.evolve(exchange.seen, status=0)
        return None

    async def _serve(self, exchange: _Exchange) -> Answer:
        parts, request, kind, seen = self._parts, exchange.request, exchange.kind, exchange.seen
        since, answer = parts.watch_cache.revision, None
        may_be_old = seen.any_version and seen.verb in ("get", "list", "watch")
        if kind and may_be_old and (past := await self._suffers(exchange, "time-travel")):
            revision = past.fault.revision or past.added
            answer = await read_past(parts, request, exchange.info, kind, revision)
        if answer is None:
            answer = await parts.handle(request)
        exchange.seen = await answered(parts, request, seen, kind, answer, since)
        return answer

    async def _suffers(self, exchange: _Exchange, perturbation: str) -> StoredFault | None:
        """The lasting fault of this kind that affects the request, which is counted as a hit."""
        for aimed in self._board.of(exchange.user.name):
            fault = aimed.fault
            if fault.perturbation != perturbation or not reaches(aimed, exchange.seen.credential):
                continue
            if not fault.watches or fault.watches.lower() in names_of(exchange.kind):
                exchange.hit_by[perturbation] = aimed
                await self._board.count_hit(aimed)
                return aimed
        return None

    async def _try_trigger(self, exchange: _Exchange, aimed: StoredFault) -> None:
        """Count the request if it fits the trigger of a fault, and fire the fault if it is due."""
        fault, seen, parts = aimed.fault, exchange.seen, self._parts
        if _is_spent(aimed) or not fault.matches(seen, names_of(exchange.kind)):
            return
        if fault.needs_preview:
            exchange.preview = exchange.preview or await previewed(
                parts, exchange.request, seen, exchange.kind, exchange.user
            )
            if not fault.matches_effect(exchange.preview):
                return
        fires = False

        def advance(state: StoredFault) -> StoredFault:
            nonlocal fires
            fires = not _is_spent(state) and state.matches + 1 >= fault.nth
            if _is_spent(state):
                return state
            state = attrs.evolve(state, matches=state.matches + 1)
            if fires and not state.fired:
                state = attrs.evolve(state, trigger=seen.action, credential=seen.credential)
                state = state.fire(parts.watch_cache.revision, parts.host.now())
            is_hit = fault.perturbation in ("refusal", "lost-reply", "crash-after-write")
            return attrs.evolve(state, hits=state.hits + (fires and is_hit))

        fired = await self._board.update(aimed.id, advance)
        if fired is not None and fires:
            exchange.hit_by[fault.perturbation] = fired
            if fault.perturbation == "conflict" and await self._interfere(exchange, fault.change):
                await self._board.count_hit(fired)
                await trio.sleep(CONFLICT_SECONDS)

    async def _interfere(self, exchange: _Exchange, change: str) -> bool:
        """Change the object of a request as another party. Returns whether that has happened."""
        path = exchange.info.path.rstrip("/")
        if exchange.info.subresource:
            path = path.rpartition("/")[0]
        for _ in range(ATTEMPTS_MAX):
            status, obj = await self._parts.call("GET", path)
            if status != 200:
                break
            metadata = obj["metadata"]
            version = metadata["resourceVersion"]
            finalizers = metadata.get("finalizers", [])
            others = [each for each in finalizers if each != FOREIGN]
            patch: dict[str, object] = {"labels": {FOREIGN: version}}
            if change == "remove-finalizer" and FOREIGN in finalizers:
                patch = {"finalizers": others}
            elif change == "finalizer" and "deletionTimestamp" not in metadata:
                patch = patch if FOREIGN in finalizers else {"finalizers": [*others, FOREIGN]}
            body = {"metadata": {**patch, "resourceVersion": version}}
            status, _ = await self._parts.call("PATCH", path, patch=body)
            if status != 409:
                return status == 200
        return False

    async def _kill_pod(self, user: User) -> None:
        """Delete the pod to which the user's token is bound, if there is one, without grace."""
        if user.name.startswith("system:serviceaccount:"):
            for pod in user.extra.get(_POD, ()):
                path = f"/api/v1/namespaces/{user.name.split(':')[2]}/pods/{pod}"
                await self._parts.call("DELETE", path, {"gracePeriodSeconds": "0"})


def _is_spent(aimed: StoredFault) -> bool:
    """Whether no further request can fire the fault."""
    fault = aimed.fault
    if not fault.per_request:
        return bool(aimed.fired)
    return fault.lasts is None and aimed.matches >= fault.nth + fault.times - 1


def _refusal(error: ApiError) -> Response:
    retry = ((b"Retry-After", b"%d" % error.retry_after),) if error.retry_after else ()
    return json_response(error.code, error.to_status(), retry)
