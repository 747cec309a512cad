"""Files through which node agents ask the kubelet to show them as pods. See `agents.py`.

The store's members write them too, so this module imports little.
"""

from __future__ import annotations

import os
import time
from pathlib import Path
from typing import Any

from k8slite.kubelet.runtime.local.records import read_json, start_time, write_json


def announce(root: Path, name: str, log: Path, address: str = "") -> None:
    """Register this process as the agent `name` of the node whose kubelet uses the directory
    `root`. `address` is its IP address, if not the node's. Raises OSError.
    """
    path = _directory(root) / f"{name}.json"
    path.parent.mkdir(parents=True, exist_ok=True)
    before = read_json(path) or {"restarts": -1}
    process = {"pid": os.getpid(), "start": start_time(os.getpid())}
    if process.items() <= before.items():
        return  # the same process, which has reopened its port
    life = {"started_at": time.time(), "restarts": before["restarts"] + 1, "log": str(log)}
    write_json(path, {**process, **life, "address": address})


def link(root: Path, name: str, other_root: Path, other_name: str) -> None:
    """Show an agent that is announced in another directory on this node. Raises OSError."""
    directory = _directory(root)
    directory.mkdir(parents=True, exist_ok=True)
    temporary = directory / f"{os.getpid()}.tmp"
    temporary.unlink(missing_ok=True)
    temporary.symlink_to(_directory(other_root) / f"{other_name}.json")
    temporary.replace(directory / f"{name}.json")


def program_of(name: str) -> str:
    """Return an agent's name without the number that it has if a node shows several replicas."""
    return name.rstrip("0123456789").removesuffix("-")


def withdraw(root: Path, name: str) -> None:
    """Undo `announce`, so that the agent has no pod. Raises OSError."""
    (_directory(root) / f"{name}.json").unlink(missing_ok=True)


def read_records(root: Path) -> dict[str, dict[str, Any]]:
    """Return what `announce` has written for a node, by the name of the agent."""
    try:
        files = [name for name in os.listdir(_directory(root)) if name.endswith(".json")]
    except OSError:
        return {}
    found = {name.removesuffix(".json"): read_json(_directory(root) / name) for name in files}
    return {name: record for name, record in found.items() if record is not None}


def _directory(root: Path) -> Path:
    return root / "agents"
