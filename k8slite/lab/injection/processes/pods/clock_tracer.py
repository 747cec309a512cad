"""The tracer of one pod, for its clock and its calls: `clock_tracer.py LISTENER [EVENTS]`.

It traces the pod's processes, so that it can redirect the vDSO of each new program before its first
instruction. A thread can have only one tracer, so `call_tracer.py` runs in this process too.
Processes that enter the pod from outside announce themselves on the socket LISTENER
(`kubelet/runtime/shim/tracing.py`). It writes a byte to the pipe EVENTS when a rule hits its first
call. When its input ends, it sets all clocks right, lets all threads go, and exits.

Each line of its input is a request in JSON, and gets one line as its answer:

    offsets    nanoseconds by the name of a container; "" stands for all others
    pids       the processes of each container, by its name
    isolated   whether containers have mount namespaces of their own
    rules      the fields of a `Rule` for each fault of calls, by its id
    volumes    the mount path of each volume, by the directory that the pod's programs see
    disks      the control file of each of its disks, by the directory of the volume

    measured   the skew that a process of each container has seen since its offset was set
    refused    why the kernel keeps us from a container, by its name
    missed     the programs whose clocks cannot be skewed
    watches    what was seen for each rule
    unseen     the ways in which programs write without a call that can be seen
    unread     how many calls the kernel did not let us read

It runs as a script, with the standard library only.
"""

from __future__ import annotations

import contextlib
import errno
import json
import math
import os
import select
import signal
import socket
import struct
import sys
import time
from collections.abc import Callable, Iterator
from typing import Any, Final

if __name__ == "__main__":  # executed by path and isolated
    sys.path.append(__file__.rpartition("/k8slite/lab/")[0])

from k8slite.lab.injection.processes.pods import clock_threads as threads
from k8slite.lab.injection.processes.pods import system_calls
from k8slite.lab.injection.processes.pods.call_tracer import CallTracer, Origin
from k8slite.lab.injection.processes.pods.interrupted_waits import InterruptedWaits
from k8slite.lab.injection.processes.pods.vdso import Vdso, open_vdso
from raftkv.base.linux.exiting import exiting_as_gone

RENEW_SECONDS: Final = 0.5
ROUNDS_MAX: Final = 5
STOPS_MAX: Final = 500
"""How many stops are handled in a row, so that requests and renewals get their turn."""
BURST_SECONDS: Final = 0.005
"""For how long the tracer waits only for threads, before it looks for requests again."""
STOP_SIGNALS: Final = (int(signal.SIGCHLD),)
ERROR_NANOSECONDS_MAX: Final = 200_000
"""The largest error of a measured skew. With more, the thread was preempted between readings."""
PROGRAMS_MAX: Final = 10
NO_PTRACE: Final = (
    "the kernel does not allow ptrace on it: that needs CAP_SYS_PTRACE or "
    "kernel.yama.ptrace_scope=0, and no seccomp filter against it"
)
NO_WRITES: Final = "the kernel does not allow writes to its code (proc_mem.force_override)"


