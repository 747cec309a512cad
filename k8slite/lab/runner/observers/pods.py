"""Records the restarts, Events and logs of the pods that a fault has hit or that have crashed."""

from __future__ import annotations

import contextlib
import math
from collections import deque
from collections.abc import Iterable, Iterator
from typing import Final

import trio

from k8slite.api import meta
from k8slite.api.kinds import KIND, PODS
from k8slite.api.meta import Obj
from k8slite.client.client import Client, with_query
from k8slite.client.errors import REQUEST_ERRORS
from k8slite.lab.checkers.log_abridging import Moments
from k8slite.lab.journal import (
    FaultEvidence,
    FaultStarted,
    JournalWriter,
    LogLine,
    PodEvent,
    Record,
)
from k8slite.lab.journal.cluster_records import TERMINATED, ContainerExit, EventCount
from k8slite.lab.journal.secrets.foreign import redacted, redacted_event
from k8slite.lab.journal.secrets.hiding import COLOUR
from k8slite.lab.journal.service_records import NOT_ATTACHED
from k8slite.lab.runner.observers.container_logs import ContainerLog, Growth, ReadLine
from k8slite.lab.runner.observers.starvation import sample
from k8slite.lab.runner.observers.turns import Turn
from k8slite.lab.targets.pods import PodInfo
from k8slite.lab.world import SeesLogFiles, TimesThreads, World

PODS_MAX: Final = 30
"""The most pods whose logs are read, since reading them is load on the cluster."""
UNREAD_BYTES_MAX: Final = 256 * 1024
CRASH_LINES: Final = 5000
"""How far back the error of a program is looked for, since long stack traces may follow it."""
TEXT_MAX: Final = 500
READ_SECONDS: Final = 3.0
ROUND_SECONDS: Final = 1.0
FINISH_SECONDS: Final = 15.0


def containers_of(pod: Obj) -> list[Obj]:
    """The status of each container of a pod, including its init containers."""
    status = pod.get("status") or {}
    return [*status.get("initContainerStatuses", ()), *status.get("containerStatuses", ())]


