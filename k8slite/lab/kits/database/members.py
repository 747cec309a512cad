"""Reads and writes each member of a database directly, beside the clients of its load."""

from __future__ import annotations

import math
import os
from collections.abc import Awaitable, Callable, Sequence
from pathlib import PurePosixPath
from typing import Final

import attrs
import trio

from k8slite.api.meta import Obj
from k8slite.lab.journal.application_records import (
    MemberRolledBack,
    MemberSettings,
    Replicated,
    ReplicationLag,
)
from k8slite.lab.kits.history.loads.replicas import ROUND_SECONDS, Replicas, Values
from k8slite.lab.targets.pods import PodInfo
from k8slite.lab.workloads.application.load import for_each
from k8slite.lab.workloads.application.pool import Client
from k8slite.lab.workloads.application.protocol import Answer, Operation
from k8slite.lab.workloads.application.status import ANSWER_SECONDS, STATUS, Status
from raftkv.base.starvation import stretched

WRITE_SECONDS: Final = 0.1
REFUSED_SECONDS: Final = 0.5
SEED_SECONDS: Final = 30.0
STATUS_SECONDS: Final = 15.0
"""How long to retry a member that does not tell its settings."""
LAG_SECONDS_MAX: Final = 60.0
"""How long the first fault waits for the load to reach every member."""
PERSISTENT: Final = ("persistentVolumeClaim", "hostPath")

Locate = Callable[[PodInfo], Awaitable[Sequence[str]]]


@attrs.define
class Members(Replicas):
    """Tracks which members have which writes. Their reads are no part of the history."""

    _holders: dict[int, set[str]] = attrs.Factory(dict)
    _everywhere: set[int] = attrs.Factory(set)
    _written: dict[int, float] | None = None
    """When each of the load's writes was acknowledged. It is kept only until the first fault."""
    _lags: dict[str, float] = attrs.Factory(dict)
    _reached: set[str] = attrs.Factory(set)
    """The members that have been seen with one of these writes."""
    _stop: trio.Event = attrs.Factory(trio.Event)
    _running: trio.Lock = attrs.Factory(trio.Lock)

    async def prepare(self, engine: str, seed: Values, locate: Locate | None = None) -> None:
        """Record the settings, and give the members some time to receive the first writes.

        `locate` finds the data of a server that does not say where it is. Without an `engine`, the
        client is the user's, which knows no settings.
        """
        pool = self._pool
        self._expected = pool.pods
        deadline = trio.current_time() + stretched(SEED_SECONDS)

        async def wait_for_seed(client: Client) -> None:
            while not await self._has_seed(client, seed):
                if trio.current_time() > deadline:
                    break
                await trio.sleep(REFUSED_SECONDS)
            status = await self._status_of(client) if engine else Status("peer")
            pod = next((pod for pod in pool.listed if pod.key == client.pod), None)
            spec = pod.obj["spec"] if pod else {}
            directory = status.directory
            if pod and locate and not directory:
                directory = _least_safe(spec, await locate(pod))
            volumes = _data_volumes(spec, directory)
            pool.journal.write(
                MemberSettings(
                    pool.journal.now(),
                    pool.load,
                    client.pod,
                    engine,
                    status.settings,
                    persistent=_is_persistent(volumes),
                    unmounted="" if volumes else directory,
                    host_path=_host_path(volumes),
                )
            )

        await for_each(map(pool.direct, pool.pods), wait_for_seed)
        self._written = {}

    async def _has_seed(self, client: Client, seed: Values) -> bool:
        return seed <= set((await self._look(client)).value or ())

    async def _status_of(self, client: Client) -> Status:
        """Ask until the member answers, since its settings decide whether a loss is tolerated."""
        deadline = trio.current_time() + stretched(STATUS_SECONDS)
        while True:
            reply = await self._pool.peek(client, STATUS, ANSWER_SECONDS)
            status: Status = reply.answer.value or Status("denied")
            if status.role != "denied" or trio.current_time() > deadline:
                return status
            await trio.sleep(REFUSED_SECONDS)

    def saw(self, operation: Operation, answer: Answer) -> None:
        """Note a call of the load's own clients, by which the replication lag is measured."""
        if self._written is not None and answer.outcome == "ok" and operation.f == "add":
            self._written[operation.value] = trio.current_time()

    async def outlast_lag(self) -> None:
        """Wait until the load has reached every member, and record how far behind they are.

        A failover can lose only what was written, so a shorter load would understate the loss.
        """
        replicated = self._expected if len(self._expected) > 1 else []
        with trio.move_on_after(stretched(LAG_SECONDS_MAX)):
            while not self._reached.issuperset(replicated):
                await trio.sleep(WRITE_SECONDS)
        first = min((self._written or {}).values(), default=trio.current_time())
        self._written = None
        journal = self._pool.journal
        for pod in replicated:
            is_reached = pod in self._reached
            lag = self._lags.get(pod) if is_reached else trio.current_time() - first
            if lag is not None:
                journal.write(ReplicationLag(journal.now(), self._pool.load, pod, lag, is_reached))

    def _measure_lag(self, pod: str, values: Values, asked: float) -> None:
        written = self._written or {}
        oldest = min((t for value, t in written.items() if value not in values), default=asked)
        self._lags[pod] = max(self._lags.get(pod, 0.0), asked - oldest)
        if not values.isdisjoint(written):
            self._reached.add(pod)

    async def write_to_each(self, write: Callable[[Client], Awaitable[Answer]]) -> None:
        """Keep writing to every member that accepts writes, and reading all, until `stop`."""
        served: set[str] = set()
        async with self._running, trio.open_nursery() as nursery:
            while not self._stop.is_set():
                for pod in set(self._pool.pods) - served:
                    served.add(pod)
                    nursery.start_soon(self._keep_writing, self._pool.direct(pod), write)
                with trio.move_on_after(REFUSED_SECONDS):
                    await self._stop.wait()

    async def stop(self) -> None:
        """End `write_to_each`, and wait for its calls in flight."""
        self._stop.set()
        async with self._running:
            pass

    async def _keep_writing(
        self, client: Client, write: Callable[[Client], Awaitable[Answer]]
    ) -> None:
        read_at = -math.inf
        while not self._stop.is_set():
            is_accepted = client.pod in self._pool.pods and (await write(client)).outcome == "ok"
            # The only member has no replica, so its later reads would show no replication.
            if len(self._expected) > 1 and trio.current_time() > read_at + ROUND_SECONDS:
                read_at = trio.current_time()
                await self._look(client)
            await trio.sleep(WRITE_SECONDS if is_accepted else REFUSED_SECONDS)

    async def _look(self, client: Client) -> Answer:
        """Read a member, and record which writes are thereby known to be replicated or undone."""
        asked = trio.current_time()
        answer = await self._ask(client)
        news: dict[int, list[int]] = {2: [], len(self._expected): []}
        values = {value for value in answer.value or () if isinstance(value, int)}
        if answer.outcome == "ok":
            self._measure_lag(client.pod, values, asked)
        gained = sorted(v for v in values if client.pod not in self._holders.get(v, ()))
        for value in gained:
            holders = self._holders.setdefault(value, set())
            holders.add(client.pod)
            news.get(len(holders), []).append(value)
        journal = self._pool.journal
        load = self._pool.load
        if gained and (missing := self._everywhere - values):
            journal.write(MemberRolledBack(journal.now(), load, client.pod, len(missing), gained))
        self._everywhere.update(news[len(self._expected)])
        for count, replicated in news.items():
            if replicated:
                is_everywhere = count == len(self._expected)
                journal.write(Replicated(journal.now(), load, replicated, is_everywhere))
        return answer


