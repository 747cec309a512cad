"""Stops a cluster in any state. For programs without an event loop."""

from __future__ import annotations

import contextlib
import os
import signal
import time
from typing import Final

from k8slite.cloud import disks
from k8slite.cluster.launcher import cleanup
from k8slite.cluster.state import lock
from k8slite.cluster.state.layout import Layout, NoSuchCluster, unregister

ANSWER_SECONDS: Final = 5.0
STOP_SECONDS: Final = 60.0
LOOK_AGAIN_SECONDS: Final = 0.02


class CannotEnd(Exception):
    """A cluster cannot be stopped or deleted; the message is for the user."""


def delete(
    name: str, layout: Layout, *, etcd_data: bool = False, plugin_data: bool = False
) -> None:
    """Stop the cluster and delete its directory, except for files of others. Raises CannotEnd.

    `etcd_data`: also delete its objects in an external etcd. `plugin_data`: also delete them in a
    plugin's external store.
    """
    with contextlib.suppress(OSError):  # `end` says what is wrong
        disks.forget_all(disks.home_of(layout.volumes))
    held, _ = end(name, layout)
    with held:
        if etcd_data or plugin_data:
            forget_objects(layout, etcd_data=etcd_data, plugin_data=plugin_data)
        try:
            cleanup.delete(layout)
        except OSError as error:
            raise CannotEnd(f"{layout.root} cannot be deleted: {error}") from error
        unregister(name)


def delete_temporary(name: str, layout: Layout) -> None:
    """Delete a cluster, and free a plugin's external store for the next one. Raises CannotEnd."""
    try:
        delete(name, layout, plugin_data=True)
    except CannotEnd:
        delete(name, layout)  # The store may be down, or the cluster may be incomplete.


def forget_objects(layout: Layout, *, etcd_data: bool = True, plugin_data: bool = True) -> None:
    """Delete the cluster's objects in an external store, if it uses one. Raises CannotEnd."""
    try:
        spec, _ = layout.read()
    except NoSuchCluster as error:
        raise CannotEnd(str(error)) from error
    is_etcd = spec.backend.has_etcd_options
    if not spec.backend.is_external or not (etcd_data if is_etcd else plugin_data):
        return
    # These need an event loop, which most commands do not import.
    from k8slite.cluster.store.etcd import delete_objects
    from k8slite.cluster.store.plugin import release_store
    from raftkv.errors import KvError

    try:
        (delete_objects if is_etcd else release_store)(spec, layout)
    except (KvError, OSError) as error:
        raise CannotEnd(f"its objects in {spec.store} cannot be deleted: {error}") from error


def end(name: str, layout: Layout) -> tuple[lock.Lock, bool]:
    """Remove everything outside the directory. Returns the lock, and whether anything was found.

    Raises CannotEnd.
    """
    try:
        was_running = _stop_supervisor(layout)
        layout.lock.parent.mkdir(mode=0o700, exist_ok=True)
        with contextlib.ExitStack() as on_failure:
            held = on_failure.enter_context(lock.take(layout.lock))
            lost = bool(cleanup.strays(layout))
            cleanup.clean(name, layout)
            on_failure.pop_all()
    except lock.Held as error:
        raise CannotEnd(f"cluster {name!r} is being started: {error}; try again") from error
    except PermissionError as error:
        raise CannotEnd(f"{error}: was the cluster started by another user?") from error
    except OSError as error:
        raise CannotEnd(str(error)) from error
    return held, was_running or lost


def _stop_supervisor(layout: Layout) -> bool:
    """Stop the supervisor, and return whether there was one. Raises CannotEnd."""
    if not layout.is_running():
        return False
    from k8slite.cluster.control_socket import (
        control,  # with an event loop, which most commands do without
    )
    from k8slite.cluster.control_socket.requests import Stop

    began = time.monotonic()
    ask_until, kill_at = began + ANSWER_SECONDS, began + STOP_SECONDS
    asked = False
    while layout.is_running():
        now = time.monotonic()
        if not asked and now < ask_until:
            try:
                control.ask(layout.socket, Stop(), seconds=ANSWER_SECONDS)
                asked = True
            except control.NotRunning:
                pass  # it is just starting, or ending by itself
            except (control.Refused, TimeoutError):
                ask_until = now
        elif not asked or now > kill_at:
            _kill(layout)
        if now > kill_at + STOP_SECONDS:
            raise CannotEnd(f"process {lock.holder(layout.lock)} does not end")
        time.sleep(LOOK_AGAIN_SECONDS)
    return True


def _kill(layout: Layout) -> None:
    """Kill a supervisor that does not answer, since it is paused or hangs."""
    pid = lock.holder(layout.lock)
    if pid and layout.is_running():
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, signal.SIGKILL)