class PodObserver:
    """Watches pods. `run` reads the logs of pods that were hit by a fault or crashed."""

    def __init__(self, world: World, client: Client, journal: JournalWriter) -> None:
        self._world, self._client, self._journal = world, client, journal
        self._wall_origin = world.host.now() - journal.now()
        self.pods: dict[str, Obj] = {}
        """The pods that exist, by NAMESPACE/NAME."""
        self.changed: dict[str, float] = {}
        """When each pod last appeared, restarted or changed its readiness."""
        self.hit: dict[str, None] = {}
        self._noted: dict[str, None] = {}
        """The pods that were hit or have crashed."""
        self._unread: dict[str, None] = {}
        self._logs: dict[str, dict[str, ContainerLog]] = {}
        """By pod and container, what was read."""
        self._backlog: deque[Record] = deque()
        """The lines that are wanted in the journal, but did not fit into one `Turn`."""
        self._moments = Moments()
        self._exits: dict[tuple[str, ...], float | None] = {}
        """The recorded exits, by `_identity`, each with the time of its last line."""
        self._events: set[tuple[str, int]] = set()
        """The recorded Events, each by its uid and its count."""
        self._files = world if isinstance(world, SeesLogFiles) else None
        self._threads = world if isinstance(world, TimesThreads) else None
        self._last_read: dict[str, tuple[Obj, dict[str, int]]] = {}
        """Each pod and the sizes of its log files, from before its logs were last read in full."""
        self._sizes_read: dict[str, dict[str, int]] = {}
        """Those sizes, even if a later read has failed."""

    def starved_seconds(self, pods: Iterable[Obj], seconds: float) -> float:
        """How much of the last `seconds` these pods have lost by waiting for a CPU, if notable."""
        threads = self._threads.thread_times(PodInfo.all_of(pods)) if self._threads else {}
        times = sample(0.0, seconds, "cluster", {}, threads)
        return min(times.longest, seconds) if times.starved else 0.0

    def time_of(self, timestamp: str) -> float:
        """The time in the journal for a timestamp of the cluster. Raises ValueError."""
        return meta.parse_time(timestamp) - self._wall_origin

    def saw_pod(self, old: Obj | None, pod: Obj, deleted: bool) -> None:
        key = meta.key(pod)
        if deleted:
            self.pods.pop(key, None)
            self._last_read.pop(key, None)
            self._sizes_read.pop(key, None)
            self._mark_unread_ends(pod)
            return
        self.pods[key] = pod
        if old is None or meta.uid(old) != meta.uid(pod):
            self.changed[key] = self._journal.now()
            return
        restarts = list(_restarts(old, pod))
        for text in restarts:
            self._journal.write(PodEvent(self._journal.now(), key, "Restarted", text, True))
        if restarts or _is_ready(old) != _is_ready(pod):
            self.changed[key] = self._journal.now()
        if restarts or (_is_broken(old, pod) and not meta.deleting(pod)):
            self.include(key)

    def saw_record(self, record: Record) -> None:
        self._moments.saw_record(record)
        if isinstance(record, FaultStarted | FaultEvidence):
            aims = (
                record.aims if isinstance(record, FaultStarted) else {*record.pods, *record.peers}
            )
            on_nodes = [k for k, pod in self.pods.items() if pod["spec"].get("nodeName") in aims]
            for key in [*sorted(name for name in aims if "/" in name), *on_nodes]:
                self.hit[key] = None
                self.include(key)

    def include(self, key: str) -> None:
        """Record the logs and Events of this pod."""
        if key in self._noted or len(self._noted) < PODS_MAX:
            self._noted[key] = self._unread[key] = None
            self._record_lines(key)

    async def run(self, *, in_advance: bool) -> None:
        """Read the logs of pods soon after they were hit or have crashed.

        `in_advance`: also keep reading those of other pods, because a log is deleted with its pod.
        """
        while True:
            try:
                await trio.sleep(ROUND_SECONDS)
                await self._read_round(in_advance=in_advance)
            finally:
                await self._record_backlog()

    async def _read_round(self, *, in_advance: bool) -> None:
        others = [key for key in self.pods if in_advance and not key.startswith("kube-system/")]
        unread, self._unread = self._unread, {}
        talkative = filter(self._is_talkative, self._noted)
        for key in dict.fromkeys([*unread, *talkative, *others[:PODS_MAX]]):
            await self._read_logs(key, previous=key in unread)

    async def finish(self) -> None:
        """Record the Events and the last lines of the pods that were hit or have crashed."""
        unread = [key for key in self._noted if key in self.pods]
        with trio.move_on_after(FINISH_SECONDS):
            for namespace in dict.fromkeys(key.partition("/")[0] for key in self._noted):
                with contextlib.suppress(*REQUEST_ERRORS), trio.move_on_after(READ_SECONDS):
                    for event in (await self._client.list(KIND["events"], namespace)).items:
                        self._record_event(event)
            for key in list(self._noted):
                await self._read_logs(key, previous=True)
                if key in unread and key in self._last_read:
                    unread.remove(key)
        for key in sorted(self.pods.keys() & unread):
            self._mark_unread_ends(self.pods[key])
        await self._record_backlog()

    def _record_event(self, event: Obj) -> None:
        about = event["involvedObject"]
        time = event.get("lastTimestamp") or event.get("eventTime")
        key = meta.make_key(about.get("namespace", ""), about.get("name", ""))
        t = self.time_of(time) if time else -1.0
        is_wanted = key in self._noted or event.get("reason") == NOT_ATTACHED
        if about.get("kind") == "Pod" and is_wanted and t >= 0:
            count = event.get("count", 1)
            if (meta.uid(event), count) in self._events:
                return
            self._events.add((meta.uid(event), count))
            text = redacted_event(event)[:TEXT_MAX]
            if count > 1:
                text += f" ({count} times)"
            warning = event.get("type") == "Warning"
            t = min(t, self._journal.now())
            reason = event.get("reason", "")
            self._journal.write(PodEvent(t, key, reason, text, warning))
            if count > 1:
                self._journal.write(EventCount(t, key, reason, count))

    def _growth(self, key: str, sizes: dict[str, int]) -> Growth:
        return Growth.between(self._sizes_read.get(key, {}), sizes)

    def _is_talkative(self, key: str) -> bool:
        """Whether a pod has logged so much that a later read might not reach back far enough."""
        if self._files is None or key not in self.pods:
            return False
        return self._growth(key, self._files.log_sizes(self.pods[key])).size > UNREAD_BYTES_MAX

    async def _read_logs(self, key: str, *, previous: bool) -> None:
        if key not in self.pods or self._world.kind == "simulation":  # its pods run no programs
            return
        pod = self.pods[key]
        sizes = self._files.log_sizes(pod) if self._files else {}
        if sizes and not previous and self._last_read.get(key) == (pod, sizes):
            return
        growth = self._growth(key, sizes)
        if previous and not sizes:  # nothing says how much it has logged
            growth = Growth(UNREAD_BYTES_MAX, has_rotated=False)
        missing = len(containers_of(pod))
        for status in containers_of(pod):
            with contextlib.suppress(*REQUEST_ERRORS), trio.move_on_after(2 * READ_SECONDS):
                missing -= await self._read_container(key, status, growth, previous=previous)
        if not missing:
            self._last_read[key] = pod, sizes
            self._sizes_read[key] = sizes
        elif key in self._last_read:
            del self._last_read[key]
        self._record_lines(key)

    async def _read_container(
        self, key: str, status: Obj, growth: Growth, *, previous: bool
    ) -> bool:
        """Read a container's logs and record its exits. Return whether its latest log was read."""
        name = status["name"]
        states = (status.get(field, {}).get("terminated") for field in ("lastState", "state"))
        exits = [each for each in states if each and _identity(key, name, each) not in self._exits]
        if key not in self._noted:
            exits = []
        log = self._log_of(key, name)
        restarts = status.get("restartCount", 0)
        count = max(growth.lines, CRASH_LINES if exits else 0)
        # The container may restart at any moment. In this order, the log that ended is not missed.
        bodies = [await self._read_log(key, name, count, previous=False)]
        if exits or (previous and restarts):
            bodies.insert(0, await self._read_log(key, name, count, previous=True))
        if all(body is None for body in bodies):
            return False  # its kubelet may answer the next time
        reads = [self._lines_in(body or b"", log.source) for body in bodies]
        has_lost_log = restarts - log.restarts >= len(bodies)  # only two logs can be read
        for lines in filter(None, reads):
            is_cut = has_lost_log or growth.has_rotated or len(lines) >= count
            log.add(lines, self._moments.times, is_cut=is_cut)
            has_lost_log = False
        log.restarts = restarts
        log.is_complete = "terminated" in status.get("state", {})
        logs = [[found.line.t for found in lines] for lines in reads]
        for ended in exits:
            # The log of a container that runs is not that of an exit.
            candidates = logs[:1] if "running" in status.get("state", {}) else logs
            self._record_exit(key, name, ended, [times for times in candidates if times])
        return bodies[-1] is not None

    async def _read_log(
        self, key: str, container: str, count: int, *, previous: bool
    ) -> bytes | None:
        """The last lines of a log; None if it cannot be read."""
        query: Obj = {"container": container, "tailLines": count, "previous": previous}
        path = with_query(f"{PODS.path(*key.split('/'))}/log", query)
        response = await self._client.raw("GET", f"{path}&timestamps=true")
        return response.body if response.status == 200 else None

    def _record_exit(self, key: str, container: str, ended: Obj, logs: list[list[float]]) -> None:
        """Record an exit once, from its state `terminated` and the log that fits its lifetime."""
        identity = _identity(key, container, ended)
        if identity in self._exits:
            return
        started = self.time_of(ended["startedAt"]) if ended.get("startedAt") else -math.inf
        now = self._journal.now()
        finished = self.time_of(ended["finishedAt"]) if ended.get("finishedAt") else now
        # The API tells these times only to the second, and a line may be stamped a little late.
        fitting = (each for each in logs if started - 1 <= each[0] and each[-1] < finished + 2)
        times = next((each for each in fitting if each[-1] not in self._exits.values()), None)
        self._exits[identity] = times[-1] if times else None
        t = min(max(finished, times[-1]) if times else finished, now)
        if t < 0:
            return
        record = ContainerExit(t, key, container, ended.get("exitCode", 0), ended.get("reason", ""))
        if times:  # rounded as the journal rounds the time of a line
            record = record._replace(logged=(round(times[0], 6), round(times[-1], 6)))
        self._journal.write(record)
        if record.code and ended.get("message"):
            message = redacted(ended["message"])[-TEXT_MAX:]
            self._journal.write(PodEvent(t, key, TERMINATED, message, True))

    def _lines_in(self, body: bytes, source: str) -> list[ReadLine]:
        now = self._journal.now()
        lines = []
        for line in body.decode(errors="replace").removesuffix("\n").split("\n"):
            stamp, _, text = line.partition(" ")
            with contextlib.suppress(ValueError):
                # A node's clock may be skewed, and no record may lie in the future.
                t = min(self.time_of(stamp), now)
                lines.append(ReadLine(stamp, LogLine(t, source, COLOUR.sub("", text)[:TEXT_MAX])))
        return lines

    def _log_of(self, key: str, container: str) -> ContainerLog:
        logs = self._logs.setdefault(key, {})
        return logs.setdefault(container, ContainerLog(f"{key}/{container}"))

    def _mark_unread_ends(self, pod: Obj) -> None:
        """Note that the last lines of a pod's containers can no longer be read."""
        key = meta.key(pod)
        is_followed = key in self._noted or key in self._logs
        for status in (
            containers_of(pod) if is_followed and self._world.kind != "simulation" else ()
        ):
            log = self._log_of(key, status["name"])
            if {"running", "terminated"} & status.get("state", {}).keys() and not log.is_complete:
                log.mark_missing(self._journal.now())
        self._record_lines(key)

    def _record_lines(self, key: str) -> None:
        for log in self._logs.get(key, {}).values() if key in self._noted else ():
            self._backlog += log.take()
        if self._backlog:
            self._record_for(Turn())

    def _record_for(self, turn: Turn) -> None:
        while self._backlog and not turn.is_over:
            self._journal.write(self._backlog.popleft())

    async def _record_backlog(self) -> None:
        turn = Turn()
        while self._backlog:
            self._record_for(turn)
            await turn.share()