def _least_safe(spec: Obj, directories: Sequence[str]) -> str:
    """The directory with all the data that is on no volume, or else the least durable one."""
    unmounted = [directory for directory in directories if not _data_volumes(spec, directory)]
    if not unmounted:
        return min(directories, key=lambda d: _is_persistent(_data_volumes(spec, d)), default="")
    common = os.path.commonpath(unmounted)
    # The fix mounts a volume at this directory, which is impossible at the root.
    return unmounted[0] if common == "/" else common


def _is_persistent(volumes: Sequence[Obj]) -> bool:
    return any(kind in volume for volume in volumes for kind in PERSISTENT)


def _host_path(volumes: Sequence[Obj]) -> str:
    """The hostPath among a member's data volumes, unless a claim may hold the data instead."""
    if any("persistentVolumeClaim" in volume for volume in volumes):
        return ""
    return next((volume["hostPath"]["path"] for volume in volumes if "hostPath" in volume), "")


def _data_volumes(spec: Obj, directory: str) -> list[Obj]:
    """The volume that holds a pod's data directory, or all volumes if the directory is unknown."""
    volumes = list(spec.get("volumes") or ())
    if not directory:
        return volumes
    mounts = [
        mount
        for container in spec.get("containers", ())
        for mount in container.get("volumeMounts") or ()
        if PurePosixPath(directory).is_relative_to(mount["mountPath"])
    ]
    innermost = max(mounts, key=lambda mount: len(mount["mountPath"]), default=None)
    return [volume for volume in volumes if innermost and volume["name"] == innermost["name"]]
