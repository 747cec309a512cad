"""Files of a node's containerd outside of the node's directory, and their removal.

The path of a Unix socket is limited to 108 bytes, so it is in /run, in a directory named after the
node's. The sockets of shims are in /run/containerd/s for every containerd.
"""

from __future__ import annotations

import contextlib
import shutil
from pathlib import Path

from k8slite.kubelet.runtime.local.oci import cgroups


def run_directory(root_dir: str | Path) -> Path:
    return Path("/run") / cgroups.parent_of(root_dir)


def socket_of(root_dir: str | Path) -> str:
    return str(run_directory(root_dir) / "containerd.sock")


def config_of(root_dir: str | Path) -> Path:
    return Path(root_dir) / "runtime" / "containerd" / "config.toml"


def arguments_of(root_dir: str | Path) -> set[bytes]:
    """Return the arguments that identify its processes: containerd has the first, shims
    the second.
    """
    return {str(config_of(root_dir)).encode(), socket_of(root_dir).encode()}


def remove_sockets(root_dir: str | Path) -> None:
    """Remove containerd's sockets after all of its processes have exited."""
    for address in (config_of(root_dir).parent / "state").glob("*/*/*/address"):
        with contextlib.suppress(OSError):
            Path(address.read_text().removeprefix("unix://")).unlink()
    shutil.rmtree(run_directory(root_dir), ignore_errors=True)
