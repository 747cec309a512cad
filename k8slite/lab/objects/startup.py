"""Follows workloads while they start, to say what they wait for and when to give up."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterable, Sequence
from typing import Final

import attrs
import trio

from k8slite.api import meta
from k8slite.api.kinds import KIND, PODS
from k8slite.api.meta import Obj
from k8slite.client.client import Client
from k8slite.client.errors import REQUEST_ERRORS
from k8slite.lab.journal.fatal_errors import fatal_lines
from k8slite.lab.journal.secrets.foreign import redacted
from k8slite.lab.objects.blockers import Blocker, ClusterState, Outlook

WORKLOADS: Final = (
    "horizontalpodautoscalers.autoscaling", "deployments.apps", "replicasets.apps",
    "statefulsets.apps", "daemonsets.apps", "replicationcontrollers", "jobs.batch", "pods",
)  # fmt: skip
RBAC: Final = tuple(
    f"{plural}.rbac.authorization.k8s.io"
    for plural in ("roles", "clusterroles", "rolebindings", "clusterrolebindings")
)
LOOK_SECONDS: Final = 10.0
FINAL_SECONDS: Final = 15.0
"""How long a blocker must look final. Statuses lag behind, and controllers retry with a delay."""
PAUSE_SECONDS: Final = 5.0
HOPELESS: Final = "and waiting longer would not help"
LOG_LINES: Final = 3
SEARCHED_LINES: Final = 200
"""How far before the end of a log to look for the error that ended its program."""
LINE_LENGTH_MAX: Final = 200
NAMED_MAX: Final = 3


async def list_all(client: Client, resources: Iterable[str]) -> list[Obj]:
    """List these built-in resources in all namespaces. Raises REQUEST_ERRORS."""
    return [
        {**obj, "apiVersion": kind.api_version, "kind": kind.kind}
        for kind in map(KIND.__getitem__, resources)
        for obj in (await client.list(kind)).items
    ]


@attrs.define
class Startup:
    """Remembers the last blockers, because a failed `helm install --atomic` deletes its pods."""

    _client: Client
    _is_awaited: Callable[[Obj], bool]
    """Whether the wait is for this workload or bare pod."""
    reason: str = ""
    is_hopeless: bool = False
    _final_since: dict[str, float] = attrs.Factory(dict)
    _looked_at: float = attrs.Factory(trio.current_time)
    _looks: int = 0

    def explain(self, problem: str) -> str:
        return problem if self.reason in problem else f"{problem} ({self.reason})"

    async def is_time_to_tell(self) -> bool:
        """Look again if the last look is old. Every second look is worth a progress line."""
        if trio.current_time() < self._looked_at + PAUSE_SECONDS:
            return False
        await self.look()
        self._looked_at = trio.current_time()
        self._looks += 1
        return self._looks % 2 == 0

    async def look(self) -> None:
        """Update `reason` and `is_hopeless`, if the API answers."""
        with contextlib.suppress(*REQUEST_ERRORS), trio.move_on_after(LOOK_SECONDS):
            resources = (*WORKLOADS, *RBAC, "persistentvolumeclaims", "events")
            state = ClusterState(await list_all(self._client, resources))
            awaited = [b for b in state.blockers if self._is_awaited(state.workload_of(b.obj))]
            now = trio.current_time()
            final = (meta.uid(blocker.obj) for blocker in awaited if state.is_final(blocker))
            self._final_since = {uid: self._final_since.get(uid, now) for uid in final}
            self.is_hopeless = now - min(self._final_since.values(), default=now) >= FINAL_SECONDS
            by_workload: dict[str, Blocker] = {}
            for blocker in (*awaited, *(b for b in state.blockers if b.outlook < Outlook.TIME)):
                by_workload.setdefault(meta.uid(state.workload_of(blocker.obj)), blocker)
            if by_workload or any(obj["kind"] == "Pod" for obj in state.objects):
                named = list(by_workload.values())[:NAMED_MAX]
                self.reason = "; ".join([f"{b}{await self._log_of(b)}" for b in named])

    async def _log_of(self, blocker: Blocker) -> str:
        path = PODS.path(meta.namespace(blocker.obj), meta.name(blocker.obj), "log")
        has_exited = blocker.outlook is not Outlook.TIME
        count = SEARCHED_LINES if has_exited else LOG_LINES
        for previous in ("false", "true") if blocker.container else ():
            query = f"container={blocker.container}&tailLines={count}&previous={previous}"
            with contextlib.suppress(*REQUEST_ERRORS), trio.move_on_after(LOOK_SECONDS / 5):
                response = await self._client.raw("GET", f"{path}?{query}")
                lines = response.body.decode(errors="replace").strip().splitlines()
                lines = list(map(redacted, lines))
                if response.status == 200 and lines:
                    return f", and its log {_quoted(lines)}"
        return ""


def _quoted(log: Sequence[str]) -> str:
    """The end of a log, unless a stack trace or an orderly shutdown has followed the error."""
    fatal = fatal_lines(log)
    if fatal and fatal[0] < len(log) - LOG_LINES:
        return f"says: {' | '.join(_shortened(log[at]) for at in fatal)}"
    return f"ends with: {' | '.join(map(_shortened, log[-LOG_LINES:]))}"


def _shortened(line: str) -> str:
    """Cut a line between words, since half of a password would not be recognized and hidden."""
    is_short = len(line) <= LINE_LENGTH_MAX
    return line.strip() if is_short else f"{line[:LINE_LENGTH_MAX].rpartition(' ')[0]} ..."
