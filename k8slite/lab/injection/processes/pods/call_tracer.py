"""The part of a pod's tracer that holds, delays or fails calls on files. Standard library only.

While it has rules, each thread stops before and after each system call. A seccomp filter would be
cheaper, but cannot be removed, and fails the program's calls once the tracer has died.
"""

from __future__ import annotations

import contextlib
import math
import os
import random
import time
from collections.abc import Callable, Mapping
from typing import Any, Final, NamedTuple

from k8slite.cloud.disk_server import fail_writes
from k8slite.lab.base.path_patterns import masked
from k8slite.lab.injection.processes.pods import file_calls, system_calls
from k8slite.lab.injection.processes.pods.call_rules import SHORT_WRITE, Event, Rule, Watch
from k8slite.lab.injection.processes.pods.file_calls import FileCall
from k8slite.lab.injection.processes.pods.system_calls import Entry

FILES_MAX: Final = 10_000
UNSEEN_MAX: Final = 10
SYNC_SECONDS_MAX: Final = 5.0
"""For how long a disk goes on failing if the tracer dies in the middle of a failed sync."""
INVISIBLE: Final = {
    "io_uring_enter": "io_uring",
    system_calls.FOREIGN: "32-bit calls",
}


class Origin(NamedTuple):
    """Where a traced process belongs."""

    container: str
    outside: str = ""
    """The mount namespace of the OCI runtime, while the process is still a part of that."""
    entered: float = 0.0
    """When it or its ancestor entered the container; 0 if that was before the tracing."""


class _Running(NamedTuple):
    """A call on a file that has begun, and what must be done at its end."""

    event: Event
    origin: Origin
    error: int = 0
    original: Entry | None = None
    """The call as the program has made it, if it was replaced by a shorter one."""
    disk: str = ""
    """The control file of the disk whose writes fail meanwhile."""


class _Held(NamedTuple):
    watch: Watch
    until: float = math.inf


