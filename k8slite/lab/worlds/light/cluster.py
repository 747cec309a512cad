"""Starts light clusters and advances their clocks."""

from __future__ import annotations

import atexit
import contextlib
import datetime
import json
import os
import socket
import subprocess
import tempfile
import threading
from collections.abc import Iterator, Mapping
from typing import IO, TYPE_CHECKING, Any, Final, NamedTuple

import attrs

from k8slite.cluster.control_socket import control
from k8slite.cluster.launcher.start import CannotStart
from k8slite.cluster.options.reading import with_config
from k8slite.cluster.settings.cluster_kind import ONLY_REALISTIC
from k8slite.cluster.settings.spec import APISERVER_FILES, ClusterSpec, InvalidSpec
from k8slite.cluster.state.layout import MARK, Layout, home
from k8slite.lab.base.fast_help import note_fast_cluster
from k8slite.lab.faults.methods import FaultMethods
from k8slite.lab.worlds.fixtures.blocked_egress import noting_blocked_egress
from k8slite.lab.worlds.fixtures.options import plan_cluster
from k8slite.lab.worlds.light.requests import Advance, ReadClock
from k8slite.lab.worlds.processes.fixture import ProcessCluster, ServedCluster
from raftkv.base.duration import Duration, seconds_of
from raftkv.base.python import module_command

START_SECONDS: Final = 300.0
"""The limit for the first start, which imports everything, on a very busy machine."""
END_SECONDS: Final = 10.0
ERROR_BYTES: Final = 2000
ADVANCE_SECONDS: Final = 3600.0
FIXED: Final = {"control_planes": 1, "store": "memory", "runtime": "fake", "proxy": "none"}
"""The options that make a cluster light."""
FILES: Final = ("token_auth_file", "scheduler_config", *APISERVER_FILES)
"""Options whose contents a test may have changed since the spare cluster has read them."""


@attrs.frozen
class LightCluster(ServedCluster):
    """A cluster in a single process, with fake nodes and a clock that can be moved.

    Of the faults of components it has only `kill`, whose `seconds` count in the cluster's time.
    It has all faults of the API.
    """

    def advance(self, duration: Duration, *, step: Duration | None = None) -> None:
        """Advance the cluster's clock by a duration: "10m", "1h30m", seconds or a timedelta.

        Everything that is due happens in order, and has happened when this returns. The clocks of
        other processes, such as an operator's, do not move. Timers may be late by `step`: by
        default not at all up to an hour, and by a hundredth of a longer duration.
        """
        request = Advance(seconds_of(duration), None if step is None else seconds_of(step))
        control.ask(self.layout.socket, request, seconds=ADVANCE_SECONDS)

    def now(self) -> datetime.datetime:
        """Return the cluster's current time, which is the host's time plus all advances."""
        reading = control.ask(self.layout.socket, ReadClock())
        return datetime.datetime.fromtimestamp(reading.now, datetime.UTC)

    if not TYPE_CHECKING:

        def __getattr__(self, name: str) -> Any:
            """For a fault that needs real processes, a method whose error says how to get them."""
            is_method = not name.startswith("_") and name in vars(FaultMethods)
            return (
                vars(FaultMethods)[name].__get__(self) if is_method else super().__getattr__(name)
            )


ProcessCluster.register(LightCluster)  # tests use isinstance for what the fixtures give them


