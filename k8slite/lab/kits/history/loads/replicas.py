"""Reads the server of each pod at the end of a `set` load, and compares it with the primary."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from collections.abc import Set as AbstractSet
from typing import Any, Final

import attrs
import trio

from k8slite.api import meta
from k8slite.api.kinds import by_gvk
from k8slite.lab.journal.application_records import (
    MemberRead,
)
from k8slite.lab.targets.pods import PodInfo
from k8slite.lab.workloads.application.load import for_each
from k8slite.lab.workloads.application.pool import Client, Pool
from k8slite.lab.workloads.application.protocol import Answer, Operation
from raftkv.base.starvation import stretched

READ_SECONDS: Final = 15.0
ROUND_SECONDS: Final = 1.0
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

    async def _ask(self, client: Client) -> Answer:
        return (await self._pool.peek(client, self._read, READ_SECONDS)).answer

    async def compare(
        self, read_primary: Callable[[], Awaitable[Values | None]], seconds: float
    ) -> None:
        """Wait up to `seconds` until each member has exactly the primary's data, and record it."""
        pool = self._pool
        began = pool.journal.now()
        states: dict[str, MemberRead] = {}
        if self._expected and any(map(_has_operator, pool.listed)):
            seconds += OPERATOR_SECONDS

        async def ask(client: Client) -> tuple[str, Answer]:
            return client.pod, await self._ask(client)

        while True:
            pods = {pod.key: pod for pod in pool.listed if pod.is_active}
            answers = dict(await for_each(map(pool.direct, pods), ask))
            # The primary is read last, so a late write cannot look like a surplus of a replica.
            reference = await read_primary()
            now = pool.journal.now()
            if reference is not None:
                earlier = states
                states = {
                    key: self._state(pod, answers[key], reference, earlier.get(key))
                    for key, pod in pods.items()
                }
                absent = [key for key in self._expected if key not in pods]
                for key in absent[: max(0, len(self._expected) - len(pods))]:
                    states[key] = MemberRead(now, pool.load, key, ready=False, error=GONE)
                awaited = (
                    self._is_awaited(s, pods.get(s.pod), now - began) for s in states.values()
                )
                if not any(awaited):
                    break
            if now > began + stretched(seconds if states else min(seconds, READ_SECONDS)):
                break
            await trio.sleep(ROUND_SECONDS / 2)
        for state in states.values():
            pool.journal.write(state._replace(waited=state.t - began))

    def _state(
        self, pod: PodInfo, answer: Answer, reference: Values, before: MemberRead | None
    ) -> MemberRead:
        now = self._pool.journal.now()
        is_ready = meta.condition_is(pod.obj, "Ready")
        state = MemberRead(now, self._pool.load, pod.key, is_ready, len(reference))
        if answer.outcome != "ok":
            return state._replace(error=answer.reason)
        found = set(answer.value)
        state = state._replace(missing=len(reference - found), extra=len(found - reference))
        if before and (before.missing, before.extra) == (state.missing, state.extra):
            return state._replace(unchanged=before.unchanged + now - before.t)
        return state

    def _is_awaited(self, state: MemberRead, pod: PodInfo | None, waited: float) -> bool:
        if not state.error:
            return bool(state.missing or state.extra) and (state.ready or bool(self._expected))
        if not self._expected:
            return state.ready and waited < UNREADABLE_SECONDS
        return pod is None or not _is_crash_looping(pod)


def _has_operator(pod: PodInfo) -> bool:
    owners = pod.obj["metadata"].get("ownerReferences") or ()
    return any(not by_gvk(owner["apiVersion"], owner["kind"]) for owner in owners)


def _is_crash_looping(pod: PodInfo) -> bool:
    statuses = pod.obj.get("status", {}).get("containerStatuses") or ()
    waiting = (s.get("state", {}).get("waiting", {}) for s in statuses if s["restartCount"] > 2)
    return any(state.get("reason") == "CrashLoopBackOff" for state in waiting)
