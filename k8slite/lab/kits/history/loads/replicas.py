"""Reads the server of each pod at the end of a `set` load, and compares it with the primary."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable, Mapping
from collections.abc import Set as AbstractSet
from typing import Any, Final

import attrs
import trio

from k8slite.api import meta
from k8slite.api.kinds import by_gvk
from k8slite.lab.journal import Note
from k8slite.lab.journal.application_records import MemberRead
from k8slite.lab.targets.pods import PodInfo
from k8slite.lab.workloads.application.load import for_each
from k8slite.lab.workloads.application.pool import Client, Pool
from k8slite.lab.workloads.application.protocol import Answer, Operation
from raftkv.base.starvation import stretched

READ_SECONDS: Final = 15.0
ROUND_SECONDS: Final = 1.0
NOTE_SECONDS: Final = 5.0
UNREADABLE_SECONDS: Final = 3.0
"""How long to retry a pod that may run no member, such as a proxy among the application's pods."""
OPERATOR_SECONDS: Final = 120.0
"""The time to recreate an operator's pods. The runner has waited only for built-in workloads."""
GONE: Final = "its pod was not recreated"

Values = AbstractSet[Any]


@attrs.define
class Replicas:
    """Needs a built-in client, which can read one server. Its reads are no part of the history."""

    _pool: Pool
    _read: Operation
    _expected: list[str] = attrs.Factory(list)
    """The pods before the first fault, if all of them are known to be members."""

    _last: dict[str, tuple[float, Values]] = attrs.field(factory=dict, kw_only=True)
    """When each member last answered a read since the healing, and with which values."""

    async def _ask(self, client: Client) -> Answer:
        answer = (await self._pool.peek(client, self._read, READ_SECONDS)).answer
        if answer.outcome == "ok":
            self._last[client.pod] = (self._pool.journal.now(), set(answer.value or ()))
        return answer

    def saw_healing(self) -> None:
        """Forget the reads so far, since a member that has yet to rejoin is expected to differ."""
        self._last.clear()

    async def compare(
        self,
        read_primary: Callable[[], Awaitable[Values | None]],
        seconds: float,
        skipped: Callable[[Values, Values], Values],
        is_final: Callable[[MemberRead], bool],
    ) -> None:
        """Wait up to `seconds` until each member has exactly the primary's data, and record it.

        `skipped` selects the missing values that are older than some of the found ones.
        A member whose difference `is_final` is not waited for.
        """
        pool = self._pool
        began = pool.journal.now()
        noted = began
        states: dict[str, MemberRead] = {}
        if self._expected and any(map(_has_operator, pool.listed)):
            seconds += OPERATOR_SECONDS
        is_overdue = False
        awaited: list[MemberRead] = []
        try:
            while not is_overdue:
                pods = {pod.key: pod for pod in pool.listed if pod.is_active}
                if found := await self._round(pods, read_primary, skipped, states):
                    states = found
                    waited = pool.journal.now() - began
                    awaited = [
                        s for s in found.values() if self._is_awaited(s, pods.get(s.pod), waited)
                    ]
                    if all(map(is_final, awaited)):
                        break
                now = pool.journal.now()
                limit = stretched(seconds if states else min(seconds, READ_SECONDS))
                is_overdue = now > began + limit
                if awaited and now > noted + NOTE_SECONDS:
                    noted = now
                    pool.journal.write(Note(now, _waiting_for(awaited, began + limit - now)))
                await trio.sleep(0 if is_overdue else ROUND_SECONDS / 2)
        finally:  # an interrupted run also reports what it has found
            for state in states.values():
                cut_short = state in awaited and not is_overdue
                pool.journal.write(state._replace(waited=state.t - began, cut_short=cut_short))

    async def _round(
        self,
        pods: Mapping[str, PodInfo],
        read_primary: Callable[[], Awaitable[Values | None]],
        skipped: Callable[[Values, Values], Values],
        earlier: Mapping[str, MemberRead],
    ) -> dict[str, MemberRead]:
        """Compare each member once. Returns nothing if the primary cannot be read."""
        pool = self._pool

        async def ask(client: Client) -> tuple[str, Answer]:
            return client.pod, await self._ask(client)

        answers = dict(await for_each(map(pool.direct, pods), ask))
        # The primary is read last, so a late write cannot look like a surplus of a replica.
        reference = await read_primary()
        if reference is None:
            return {}
        now = pool.journal.now()
        states = []
        for key, pod in pods.items():
            error = "" if answers[key].outcome == "ok" else answers[key].reason
            is_ready = meta.condition_is(pod.obj, "Ready")
            states.append(MemberRead(now, pool.load, key, is_ready, error=error))
        absent = [key for key in self._expected if key not in pods]
        for key in absent[: max(0, len(self._expected) - len(pods))]:
            states.append(MemberRead(now, pool.load, key, ready=False, error=GONE))
        return {s.pod: self._compared(s, reference, skipped, earlier.get(s.pod)) for s in states}

    def _compared(
        self,
        state: MemberRead,
        reference: Values,
        skipped: Callable[[Values, Values], Values],
        before: MemberRead | None,
        /,
    ) -> MemberRead:
        """Add how the member's last answer differs, even if it has stopped answering since."""
        state = state._replace(total=len(reference))
        if state.pod not in self._last:
            return state
        t, found = self._last[state.pod]
        missing = reference - found
        state = state._replace(
            missing=len(missing),
            extra=len(found - reference),
            skipped=tuple(sorted(skipped(missing, found & reference))),
            last_answer=t if state.error else 0.0,
        )
        if before and (before.missing, before.extra) == (state.missing, state.extra):
            return state._replace(unchanged=before.unchanged + state.t - before.t)
        return state

    def _is_awaited(self, state: MemberRead, pod: PodInfo | None, waited: float) -> bool:
        if not state.error:
            return bool(state.missing or state.extra) and (state.ready or bool(self._expected))
        if not self._expected:
            return state.ready and waited < UNREADABLE_SECONDS
        return pod is None or not _is_crash_looping(pod)


def _waiting_for(awaited: Iterable[MemberRead], left: float) -> str:
    def describe(read: MemberRead) -> str:
        name = read.pod.partition("/")[2]
        if read.error:
            return f"{name} cannot be read"
        return f"{name} differs ({read.missing:,} missing, {read.extra:,} extra)"

    members = "; ".join(map(describe, awaited))
    return f"wait up to {max(0.0, left):.0f}s more until all members agree: {members}"


def _has_operator(pod: PodInfo) -> bool:
    owners = pod.obj["metadata"].get("ownerReferences") or ()
    return any(not by_gvk(owner["apiVersion"], owner["kind"]) for owner in owners)


def _is_crash_looping(pod: PodInfo) -> bool:
    statuses = pod.obj.get("status", {}).get("containerStatuses") or ()
    waiting = (s.get("state", {}).get("waiting", {}) for s in statuses if s["restartCount"] > 2)
    return any(state.get("reason") == "CrashLoopBackOff" for state in waiting)