class _Template:
    """The template process, which is started when it is first needed."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._process: subprocess.Popen[bytes] | None = None
        self._socket: socket.socket | None = None
        self._errors: IO[bytes] | None = None

    def errors(self) -> str:
        """Return the tail of the stderr output of the template and its clusters."""
        with self._lock:
            if self._errors is None:
                return ""
            fd = self._errors.fileno()
            start = max(0, os.fstat(fd).st_size - ERROR_BYTES)
            return os.pread(fd, ERROR_BYTES, start).decode(errors="replace")

    def fork(self, layout: Layout, spec: ClusterSpec) -> socket.socket:
        """Fork a new cluster from the template, and return the channel to it."""
        paths = {"home": str(home()), "root": str(layout.root)}
        request = json.dumps({**paths, "spec": spec.to_json()}).encode()
        ours, theirs = socket.socketpair()
        with self._lock, theirs:
            if self._socket is None or self._process is None or self._process.poll() is not None:
                self.close()
                self._socket = self._start()
            socket.send_fds(self._socket, [request], [theirs.fileno()])
        return ours

    def _start(self) -> socket.socket:
        ours, theirs = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        self._errors = tempfile.TemporaryFile()  # noqa: SIM115  # until `close`
        with theirs:
            self._process = subprocess.Popen(
                module_command("k8slite.lab.worlds.light.template", str(theirs.fileno())),
                pass_fds=[theirs.fileno()],
                stdin=subprocess.DEVNULL,
                stdout=subprocess.DEVNULL,
                stderr=self._errors,  # a kept cluster must not hold the test's pipes open
                start_new_session=True,  # Ctrl-C is for the test, which then cleans up
                cwd="/",
                env={**os.environ, MARK: "", "PYTHONUTF8": "1"},
            )
        return ours

    def close(self) -> None:
        """Stop the template process, leaving its clusters running."""
        for file in (self._socket, self._errors):
            if file is not None:
                file.close()
        if self._process is not None:
            self._process.kill()
            self._process.wait()
        self._socket = self._process = self._errors = None


_template = _Template()
atexit.register(_template.close)


def is_light(options: Mapping[str, Any]) -> bool:
    """Whether a light cluster supports these `k8slite up` options."""
    options = with_config(options)
    is_fixed = all(options.get(option) in (None, value) for option, value in FIXED.items())
    has_ports = any(each.publish for each in options.get("node_settings") or ())
    needs_processes = any(map(options.get, ("publish", "metrics", "realistic", *ONLY_REALISTIC)))
    needs_containers = options.get("isolated_nodes") or options.get("disable_default_cni")
    return is_fixed and not (has_ports or needs_processes or needs_containers)


@contextlib.contextmanager
def open_light(*, name: str = "", **options: Any) -> Iterator[LightCluster]:
    """Start a new light cluster, by default with one node; it is deleted at the end of the block.

    The options are those of `k8slite up`, as for `open_processes`. Only the first call in a process
    takes seconds. Raises InvalidSpec, CannotStart.
    """
    with _opened(_fork(*_plan(name, options))) as cluster:
        yield cluster


class Spare:
    """Opens light clusters one after another, and starts the next while the last is in use."""

    def __init__(self) -> None:
        self._next: _Forked | None = None

    @contextlib.contextmanager
    def open(self, options: Mapping[str, Any]) -> Iterator[LightCluster]:
        """Like `open_light`."""
        options = dict(options)
        name = options.pop("name", "")
        layout, spec = _plan(name, options)
        is_plain = not (name or any(map(options.get, ("dir", "port", *FILES))))
        spare, self._next = self._next, None
        if spare is not None and not (is_plain and _is_like(spare.cluster, layout, spec)):
            _end(spare)
            spare = None
        with _opened(spare or _fork(layout, spec)) as cluster:
            if is_plain:
                self._next = _fork(*_plan("", options))
            yield cluster

    def close(self) -> None:
        """Delete the cluster that was started in advance."""
        if self._next is not None:
            _end(self._next)
            self._next = None


class _Forked(NamedTuple):
    """A cluster that is starting or running, and the channel to its process."""

    cluster: LightCluster
    channel: socket.socket


def _is_like(cluster: LightCluster, layout: Layout, spec: ClusterSpec) -> bool:
    is_in_same_home = cluster.layout.root.parent == layout.root.parent
    return is_in_same_home and attrs.evolve(cluster.spec, name=spec.name) == spec


def _plan(name: str, options: Mapping[str, Any]) -> tuple[Layout, ClusterSpec]:
    if not is_light(options := with_config(options)):
        fixed = ", ".join(f"{option}={value!r}" for option, value in FIXED.items())
        raise InvalidSpec(
            f"a light cluster always has {fixed}, and no ports or isolated nodes: for others use "
            "open_processes"
        )
    if options.get("nodes") is None and not options.get("api_only"):
        options = {**options, "nodes": 1}
    return plan_cluster(name, {**options, **FIXED})


def _fork(layout: Layout, spec: ClusterSpec) -> _Forked:
    return _Forked(LightCluster(spec.name, spec, layout), _template.fork(layout, spec))


@contextlib.contextmanager
def _opened(forked: _Forked) -> Iterator[LightCluster]:
    try:
        _wait_ready(forked.cluster.name, forked.channel)
        if forked.cluster.spec.fast:
            note_fast_cluster()
        with noting_blocked_egress(forked.cluster.layout, forked.cluster.spec):
            yield forked.cluster
    finally:
        forked.cluster.close()
        if forked.cluster.is_kept:
            with forked.channel, contextlib.suppress(OSError):
                forked.channel.sendall(b"detach")
        else:
            _end(forked)


def _wait_ready(name: str, channel: socket.socket) -> None:
    channel.settimeout(START_SECONDS)
    with channel.makefile("rb") as lines:
        try:
            line = lines.readline()
        except OSError as error:
            raise CannotStart(f"cluster {name!r} could not be started: {error}") from error
    message = json.loads(line) if line else {"error": f"it has ended\n{_template.errors()}"}
    if "error" in message:
        raise CannotStart(f"cluster {name!r} could not be started: {message['error']}")


def _end(forked: _Forked) -> None:
    """Close a cluster's channel, so that it deletes itself. Delete it here if that fails."""
    layout, channel = forked.cluster.layout, forked.channel
    with channel, contextlib.suppress(OSError):
        channel.settimeout(END_SECONDS)
        channel.shutdown(socket.SHUT_WR)
        while channel.recv(4096):
            continue
    if layout.is_ours():
        from k8slite.cluster.launcher import stop

        stop.delete(layout.owner(), layout)
