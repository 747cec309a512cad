"""Starts light clusters, and moves their time."""

from __future__ import annotations

import atexit
import contextlib
import datetime
import json
import os
import socket
import subprocess
import threading
from collections.abc import Iterator, Mapping
from typing import Any, Final

import attrs

from k8slite.cluster import control
from k8slite.cluster.launcher.start import CannotStart
from k8slite.cluster.layout import MARK, Layout
from k8slite.cluster.spec import ClusterSpec, InvalidSpec
from k8slite.testing.base.durations import Duration, seconds_of
from k8slite.testing.base.options import plan_cluster
from k8slite.testing.processes import ProcessCluster
from raftkv.base.python import module_command

__all__ = ["LightCluster", "is_light", "open_light"]

START_SECONDS: Final = 300.0
"""The limit for the first start, which imports everything, on a very busy machine."""
END_SECONDS: Final = 10.0
ADVANCE_SECONDS: Final = 3600.0
FIXED: Final = {"control_planes": 1, "store": "memory", "runtime": "fake", "proxy": "none"}
"""The options that make a cluster light."""


@attrs.frozen
class LightCluster(ProcessCluster):
    """A cluster in a single process, with fake nodes and a clock that can be moved.

    Of the faults of components it has only `kill`, whose `seconds` count in the cluster's time.
    """

    def advance(self, duration: Duration) -> None:
        """Move the cluster's time forward, by "10m", "1h30m", seconds or a timedelta.

        Everything that is due happens in order, and has happened when this returns. The clocks of
        other processes, such as an operator's, do not move.
        """
        request = {"op": "advance", "seconds": seconds_of(duration)}
        control.ask(self.layout.socket, request, seconds=ADVANCE_SECONDS)

    def now(self) -> datetime.datetime:
        """The cluster's time: that of the machine, plus all advances."""
        return datetime.datetime.fromtimestamp(self._ask({"op": "now"})["now"], datetime.UTC)


class _Template:
    """The template process, which is started when it is first needed."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._process: subprocess.Popen[bytes] | None = None
        self._socket: socket.socket | None = None

    def fork(self, layout: Layout, spec: ClusterSpec) -> socket.socket:
        """Ask for a cluster; return the channel to it."""
        request = json.dumps({"root": str(layout.root), "spec": spec.to_json()}).encode()
        ours, theirs = socket.socketpair()
        with self._lock, theirs:
            if self._socket is None or self._process is None or self._process.poll() is not None:
                self.close()
                self._socket = self._start()
            socket.send_fds(self._socket, [request], [theirs.fileno()])
        return ours

    def _start(self) -> socket.socket:
        ours, theirs = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        with theirs:
            self._process = subprocess.Popen(
                module_command("k8slite.testing.light.template", str(theirs.fileno())),
                pass_fds=[theirs.fileno()],
                stdin=subprocess.DEVNULL,
                stdout=subprocess.DEVNULL,
                stderr=subprocess.DEVNULL,  # a kept cluster must not hold the test's pipes open
                start_new_session=True,  # Ctrl-C is for the test, which then cleans up
                cwd="/",
                env={**os.environ, MARK: "", "PYTHONUTF8": "1"},
            )
        return ours

    def close(self) -> None:
        """End the template. Its clusters go on."""
        if self._socket is not None:
            self._socket.close()
        if self._process is not None:
            self._process.kill()
            self._process.wait()
        self._socket = self._process = None


_template = _Template()
atexit.register(_template.close)


def is_light(options: Mapping[str, Any]) -> bool:
    """Whether a light cluster can have these options of `k8slite up`."""
    return all(options.get(option) in (None, value) for option, value in FIXED.items())


@contextlib.contextmanager
def open_light(*, name: str = "", **options: Any) -> Iterator[LightCluster]:
    """Start a new light cluster, by default with one node; it is deleted at the end of the block.

    The options are those of `k8slite up`, as for `open_processes`. Only the first call in a process
    takes seconds. Raises InvalidSpec, CannotStart.
    """
    if not is_light(options):
        fixed = ", ".join(f"{option}={value!r}" for option, value in FIXED.items())
        raise InvalidSpec(f"a light cluster always has {fixed}: for others use open_processes")
    if options.get("nodes") is None and not options.get("api_only"):
        options["nodes"] = 1
    layout, spec = plan_cluster(name, {**options, **FIXED})
    cluster = LightCluster(spec.name, spec, layout)
    with _template.fork(layout, spec) as channel:
        try:
            _wait_ready(spec.name, channel)
            yield cluster
        finally:
            cluster.close()
            if cluster.is_kept:
                with contextlib.suppress(OSError):
                    channel.sendall(b"detach")
            else:
                _end(layout, channel)


def _wait_ready(name: str, channel: socket.socket) -> None:
    channel.settimeout(START_SECONDS)
    with channel.makefile("rb") as lines:
        try:
            line = lines.readline()
        except OSError as error:
            raise CannotStart(f"cluster {name!r} could not be started: {error}") from error
    message = json.loads(line) if line else {"error": "its process has ended"}
    if "error" in message:
        raise CannotStart(f"cluster {name!r} could not be started: {message['error']}")


def _end(layout: Layout, channel: socket.socket) -> None:
    """The process deletes its directory when the channel ends, unless it is dead or hangs."""
    with contextlib.suppress(OSError):
        channel.settimeout(END_SECONDS)
        channel.shutdown(socket.SHUT_WR)
        while channel.recv(4096):
            continue
    if layout.is_ours():
        from k8slite.cluster.launcher import stop

        stop.delete(layout.owner(), layout)
