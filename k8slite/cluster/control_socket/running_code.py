"""Records which code a cluster was started with, so that commands notice an upgrade.

The supervisor writes the record before it starts the zygote or listens on its control socket.
"""

from __future__ import annotations

import contextlib
import json
import os
import shlex
from pathlib import Path
from typing import Any, Final

from k8slite import pinned_code
from k8slite.cluster.state import lock
from k8slite.cluster.state.layout import Layout, NoSuchCluster
from raftkv.base.version import VERSION

FORMAT: Final = 1


def _path(layout: Layout) -> Path:
    return layout.lock.with_name("code.json")


def record(layout: Layout) -> None:
    """Record the installed code, and pin the calling supervisor to it. Raises OSError."""
    files = pinned_code.pinned() or pinned_code.scan()  # a template has pinned what it imported
    stored = {"format": FORMAT, "pid": os.getpid(), "version": VERSION, "files": files}
    _path(layout).write_text(json.dumps(stored))
    pinned_code.pin(files, _remedy(layout))


def pin(layout: Layout) -> None:
    """Pin this process to the code that the cluster was started with."""
    pinned_code.pin(_read(layout).get("files", {}), _remedy(layout))


def _read(layout: Layout) -> dict[str, Any]:
    try:
        stored = json.loads(_path(layout).read_bytes())
    except (OSError, ValueError):
        return {}
    return stored if isinstance(stored, dict) and stored.get("format") == FORMAT else {}


def why_outdated(layout: Layout) -> str:
    """Say what to do if the cluster is running other code than this command, and else return ""."""
    # The pytest plugin's light clusters have no zygote and no record. They end with their tests.
    if not layout.is_running() or not layout.log("zygote").exists():
        return ""
    stored = _read(layout)
    if stored.get("pid") != lock.holder(layout.lock):
        # The cluster is just starting or stopping, or its release writes no such record.
        if not _is_listening(layout) or _read(layout).get("pid") == lock.holder(layout.lock):
            return ""
        detail = "another release started it"
    elif stored["version"] != VERSION:
        detail = f"from {stored['version']} to {VERSION}"
    elif not (detail := pinned_code.first_change(stored["files"])):
        return ""
    return (
        f"the installed version of k8slite has changed since the cluster was started ({detail}): "
        f"{_remedy(layout)}"
    )


def _is_listening(layout: Layout) -> bool:
    from k8slite.cluster.control_socket import (
        control,  # it imports trio, which most commands do without
    )

    return control.is_listening(layout.socket)


def _remedy(layout: Layout) -> str:
    name = layout.owner() or layout.root.name
    flag = "" if name == "local" else f" --name {shlex.quote(name)}"
    words = f"restart the cluster with `k8slite stop{flag} && k8slite start{flag}`"
    with contextlib.suppress(NoSuchCluster):
        spec, _ = layout.read()
        if not spec.backend.is_durable:
            words += f", which loses its objects because of --store {spec.store}"
    return words