def _identity(key: str, container: str, ended: Obj) -> tuple[str, ...]:
    """Build a key that uniquely identifies one container exit."""
    return key, container, ended.get("containerID") or ended.get("startedAt") or ""


def _is_ready(pod: Obj) -> bool:
    return meta.condition_is(pod, "Ready")


def _is_broken(old: Obj, pod: Obj) -> bool:
    """Whether a container has failed, or the pod runs and has lost its readiness."""
    ended = (each.get("state", {}).get("terminated", {}) for each in containers_of(pod))
    is_running = (pod.get("status") or {}).get("phase") == "Running"
    lost_readiness = is_running and _is_ready(old) and not _is_ready(pod)
    return lost_readiness or any(each.get("exitCode") for each in ended)


def _restarts(old: Obj, pod: Obj) -> Iterator[str]:
    """A sentence for each container that has restarted between two versions of a pod."""
    before = {each["name"]: each.get("restartCount", 0) for each in containers_of(old)}
    for each in containers_of(pod):
        count = each.get("restartCount", 0)
        ended = each.get("lastState", {}).get("terminated")
        if count > before.get(each["name"], 0):
            how = f" after exit code {ended['exitCode']} ({ended.get('reason')})" if ended else ""
            yield f"restart {count} of the container {each['name']}{how}"
