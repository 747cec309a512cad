"""Starts a cluster from a program without an event loop: for `k8slite up`, and for tests.

`start` claims the directory, finds ports, and starts the supervisor. Unless detached, the cluster
ends with this process, however that ends. A failed start leaves only its logs.

A command that starts many clusters saves their imports with `processes.template.open_template`.
"""

from __future__ import annotations

import contextlib
import json
import socket
import sys
import time
from collections.abc import Callable
from functools import partial

import attrs

from k8slite.cluster.control_socket.messages import from_json
from k8slite.cluster.control_socket.running_code import why_outdated
from k8slite.cluster.distribution import distribution_of
from k8slite.cluster.forwarding.publishing import PortTaken
from k8slite.cluster.host import requirements, systemd, user_namespace
from k8slite.cluster.host.environment import add_system_directories
from k8slite.cluster.launcher import allocate, cleanup
from k8slite.cluster.launcher import stop as ending
from k8slite.cluster.processes import launch
from k8slite.cluster.settings.spec import ClusterSpec
from k8slite.cluster.settings.store_backends import find_store
from k8slite.cluster.state import lock
from k8slite.cluster.state.layout import Layout, NoSuchCluster, register, unregister
from k8slite.pinned_code import CodeChanged

Step = Callable[[float, str], None]
"""Called at each step of a start, with the elapsed seconds and a description."""


class CannotStart(Exception):
    """A cluster cannot be started; the message is for the user."""


def start(
    name: str, layout: Layout, new: ClusterSpec | None, *, restoring: bool = False
) -> Started:
    """Start the supervisor of a new cluster, or of the existing one if `new` is None.

    `restoring`: the caller has just written the directory from a backup.
    Raises CannotStart, InvalidSpec. Nothing is left of a new cluster then.
    """
    if layout.restoring.exists() and not restoring:
        raise CannotStart(
            f"the restore of cluster {name!r} is not complete: run `k8slite restore` again, or "
            f"undo it with `k8slite down --name {name}`"
        )
    with contextlib.suppress(OSError):  # the host checks explain an inaccessible directory
        layout.check_claim(name)
    add_system_directories()
    wait_while_stopping(name, layout)
    if problem := requirements.why_no_start(layout, new) or _why_no_programs(layout, new):
        raise CannotStart(_could_not(name, problem))
    held = None
    with contextlib.ExitStack() as undo:
        try:
            layout.claim(name)
            held = lock.take(layout.lock)
            undo.callback(held.close)
            layout.stopping.unlink(missing_ok=True)
            cleanup.clean(name, layout)  # leftovers of a crash
            if new is not None and not layout.exists():
                _add_files(layout, new)
                place = allocate.make_place(layout, new)
            else:
                place = allocate.refresh_place(layout, *layout.read())
            undo.callback(place.close)
            register(name, layout)
            process, sock = launch.start_supervisor(layout, held, place.api, place.block)
            place.close()
        except lock.Held as error:
            raise CannotStart(why_outdated(layout) or running_already(name)) from error
        except (PortTaken, OSError) as error:
            ours = layout.is_ours() and (held is not None or not layout.is_running())
            if new is not None and ours:
                with contextlib.suppress(OSError):
                    cleanup.delete_files(layout)
                    unregister(name)
            raise CannotStart(_could_not(name, _words(error))) from error
        undo.pop_all()  # the supervisor owns it now
        return Started(name, layout, process, sock, made=new is not None)


def wait_while_stopping(name: str, layout: Layout) -> None:
    """Wait for the end of a stop, which goes on without its command. Raises CannotStart."""
    deadline = time.monotonic() + ending.STOP_SECONDS
    with contextlib.suppress(OSError):  # the host checks explain an inaccessible directory
        while layout.is_stopping():
            if time.monotonic() > deadline:
                raise CannotStart(
                    f"cluster {name!r} is still stopping: `k8slite stop --name {name}` ends it"
                )
            time.sleep(ending.LOOK_AGAIN_SECONDS)


def _add_files(layout: Layout, spec: ClusterSpec) -> None:
    """Copy the user's static pods and images into a new cluster. Raises OSError."""
    if spec.endpoint:
        from k8slite.cluster.state.plane_files import save_files

        try:
            save_files(layout, spec)
        except ValueError as error:
            raise OSError(str(error)) from error
    for path in filter(None, spec.load_image.split(",")):
        load = partial(_load_image, layout, path)
        if spec.user_namespace:
            user_namespace.as_root(load)  # so that its files have the owners that containers see
        else:
            load()


