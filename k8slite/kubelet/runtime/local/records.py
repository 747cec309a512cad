"""Records of sandboxes and containers on disk.

Owns the layout of the runtime's directory:

    sandboxes/ID/config.json    the SandboxConfig and its creation time
    sandboxes/ID/state.json     {"pid", "start"} of the process that holds the namespaces, if any
    sandboxes/ID/address.json   {"ip"}; the sandbox is ready if it exists
    sandboxes/ID/stopped        an empty file: no longer ready
    containers/ID/config.json   the ContainerConfig, sandbox, image and creation time
    containers/ID/{shim,state,exit}.json   see `shim.py`

Files are written atomically, by rename. All calls are small and blocking. An incomplete directory
is treated as absent.
"""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import attrs

from k8slite.kubelet.runtime.interface import (
    ContainerConfig,
    ContainerState,
    ContainerStatus,
    Device,
    HostPort,
    Identity,
    Mount,
    Resources,
    SandboxConfig,
    SandboxStatus,
    Security,
)
from raftkv.base.atomic_files import write_file

LOST = 255  # the exit code if it is unknown, as in containerd


def write_json(path: Path, value: Any) -> None:
    write_file(path, json.dumps(value).encode(), sync=False)


def _read(path: str | Path) -> bytes:
    """Read a small file without setting up a buffer, since these files are polled."""
    with open(path, "rb", buffering=0) as file:
        return file.readall()


def read_json(path: Path) -> Any:
    """Return the content, or None if the file does not exist or is incomplete."""
    try:
        return json.loads(_read(path))
    except (FileNotFoundError, NotADirectoryError, ValueError):
        return None


def start_time(pid: int) -> int | None:
    """Return the process's start time in clock ticks since boot, or None if it has exited or is a
    zombie.
    """
    try:
        fields = _read(f"/proc/{pid}/stat").rpartition(b")")[2].split()
    except (FileNotFoundError, ProcessLookupError):
        return None
    return None if fields[0] in (b"Z", b"X") else int(fields[19])


def alive(pid: int, start: int) -> bool:
    """Return whether this process runs.

    The start time distinguishes it from one with a reused pid.
    """
    return start_time(pid) == start


def sandbox_to_json(config: SandboxConfig, created_at: float) -> dict[str, Any]:
    return {"config": attrs.asdict(config), "created_at": created_at}


def sandbox_from_json(value: dict[str, Any]) -> tuple[SandboxConfig, float]:
    fields = dict(value["config"])
    fields["sysctls"] = tuple((name, text) for name, text in fields["sysctls"])
    fields["ports"] = tuple(HostPort(**port) for port in fields.get("ports") or ())
    fields["resources"] = Resources(**fields.get("resources") or {})
    return SandboxConfig(**fields), value["created_at"]


def container_to_json(config: ContainerConfig) -> dict[str, Any]:
    return attrs.asdict(config)


def container_from_json(value: dict[str, Any]) -> ContainerConfig:
    fields = dict(value)
    security = dict(fields["security"])
    for name in ("supplemental_groups", "add_capabilities", "drop_capabilities"):
        security[name] = tuple(security[name])
    fields["security"] = Security(**security)
    fields["resources"] = Resources(**fields["resources"])
    fields["devices"] = tuple(Device(**device) for device in fields.get("devices") or ())
    fields["mounts"] = tuple(Mount(**mount) for mount in fields["mounts"])
    fields["env"] = tuple((name, text) for name, text in fields["env"])
    for name in ("command", "args"):
        fields[name] = tuple(fields[name])
    return ContainerConfig(**fields)


def read_sandbox(directory: Path, *, needs_process: bool) -> SandboxStatus | None:
    stored = read_json(directory / "config.json")
    if stored is None:
        return None
    config, created_at = sandbox_from_json(stored)
    address = read_json(directory / "address.json")
    ready = address is not None and not (directory / "stopped").exists()
    if ready and needs_process:
        state = read_json(directory / "state.json")
        ready = state is not None and alive(state["pid"], state["start"])
    return SandboxStatus(
        id=directory.name,
        pod_uid=config.pod_uid,
        namespace=config.namespace,
        name=config.name,
        attempt=config.attempt,
        ready=ready,
        created_at=created_at,
        ip="" if address is None else address["ip"],
        host_network=config.host_network,
        grace_seconds=config.grace_seconds,
    )


def read_container(directory: Path, pod_uid: str, now: float) -> ContainerStatus | None:
    """Return the container's status from its files and its shim.

    `now` is the exit time if it is unknown.
    """
    stored = read_json(directory / "config.json")
    if stored is None:
        return None
    config = container_from_json(stored["config"])
    user = stored.get("user")
    status = ContainerStatus(
        id=directory.name,
        sandbox_id=stored["sandbox_id"],
        pod_uid=pod_uid,
        name=config.name,
        attempt=config.attempt,
        state=ContainerState.CREATED,
        image=config.image,
        image_id=stored["image_id"],
        created_at=stored["created_at"],
        log_path=config.log_path,
        spec_hash=config.spec_hash,
        init=config.init,
        termination_message_file=config.termination_message_file,
        user=Identity(user["uid"], user["gid"], tuple(user["groups"])) if user else None,
    )
    return follow(status, directory, now)


def follow(status: ContainerStatus, directory: Path, now: float) -> ContainerStatus:
    """Update the status from the shim's files."""
    if status.state is ContainerState.EXITED:
        return status
    ended = read_json(directory / "exit.json")
    if ended is None:
        state = read_json(directory / "state.json")
        if state is None:
            return status
        if alive(state["shim"], state["shim_start"]):
            return attrs.evolve(
                status,
                state=ContainerState.RUNNING,
                started_at=state["started_at"],
                pid=state.get("pid", 0),
                stop_signal=state.get("stop_signal", 0),
            )
        # The shim may have written exit.json after the first read.
        ended = read_json(directory / "exit.json") or {
            "exit_code": LOST,
            "reason": "Unknown",
            "message": "the container's shim has died (was the machine restarted?)",
            "started_at": state["started_at"],
            "finished_at": now,
        }
    code = ended["exit_code"]
    return attrs.evolve(
        status,
        state=ContainerState.EXITED,
        started_at=ended["started_at"],
        finished_at=ended["finished_at"],
        exit_code=code,
        signal=ended.get("signal", 0),
        reason=ended.get("reason") or ("Completed" if code == 0 else "Error"),
        message=ended.get("message", ""),
    )
