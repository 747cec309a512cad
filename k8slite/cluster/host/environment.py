"""Isolates a cluster from the PATH, umask and locale of the shell that starts it."""

from __future__ import annotations

import os
import sys
from pathlib import Path
from typing import Final

from k8slite.cluster.state.layout import MARK, Layout
from raftkv.base.programs import drop_forbidden_directories

SYSTEM_DIRECTORIES: Final = ("/usr/local/sbin", "/usr/sbin", "/sbin")
"""Where iptables, nft and runc are. Debian leaves them out of a non-root user's PATH."""
PATHS: Final = ("K8SLITE_REGISTRY_CONFIG", "DOCKER_CONFIG", "REGISTRY_AUTH_FILE")
UMASK: Final = 0o022
"""The umask of a cluster's processes, since containers of any user read what kubelets write.

Other users of the machine are kept out by the mode of the cluster's directories.
"""


def add_system_directories() -> None:
    """Append the directories of system programs to this process's PATH, unless it has them.

    Directories that the user may not search are removed: see `raftkv.base.programs`.
    """
    drop_forbidden_directories()
    present = (os.environ.get("PATH") or os.defpath).split(":")
    missing = [each for each in SYSTEM_DIRECTORIES if each not in present]
    os.environ["PATH"] = ":".join([*present, *missing])


def own_script() -> Path:
    """Return the absolute path of this installation's `k8slite` script, which may not exist."""
    called = Path(sys.argv[0])
    if called.name == "k8slite":
        return called.absolute()
    return Path(sys.executable).with_name("k8slite")


def cluster_environment(layout: Layout) -> dict[str, str]:
    """The environment variables of a cluster's processes."""
    # They run in another directory, where a relative path would silently name a missing file.
    paths = {name: os.path.abspath(os.environ[name]) for name in PATHS if os.environ.get(name)}
    return {**os.environ, **paths, MARK: str(layout.root), "PYTHONUTF8": "1"}
