"""The part of a pod's tracer that holds, delays or fails file syscalls. Standard library only.

While it has rules, each thread stops before and after each system call. A seccomp filter would be
cheaper, but cannot be removed, and fails the program's calls once the tracer has died.
"""

from __future__ import annotations

import contextlib
import errno
import math
import os
import time
from collections.abc import Callable, Mapping, Sequence
from typing import Any, Final, NamedTuple

from k8slite.cloud.disk_extents import allocated_ranges
from k8slite.cloud.disk_server import fail_writes
from k8slite.lab.base.path_patterns import masked
from k8slite.lab.injection.processes.pods import file_calls, short_writes, system_calls
from k8slite.lab.injection.processes.pods.call_rules import (
    POINTS_MAX,
    SHORT_WRITE,
    Event,
    Rule,
    Watch,
)
from k8slite.lab.injection.processes.pods.file_calls import FileCall
from k8slite.lab.injection.processes.pods.system_calls import Entry
from k8slite.lab.injection.processes.pods.traced_files import File, Volumes

FILES_MAX: Final = 10_000
UNSEEN_MAX: Final = 10
SYNC_SECONDS_MAX: Final = 5.0
"""For how long a disk goes on failing if the tracer dies in the middle of a failed sync."""
INVISIBLE: Final = {
    "io_uring_enter": "io_uring",
    system_calls.FOREIGN: "32-bit calls",
}
NO_FILES: Final = ("/dev/", "/proc/", "/sys/")
BAD_CALLS: Final = (
    errno.ENOENT,
    errno.ENOTDIR,
    errno.ELOOP,
    errno.ENAMETOOLONG,
    errno.EIO,
    errno.ESRCH,
)
"""The errors from reading a call which only mean that it will fail, or that its thread has died."""


class Origin(NamedTuple):
    """The container that a traced process belongs to."""

    container: str
    outside: str = ""
    """The mount namespace of the OCI runtime, while the process is still a part of that."""
    entered: float = 0.0
    """When it or its ancestor entered the container; 0 if that was before the tracing."""


class _Running(NamedTuple):
    """A file syscall in progress, and the work to do when it returns."""

    call: FileCall
    event: Event
    origin: Origin
    error: int = 0
    original: Entry | None = None
    """The call as the program has made it, if its arguments were changed."""
    disk: str = ""
    """The control file of the disk on which writes to `blocks` fail meanwhile."""
    blocks: Sequence[range] = ()
    undecided: Watch | None = None
    """The rule that hits this sync if it turns out to have anything to write."""


class _Held(NamedTuple):
    watch: Watch
    until: float = math.inf


