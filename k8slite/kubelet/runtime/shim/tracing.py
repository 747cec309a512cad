"""Lets a tracer attach to each process that enters a container, before its first instruction.

The tracer of a pod listens on `tracer_socket`. A process connects, sends the name of its container,
and waits until the connection is closed. Standard library only.
"""

from __future__ import annotations

import contextlib
import json
import os
import socket
from collections.abc import Callable
from typing import Any

WAIT_SECONDS = 10.0


def tracer_socket(runtime: str, pod_uid: str) -> str:
    return f"{runtime}/tracers/{pod_uid}"


def tracer_hook(container: str) -> Callable[[], None] | None:
    """Return the hook that a child calls before exec, or None if the pod has no tracer."""
    runtime = os.path.dirname(os.path.dirname(container))
    try:
        if not os.listdir(tracer_socket(runtime, "")):
            return None
        stored = _config(container)
        uid = _config(f"{runtime}/sandboxes/{stored['sandbox_id']}")["config"]["pod_uid"]
    except OSError:
        return None
    path = tracer_socket(runtime, uid)
    return (lambda: _wait(path, stored["config"]["name"])) if os.path.exists(path) else None


def _config(directory: str) -> Any:
    with open(f"{directory}/config.json") as file:
        return json.load(file)


def _wait(path: str, name: str) -> None:
    """Wait for the tracer to attach. If it has died, the program starts anyway."""
    with contextlib.suppress(OSError), socket.socket(socket.AF_UNIX) as sock:
        sock.settimeout(WAIT_SECONDS)
        handle = os.open(path, os.O_PATH)
        try:  # through /proc, as socket paths are limited to 108 bytes
            sock.connect(f"/proc/self/fd/{handle}")
        finally:
            os.close(handle)
        sock.send(name.encode(), socket.MSG_NOSIGNAL)
        sock.recv(1)