def _load_image(layout: Layout, path: str) -> None:
    from k8slite.kubelet.images.archive import BadArchive
    from k8slite.kubelet.images.reference import InvalidReference
    from k8slite.kubelet.images.store import ImageStore

    try:
        ImageStore(layout.images).load(path)
    except (BadArchive, InvalidReference, OSError) as error:
        problem = getattr(error, "strerror", "") or str(error).removeprefix(f"{path}: ")
        raise OSError(f"--load-image {path}: {problem}") from None


def _why_no_programs(layout: Layout, new: ClusterSpec | None) -> str:
    try:
        spec = new or layout.read()[0]
    except NoSuchCluster:
        return ""  # the start reports it
    if problem := find_store(spec.store).problem:
        return (
            f"{problem}. This cluster was created with the package {spec.store_package}. To delete "
            f"it instead: k8slite down --name {spec.name}"
        )
    distribution = distribution_of(spec)
    return distribution.why_no_start() or distribution.why_not_on(layout)


def running_already(name: str) -> str:
    return (
        f"cluster {name!r} is running already, or being started: k8slite status --name {name}; "
        f"for another one choose another --name, or delete this one: k8slite down --name {name}"
    )


def _could_not(name: str, why: str) -> str:
    return f"cluster {name!r} could not be started: {why}"


def _words(error: Exception) -> str:
    if isinstance(error, OSError) and error.filename is not None:
        hint = (
            "; K8SLITE_HOME says where clusters are" if isinstance(error, PermissionError) else ""
        )
        return f"{error.strerror}: {error.filename}{hint}"
    return str(error)


@attrs.define(eq=False)
class Started:
    """A starting or running cluster, and the connection to its supervisor."""

    name: str
    layout: Layout
    _process: launch.SupervisorProcess
    _socket: socket.socket
    made: bool = attrs.field(kw_only=True)
    """Whether the cluster is new."""
    _buffer: bytes = b""

    def wait_ready(self, show: Step = lambda seconds, step: None) -> list[str]:
        """Wait until the cluster is ready.

        Returns notices for the user. Raises CannotStart after undoing everything except for the
        logs.
        """
        while True:
            progress = self._next()
            if progress is None:
                why = "its supervisor was ended, by `k8slite stop`, `down` or a signal"
            elif progress.ready is not None:
                return list(progress.notices)
            elif progress.error is not None:
                why = progress.error
            else:
                show(progress.seconds, progress.step)
                continue
            note = self._end(keep_logs=True)
            raise CannotStart(_could_not(self.name, why) + (f"\n{note}" if note else ""))

    def detach(self) -> None:
        """Let the cluster run after this process has ended. Warns if a logout will end it."""
        self._socket.sendall(b"detach")
        self._socket.close()
        if warning := systemd.logout_warning():
            with contextlib.suppress(BrokenPipeError):
                print(f"note: {warning}", file=sys.stderr)

    def wait_end(self) -> None:
        """Wait until another process stops the cluster."""
        while self._next() is not None:
            continue
        self._end(keep_logs=True)

    def stop(self) -> str:
        """Stop the cluster.

        Its data is kept if it was ever ready. Returns a note for the user if something could not be
        undone.
        """
        return self._end(keep_logs=False)

    def _next(self) -> launch.Progress | None:
        """The next message of the supervisor; None if it has ended."""
        while b"\n" not in self._buffer:
            try:
                chunk = self._socket.recv(4096)
            except ConnectionResetError:
                return None
            if not chunk:
                return None
            self._buffer += chunk
        line, self._buffer = self._buffer.split(b"\n", 1)
        progress = from_json(launch.Progress, json.loads(line))
        if progress.ready is not None:
            self.made = False  # now there is data to keep
        return progress

    def _end(self, *, keep_logs: bool) -> str:
        """Clean up. Of a new cluster only logs are kept, and only if they may explain a failure."""
        self._socket.close()
        self._process.wait()
        note = ""
        try:
            with lock.take(self.layout.lock):
                cleanup.clean(self.name, self.layout)  # needed if the supervisor was killed
                if self.made:
                    note = self._forget_objects()
                    cleanup.delete_files(self.layout, keep_logs=keep_logs)
        except lock.Held:
            return ""  # another process is starting or deleting it
        except CodeChanged:
            return (
                "note: the installed version of k8slite has changed: finish cleaning up with "
                f"`k8slite stop --name {self.name}`"
            )
        except OSError as error:
            return f"note: not all of cluster {self.name!r} could be undone ({error}): k8slite down"
        if self.made and not keep_logs:
            unregister(self.name)
        return note

    def _forget_objects(self) -> str:
        """Delete the objects of a failed start in an external store. Returns any failure."""
        try:
            ending.forget_objects(self.layout)
        except ending.CannotEnd as error:
            return f"note: {error}"
        return ""