class Tracer:
    """Follows the processes of a pod, and keeps their clocks at their containers' offsets."""

    def __init__(self, notify: Callable[[], None] = lambda: None) -> None:
        self._calls = CallTracer(notify)
        self._waits = InterruptedWaits()
        self._has_skewed = False
        self._processes: dict[int, int] = {}
        """The process of each thread that is not its first."""
        self._offsets: dict[str, int] = {}
        self._is_isolated = False
        self._origins: dict[int, Origin] = {}
        self._measured: dict[str, int] = {}
        self._refused: dict[str, str] = {}
        self._missed: set[str] = set()

    def answer(self, request: dict[str, Any]) -> dict[str, Any]:
        former = {name: self._offset(name) for name in self._measured}
        self._offsets, self._is_isolated = request["offsets"], request["isolated"]
        self._measured = {n: ns for n, ns in self._measured.items() if former[n] == self._offset(n)}
        self._has_skewed |= bool(self._offsets)
        self._refused = {}
        followed = set(self._origins) if self._calls.watches else set()
        self._calls.configure(
            request.get("rules", {}), request.get("volumes", {}), request.get("disks", {})
        )
        for name, pids in request["pids"].items():
            for pid in pids:
                self._adopt(pid, Origin(name))
        if self._calls.watches:
            for pid in self._origins.keys() - followed:
                self._follow_calls(pid)
        self.settle()
        missed = sorted(self._missed)[:PROGRAMS_MAX]
        clocks = {"measured": self._measured, "refused": self._refused, "missed": missed}
        return clocks | self._calls.report()

    def _follow_calls(self, pid: int) -> None:
        """Stop the threads of a process once, so that they can be resumed until their next call."""
        with contextlib.suppress(OSError):
            for tid in threads.threads_of(pid):
                threads.interrupt(tid)
            self._calls.look_at(pid, self._origins[pid])

    def admit(self, connection: socket.socket) -> None:
        """Trace a process that is about to enter a container."""
        with connection, contextlib.suppress(OSError):
            connection.settimeout(threads.STOP_SECONDS)
            name = connection.recv(256).decode()
            (pid,) = struct.unpack(
                "i", connection.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, 4)
            )
            if name and (self._calls.watches or self._offset(name) is not None):
                outside = threads.mount_namespace_of(pid) if self._is_isolated else ""
                self._adopt(pid, Origin(name, outside, time.monotonic()))

    def heal(self) -> None:
        self._offsets = {}
        self._calls.configure({}, {}, {})
        self.settle()
        deadline = time.monotonic() + threads.STOP_SECONDS
        while self._calls.is_changing_calls and time.monotonic() < deadline:
            time.sleep(threads.POLL_SECONDS)
            self.resume_all()

    def run_timers(self) -> float:
        """End the delays and waits whose time is over. Returns the seconds until the next."""
        if not (self._calls.holds_any or self._waits.has_deadlines):
            return math.inf
        for tid in self._calls.release():
            threads.resume_from_call(tid, until_call=True)
        return max(0.0, min(self._waits.end_overdue(), self._calls.seconds_to_release()))

    def settle(self) -> None:
        """Apply the clock offset to every process. Failures are retried on the next call."""
        done = set[int]()
        for _ in range(ROUNDS_MAX):
            for pid in sorted(self._origins.keys() - done):
                if self._update(pid):
                    done.add(pid)
                self.resume_all()

    def follow(self) -> float:
        """Handle stops as they come, for a moment. Returns for how long nothing more is due.

        A program stops twice for each call, and a signal handler would double the cost of that.
        """
        deadline = time.monotonic() + BURST_SECONDS
        signal.pthread_sigmask(signal.SIG_BLOCK, STOP_SIGNALS)
        try:
            while True:
                has_more = self.resume_all()
                due = self.run_timers()
                left = deadline - time.monotonic()
                if left <= 0:
                    return 0.0 if has_more else due
                if not has_more:
                    signal.sigtimedwait(STOP_SIGNALS, min(due, left))
        finally:
            signal.pthread_sigmask(signal.SIG_UNBLOCK, STOP_SIGNALS)

    def resume_all(self) -> bool:
        """Handle the stops of threads. Returns whether there may be more."""
        at_calls: list[int] = []
        for _ in range(STOPS_MAX):
            if (stop := threads.next_stop()) is None:
                break
            if stop.signal == threads.CALL_TRAP:
                # The kernel always names the same thread first, so a busy one would starve the
                # others if it were resumed at once.
                threads.consume(stop)
                at_calls.append(stop.tid)
            elif stop.is_exit:
                self._on_exit(stop)
            elif stop.event == threads.EVENT_EXEC:
                self._forget_former_threads(stop)
                self._on_exec(stop)
            else:
                if stop.event in threads.BIRTHS:
                    self._on_birth(stop)
                self._resume(stop)
        for tid in at_calls:
            self._resume_at_call(tid)
        return stop is not None

    def _resume(self, stop: threads.Stop) -> None:
        """Resume a thread, unless a rule holds it at its syscall."""
        tid = stop.tid
        if stop.is_at_call:
            self._resume_at_call(tid)
            return
        if stop.is_interruption or not stop.event:
            with contextlib.suppress(OSError):
                self._waits.stopped(tid)
        if not self._calls.holds(tid):
            threads.resume(stop, self._watched_origin(tid) is not None or self._waits.follows(tid))

    def _resume_at_call(self, tid: int) -> None:
        origin = self._watched_origin(tid)
        try:  # noqa: SIM105 (a context manager is too slow here)
            self._on_call(tid, origin)
        except OSError:
            pass
        if not self._calls.holds(tid):
            threads.resume_from_call(tid, origin is not None or self._waits.follows(tid))

    def _watched_origin(self, tid: int) -> Origin | None:
        """The origin of a thread whose calls are to be followed; None for any other."""
        if not self._calls.watches:
            return None
        try:
            origin = self._origin_of(tid)
        except (OSError, KeyError):
            return None
        return None if origin.outside else origin

    def _on_call(self, tid: int, origin: Origin | None) -> None:
        found = system_calls.entry_or_result(tid)
        if isinstance(found, int):
            self._calls.left(tid, found)
            self._waits.left(tid, found)
            return
        self._waits.entered(tid, found)
        if origin is not None:
            self._calls.entered(tid, origin, found)

    def _on_exit(self, stop: threads.Stop) -> None:
        self._origins.pop(stop.tid, None)
        self._forget(stop.tid)
        threads.resume(stop)

    def _forget_former_threads(self, stop: threads.Stop) -> None:
        """Stop tracking the threads that an exec has replaced.

        The calling thread takes over the main thread's ID, and neither reports an exit.

        Linux refuses all requests for a thread with a new id until its stop has been consumed.
        """
        threads.consume(stop)
        self._forget(stop.tid)
        with contextlib.suppress(OSError):
            self._forget(threads.born_at(stop))

    def _forget(self, tid: int) -> None:
        self._processes.pop(tid, None)
        self._calls.forget(tid)
        self._waits.forget(tid)

    def _offset(self, container: str) -> int | None:
        """A container's offset in nanoseconds; None without a skew, and 0 if skews cancel."""
        return self._offsets.get(container, self._offsets.get(""))

    def _adopt(self, pid: int, origin: Origin) -> None:
        """Trace a process, and the children that it had before."""
        if pid in self._origins:
            return
        try:
            threads.seize(pid)
            self._origins[pid] = origin
            for tid in threads.threads_of(pid):
                with open(f"/proc/{pid}/task/{tid}/children") as file:
                    children = file.read().split()
                for child in children:
                    self._adopt(int(child), origin)
        except OSError as error:
            self._note_refusal(origin.container, error)

    def _on_birth(self, stop: threads.Stop) -> None:
        """Record a new child's origin. It inherits its parent's vDSO, so needs only renewals."""
        with contextlib.suppress(OSError, KeyError):
            child = threads.born_at(stop)
            if int(threads.status_of(child)["Tgid"]) == child:
                self._origins.setdefault(child, self._origin_of(stop.tid))

    def _origin_of(self, tid: int) -> Origin:
        """The origin of a thread's process, or else of its parent. Raises OSError and KeyError.

        A child's first stops can come before that of its parent.
        """
        tid = self._processes.get(tid, tid)
        if tid not in self._origins:
            status = threads.status_of(tid)
            pid = int(status["Tgid"])
            if pid != tid:
                self._processes[tid] = pid
                return self._origin_of(pid)
            self._origins[pid] = self._origins[int(status["PPid"])]
        return self._origins[tid]

    def _on_exec(self, stop: threads.Stop) -> None:
        """Skew the clock of a new program, whose single thread has not begun yet."""
        is_unmeasured = False
        with contextlib.suppress(OSError, KeyError):
            origin = self._origin_of(stop.tid)
            if origin.outside and threads.mount_namespace_of(stop.tid) != origin.outside:
                self._origins[stop.tid] = origin._replace(outside="")
            name = origin.container
            with self._opened(stop.tid) as vdso:
                if vdso and (offset := self._offset(name)) is not None:
                    vdso.set_offset(offset)
                    vdso.redirect()
                    is_unmeasured = name not in self._measured
        if is_unmeasured:  # now, since the program may be brief
            threads.interrupt(stop.tid)
        self._resume(stop)
        if is_unmeasured:
            self._update(stop.tid)

    def _update(self, pid: int) -> bool:
        """Apply the clock offset to a process. Return False if an immediate retry may help."""
        if pid not in self._origins or not threads.is_traced(pid):
            self._origins.pop(pid, None)  # its number may be another process's by now
            return True
        name = self._origins[pid].container
        try:
            with self._opened(pid) as vdso:
                return vdso is None or self._shift(pid, name, vdso)
        except OSError as error:
            self._note_refusal(name, error)
            return True

    def _shift(self, pid: int, name: str, vdso: Vdso) -> bool:
        offset = self._offset(name)
        if offset is None and not vdso.is_redirected():
            return True
        vdso.set_offset(offset or 0)
        if offset is not None and name in self._measured and vdso.is_redirected():
            return True
        threads.seize(pid)  # a thread that was let go to crash may have survived
        positions = threads.hold(threads.threads_of(pid))
        if offset is None:
            vdso.restore()
            return True
        if not vdso.is_redirected():
            if not threads.leave_entries(vdso, positions, self._resume):
                return False
            vdso.redirect()
        skew = None if name in self._measured else _measure(vdso, positions, offset, self._resume)
        if skew is not None:
            self._measured[name] = skew
        return name in self._measured

    @contextlib.contextmanager
    def _opened(self, pid: int) -> Iterator[Vdso | None]:
        """Open a process's vDSO, or return None if its clock should be left alone."""
        tids = threads.threads_of(pid) if self._has_skewed else []
        outside = self._origins[pid].outside
        if not tids or (outside and threads.mount_namespace_of(tids[0]) == outside):
            yield None
            return
        with open_vdso(tids[0]) as vdso:
            if vdso is None and _is_32_bit(tids[0]):
                self._missed.add(threads.status_of(pid)["Name"])
            yield vdso

    def _note_refusal(self, container: str, error: OSError) -> None:
        """Record why the kernel denies access to a container, ignoring temporary errors."""
        if isinstance(error, BlockingIOError):
            self._refused[container] = str(error)
        elif isinstance(error, PermissionError):
            self._refused[container] = NO_PTRACE
        elif error.errno == errno.EIO:
            self._refused[container] = NO_WRITES