class CallTracer:
    """Applies the rules of a pod's faults. `notify` is called when one has hit its first call."""

    def __init__(self, notify: Callable[[], None]) -> None:
        self._notify = notify
        self.watches: dict[str, Watch] = {}
        self._mount_paths: Mapping[str, str] = {}
        self._volumes: dict[Origin, Volumes] = {}
        self._disks: Mapping[str, str] = {}
        self._only_points = True
        self._running: dict[int, _Running] = {}
        self._held: dict[int, _Held] = {}
        self._freezing: Watch | None = None
        self._previous: dict[tuple[Origin, object], str] = {}
        """The kind of the last call on each file."""
        self._unread = 0
        self._unseen: set[str] = set()

    def configure(
        self, rules: Mapping[str, Any], volumes: Mapping[str, str], disks: Mapping[str, str]
    ) -> None:
        """Replace the rules. Those that it had before keep their state."""
        self.watches = {
            key: self.watches.get(key) or Watch(Rule(**rule), time.monotonic())
            for key, rule in rules.items()
        }
        self._mount_paths, self._volumes = volumes, {}
        self._disks = disks
        self._only_points = not any(watch.rule.operations for watch in self.watches.values())
        if self._freezing not in self.watches.values():
            self._freezing = None

    def report(self) -> dict[str, Any]:
        watches = {key: watch.report() for key, watch in self.watches.items()}
        unseen = sorted(self._unseen)[:UNSEEN_MAX]
        if any(watch.is_full for watch in self.watches.values()):
            unseen.append(f"more than {POINTS_MAX} points")
        return {"watches": watches, "unseen": unseen, "unread": self._unread}

    def look_at(self, pid: int, origin: Origin) -> None:
        """Record the files that a process mapped before tracing began. Raises OSError."""
        for file in () if origin.outside else file_calls.mapped_files(pid):
            self._note_mapping(pid, origin, file)

    # Stops of threads. These methods raise OSError if the thread was killed.

    def entered(self, tid: int, origin: Origin, entry: Entry) -> None:
        try:
            if self._freezing:
                self._held[tid] = _Held(self._freezing)
            elif entry.name in INVISIBLE:
                self._unseen.add(INVISIBLE[entry.name])
            elif entry.name == "mmap":
                self._note_mapping(tid, origin, file_calls.mapped_for_writing(tid, entry))
            elif entry.name:
                for call in file_calls.file_calls(tid, entry, self._only_points):
                    self._begin(tid, origin, entry, call)
        except OSError as error:
            if error.errno not in BAD_CALLS:
                system_calls.entry_or_result(tid)  # a thread that was killed is unreadable too
                self._unread += 1
                self._unseen.add(f"calls that could not be read ({error.strerror})")

    def _begin(self, tid: int, origin: Origin, entry: Entry, call: FileCall) -> None:
        if tid in self._running and self._running[tid].error:
            return  # the call fails at the file from which it copies
        event = self._event_of(tid, call, origin)
        if not event.is_on_volume and event.path.startswith(NO_FILES):
            return
        self._running[tid] = _Running(call, event, origin)
        for watch in self._watches_of(origin):
            watch.observe(event)
            if watch.stalls(event):
                self._hold(tid, watch)
            elif not watch.rule.is_after and watch.wants(event):
                self._hit_before(tid, entry, watch)

    def left(self, tid: int, result: int) -> None:
        if (running := self._finish(tid)) is None:
            return
        if running.original:
            system_calls.restore_arguments(tid, running.original)
        if running.undecided and result < 0:
            self._count(running.undecided, running.event)
            system_calls.set_result(tid, -running.undecided.rule.error)
        elif running.error:
            system_calls.set_result(tid, -running.error)
        elif result >= 0:
            if running.call.kind == "create":
                self._note_inode(running.origin, running.call.file)
            for watch in self._watches_of(running.origin):
                if watch.rule.is_after and watch.wants(running.event):
                    self._hold(tid, watch)
                    self._count(watch, running.event)

    def forget(self, tid: int) -> None:
        """Discard the state of a thread that has exited."""
        self._finish(tid)
        self._held.pop(tid, None)

    def holds(self, tid: int) -> bool:
        return tid in self._held

    @property
    def holds_any(self) -> bool:
        return bool(self._held)

    @property
    def is_changing_calls(self) -> bool:
        """Whether a call is under way whose end the tracer must not miss."""
        return any(each.disk or each.original for each in self._running.values())

    def release(self) -> list[int]:
        """Release and return the threads whose delay has elapsed or whose rule was removed."""
        now = time.monotonic()
        watches = self.watches.values()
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
        if running and running.disk:
            self._fail_blocks(running.disk)
        return running

    def _fail_blocks(self, disk: str) -> None:
        """Make a disk fail writes to the blocks of every file whose sync is being failed."""
        blocks = [part for e in self._running.values() if e.disk == disk for part in e.blocks]
        fail_writes(disk, blocks, SYNC_SECONDS_MAX)

    def _watches_of(self, origin: Origin) -> list[Watch]:
        return [
            watch
            for watch in self.watches.values()
            if not watch.rule.containers or origin.container in watch.rule.containers
            if not watch.rule.only_new or origin.entered > watch.since
        ]

    def _on_volume(self, tid: int, origin: Origin, file: File | None) -> str:
        """A file's path as the pod's manifest has it; "" if the file is on no volume."""
        if origin not in self._volumes:
            self._volumes[origin] = Volumes(self._mount_paths)
        return self._volumes[origin].path_of(tid, file) if file else ""

    def _note_mapping(self, tid: int, origin: Origin, file: File | None) -> None:
        if (path := self._on_volume(tid, origin, file)) and len(self._unseen) < UNSEEN_MAX:
            self._unseen.add(f"mmap of {masked(path)}")

    def _note_inode(self, origin: Origin, file: File) -> None:
        """Begin the history of a file that was just created. Its inode may have been another's."""
        with contextlib.suppress(FileNotFoundError):
            created = file._replace(status=os.lstat(file.handle))
            self._previous[origin, created.identity] = "create"

    def _event_of(self, tid: int, call: FileCall, origin: Origin) -> Event:
        file = call.file
        path = self._on_volume(tid, origin, file)
        to = self._on_volume(tid, origin, call.to)
        if len(self._previous) > FILES_MAX:
            self._previous.clear()
        following = self._previous.get((origin, file.identity), "")
        if call.kind:
            remaining = file._replace(status=None) if call.kind == "delete" else file
            self._previous[origin, remaining.identity] = call.kind
        return Event(
            time=time.time(),
            kind=call.kind,
            operation=call.operation,
            path=path or file.path,
            to=to or (call.to.path if call.to else ""),
            following=following,
            is_on_volume=bool(path or to),
            is_temporary=call.is_temporary,
        )

    def _hit_before(self, tid: int, entry: Entry, watch: Watch) -> None:
        running, error = self._running[tid], watch.rule.error
        call = running.call
        if not error:
            self._hold(tid, watch)
        elif running.disk or running.original:
            return  # another fault has this call already
        elif error == SHORT_WRITE:
            if not (shorter := short_writes.halved(tid, entry, entry.arguments[call.position])):
                return
            system_calls.replace(tid, shorter)
            self._running[tid] = running._replace(original=entry)
        elif watch.rule.loses_data and (disk := self._disk_to_sync(entry, call)):
            self._fail_sync(tid, disk, watch)
            return
        else:
            system_calls.spoil(tid, call.position)
            self._running[tid] = running._replace(error=error, original=entry)
        self._count(watch, running.event)

    def _fail_sync(self, tid: int, disk: str, watch: Watch) -> None:
        """Let a sync run while the disk refuses the blocks of its file."""
        running = self._running[tid]
        running = running._replace(disk=disk, blocks=allocated_ranges(running.call.file.handle))
        if watch.hits and running.event.following == "sync":
            # Linux takes the lost pages for clean. Only it knows whether mmap has changed others.
            self._running[tid] = running._replace(undecided=watch)
        else:
            self._running[tid] = running._replace(error=watch.rule.error)
            self._count(watch, running.event)
        self._fail_blocks(disk)

    def _disk_to_sync(self, entry: Entry, call: FileCall) -> str:
        """The control file of our disk, if a call waits until one file is on it; otherwise ""."""
        if call.operation != "fsync" or entry.name == "io_submit" or not call.file.status:
            return ""
        for directory, control in self._disks.items():
            with contextlib.suppress(OSError):
                if call.file.status.st_dev == os.stat(directory).st_dev:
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
