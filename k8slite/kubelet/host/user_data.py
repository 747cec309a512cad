"""Tells the user's data in a node's directory from the files of the node itself.

Whatever pods store on a node counts: a local volume, a `hostPath`, or a CSI driver's files.
Paths are relative to the node's directory, as in `disk/root/mnt/data`.
"""

from __future__ import annotations

import os
from collections.abc import Collection
from pathlib import Path
from typing import Final

from k8slite.kubelet.host.files import resolve_in
from k8slite.kubelet.host.install import COPIED, LINKS, WRITTEN
from k8slite.kubelet.host.tree import PROGRAM_DIRECTORIES
from k8slite.kubelet.paths import Paths

ROOT: Final = "disk/root"
UPPER: Final = "disk/upper"
AREAS: Final = {ROOT: "", UPPER: "usr", "var-log": "var-log", "plugins": "plugins"}
"""The directories that pods can write to and that outlast them, with short names for users."""
_IN_ETC: Final = (*COPIED, *WRITTEN, "hostname", "machine-id", "kubernetes", "cni")
_IN_ROOT: Final = (*LINKS, *PROGRAM_DIRECTORIES, "opt/cni", "var/lib/cni")
OF_THE_NODE: Final = (
    *(f"{ROOT}/etc/{name}" for name in _IN_ETC),
    *(f"{ROOT}/{name}" for name in _IN_ROOT),
    "var-log/containers",
    "var-log/pods",
    "plugins/kubernetes.io",
)
"""What a node or its network add-on makes anew, for the machine and the addresses that it has."""


def _is_in(path: str, directory: str) -> bool:
    return f"{path}/".startswith(f"{directory}/")


def is_user_data(path: str) -> bool:
    """Whether a path may be the user's data, or a directory that leads to it."""
    is_in_area = any(_is_in(path, area) or _is_in(area, path) for area in AREAS)
    return is_in_area and not any(_is_in(path, own) for own in OF_THE_NODE)


def is_only_user_data(path: str) -> bool:
    """Whether a directory can be taken from a node, or given to one, without harming the node."""
    return is_user_data(path) and not any(_is_in(own, path) for own in OF_THE_NODE)


def stored_at(node: Path, path: str) -> Path:
    """Return where a path that a pod names is stored in a node's directory. Raises OSError."""
    root = node / ROOT
    inner = resolve_in(root, path).relative_to(root)
    if inner.parts and inner.parts[0] in PROGRAM_DIRECTORIES:
        return resolve_in(node / UPPER, str(inner))
    of_kubelet = Paths(node).own(f"/{inner}")
    return root / inner if of_kubelet == f"/{inner}" else Path(of_kubelet)


def areas_with_data(node: Path) -> list[str]:
    """List the areas that have a file with contents, or that cannot be read to find out.

    The node's configuration in /etc does not count.
    """
    skipped = {str(node / path) for path in (*OF_THE_NODE, f"{ROOT}/etc")}
    return [area for area in AREAS if _has_data(node / area, skipped)]


def _has_data(directory: Path, skipped: Collection[str]) -> bool:
    pending = [str(directory)]
    while pending:
        try:
            with os.scandir(pending.pop()) as children:
                for child in (child for child in children if child.path not in skipped):
                    if child.is_dir(follow_symlinks=False):
                        pending.append(child.path)
                    elif child.is_file(follow_symlinks=False) and child.stat().st_size:
                        return True
        except FileNotFoundError:
            continue
        except OSError:
            return True
    return False