class CallTracer:
    """Applies the rules of a pod's faults. `notify` is called when one has hit its first call."""

    def __init__(self, notify: Callable[[], None]) -> None:
        self._notify = notify
        self.watches: dict[str, Watch] = {}
        self._volumes: Mapping[str, str] = {}
        self._disks: Mapping[str, str] = {}
        self._with_reads = False
        self._running: dict[int, _Running] = {}
        self._held: dict[int, _Held] = {}
        self._freezing: Watch | None = None
        self._previous: dict[tuple[Origin, str], str] = {}
        """The kind of the last call on each file."""
        self._temporary: set[str] = set()
        self._unseen: set[str] = set()

    def configure(
        self, rules: Mapping[str, Any], volumes: Mapping[str, str], disks: Mapping[str, str]
    ) -> None:
        """Replace the rules. Those that it had before keep their state."""
        self.watches = {
            key: self.watches.get(key) or Watch(Rule(**rule), time.monotonic(), random.Random())
            for key, rule in rules.items()
        }
        self._volumes = volumes
        self._disks = disks
        kinds = {kind for watch in self.watches.values() for kind in watch.rule.calls}
        self._with_reads = bool(kinds & {"open", "read"})
        if self._freezing not in self.watches.values():
            self._freezing = None

    def report(self) -> dict[str, Any]:
        watches = {key: watch.report() for key, watch in self.watches.items()}
        return {"watches": watches, "unseen": sorted(self._unseen)[:UNSEEN_MAX]}

    def look_at(self, pid: int) -> None:
        """Note the files that a process has mapped before it was traced. Raises OSError."""
        for _, path in file_calls.shared_mappings(pid):
            self._note_mapping(path)

    # Stops of threads. These methods raise OSError if the thread was killed.

    def entered(self, tid: int, origin: Origin, entry: Entry) -> None:
        if self._freezing:
            self._held[tid] = _Held(self._freezing)
        elif entry.name in INVISIBLE:
            self._unseen.add(INVISIBLE[entry.name])
        elif entry.name == "mmap":
            self._note_mapping(file_calls.mapped_for_writing(tid, entry))
        elif entry.name and (call := file_calls.file_call(tid, entry, self._with_reads)):
            event = self._event_of(call, origin)
            self._running[tid] = _Running(event, origin)
            for watch in self._watches_of(origin):
                watch.observe(event)
                if watch.stalls(event):
                    self._hold(tid, watch)
                elif not watch.rule.is_after and watch.wants(event):
                    self._hit_before(tid, entry, call, watch)

    def left(self, tid: int, result: int) -> None:
        if (running := self._finish(tid)) is None:
            return
        if running.original:
            system_calls.restore_arguments(tid, running.original)
        if running.error:
            system_calls.set_result(tid, -running.error)
        elif result >= 0:
            for watch in self._watches_of(running.origin):
                if watch.rule.is_after and watch.wants(running.event):
                    self._hold(tid, watch)
                    self._count(watch, running.event)

    def forget(self, tid: int) -> None:
        """Take note that a thread has ended."""
        self._finish(tid)
        self._held.pop(tid, None)

    def holds(self, tid: int) -> bool:
        return tid in self._held

    @property
    def is_changing_calls(self) -> bool:
        """Whether a call is under way whose end the tracer must not miss."""
        return any(each.error or each.original for each in self._running.values())

    def release(self) -> list[int]:
        """Let go of the threads whose delay is over or whose rule is gone, and return them."""
        now, watches = time.monotonic(), self.watches.values()
        free = [
            t for t, held in self._held.items() if held.until <= now or held.watch not in watches
        ]
        for tid in free:
            del self._held[tid]
        return free

    def seconds_to_release(self) -> float:
        return (
            min((held.until for held in self._held.values()), default=math.inf) - time.monotonic()
        )

    def _finish(self, tid: int) -> _Running | None:
        running = self._running.pop(tid, None)
        failing = (each.disk for each in self._running.values())
        if running and running.disk and running.disk not in failing:
            fail_writes(running.disk, 0.0)
        return running

    def _watches_of(self, origin: Origin) -> list[Watch]:
        return [
            watch
            for watch in self.watches.values()
            if not watch.rule.containers or origin.container in watch.rule.containers
            if not watch.rule.only_new or origin.entered > watch.since
        ]

    def _on_volume(self, path: str) -> str:
        """A file's path as the pod's manifest has it; "" if the file is on no volume."""
        for directory, mount_path in self._volumes.items():
            if f"{path}/".startswith(f"{directory}/"):
                return mount_path + path.removeprefix(directory)
        return ""

    def _note_mapping(self, path: str) -> None:
        if (path := self._on_volume(path)) and len(self._unseen) < UNSEEN_MAX:
            self._unseen.add(f"mmap of {masked(path)}")

    def _event_of(self, call: FileCall, origin: Origin) -> Event:
        kind, path, to = call.kind, self._on_volume(call.path), self._on_volume(call.to)
        is_on_volume = bool(path or to)
        path, to = path or call.path, to or call.to
        if len(self._previous) > FILES_MAX:
            self._previous.clear()
            self._temporary.clear()
        if call.is_temporary:
            self._temporary.add(path)
        following = self._previous.get((origin, path), "")
        if kind not in ("open", "read"):
            self._previous[origin, to or path] = kind
        patterns = masked(path, path in self._temporary), masked(to, to in self._temporary)
        return Event(time.time(), kind, path, to, following, patterns, is_on_volume)

    def _hit_before(self, tid: int, entry: Entry, call: FileCall, watch: Watch) -> None:
        running, error = self._running[tid], watch.rule.error
        if not error:
            self._hold(tid, watch)
        elif running.error or running.original:
            return  # another fault has this call already
        elif error == SHORT_WRITE:
            if (shorter := file_calls.halved(tid, entry)) is None:
                return
            system_calls.replace(tid, shorter)
            self._running[tid] = running._replace(original=entry)
        elif (
            call.kind == "sync"
            and entry.name != "io_submit"
            and (disk := self._disk_of(tid, call.path))
        ):
            if watch.hits and running.event.following == "sync":
                return  # Linux reports a failure once, and then takes the lost pages for clean
            fail_writes(disk, SYNC_SECONDS_MAX)
            self._running[tid] = running._replace(error=error, disk=disk)
        else:
            system_calls.skip(tid, -error)
            self._running[tid] = running._replace(error=error)
        self._count(watch, running.event)

    def _disk_of(self, tid: int, path: str) -> str:
        """The control file of the disk with a regular file; "" if it is on none of ours."""
        file = f"/proc/{tid}/root{path}"
        for directory, control in self._disks.items():
            with contextlib.suppress(OSError):
                if os.path.isfile(file) and os.stat(file).st_dev == os.stat(directory).st_dev:
                    return control
        return ""

    def _hold(self, tid: int, watch: Watch) -> None:
        until = time.monotonic() + (watch.rule.delay or math.inf)
        if tid not in self._held or self._held[tid].until < until:
            self._held[tid] = _Held(watch, until)
        if watch.rule.freezes:
            self._freezing = watch

    def _count(self, watch: Watch, event: Event) -> None:
        watch.hit(event)
        if watch.hits == 1:
            self._notify()