def _measure(
    vdso: Vdso,
    positions: dict[int, threads.Position],
    offset: int,
    let_run: Callable[[threads.Stop], None],
) -> int | None:
    """The skew that a held thread reads; None unless that confirms the offset.

    Threads in system calls are preferred, since others may be in a restartable sequence.
    """
    waiting = [tid for tid in positions if positions[tid].is_in_system_call]
    for tid in (waiting or list(positions))[:ROUNDS_MAX]:
        with contextlib.suppress(TimeoutError):
            threads.leave_call(tid, let_run)
            skew = threads.read_skew(vdso, tid)
            if skew is not None and 0 <= skew - offset <= ERROR_NANOSECONDS_MAX:
                return skew
    return None


def _is_32_bit(tid: int) -> bool:
    with exiting_as_gone(tid), open(f"/proc/{tid}/exe", "rb") as file:
        return file.read(5) == b"\x7fELF\1"


def serve(listener: socket.socket, events: int | None = None) -> None:
    """Follow requests and threads until the input ends or SIGTERM arrives."""

    def notify() -> None:
        if events is not None:
            os.write(events, b"!")

    tracer = Tracer(notify)
    renewed_at = 0.0
    signals, wake = os.pipe2(os.O_NONBLOCK)
    signal.set_wakeup_fd(wake, warn_on_full_buffer=False)
    for number in (signal.SIGCHLD, signal.SIGTERM):
        signal.signal(number, lambda *_: None)
    try:
        while True:
            seconds = min(tracer.follow(), RENEW_SECONDS)
            ready = select.select([0, signals, listener.fileno()], [], [], seconds)[0]
            if signals in ready and signal.SIGTERM in os.read(signals, 1 << 16):
                return
            if 0 in ready:
                if not (line := sys.stdin.buffer.readline()).endswith(b"\n"):
                    return
                print(json.dumps(tracer.answer(json.loads(line))), flush=True)
                renewed_at = time.monotonic()
            elif listener.fileno() in ready and renewed_at:
                tracer.admit(listener.accept()[0])
            if renewed_at and time.monotonic() > renewed_at + 2 * RENEW_SECONDS:
                tracer.settle()
                renewed_at = time.monotonic()
    finally:
        tracer.heal()


if __name__ == "__main__":
    with contextlib.suppress(BrokenPipeError):
        serve(socket.socket(fileno=int(sys.argv[1])), *map(int, sys.argv[2:]))
