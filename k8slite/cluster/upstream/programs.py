"""Finds the upstream programs that the user has installed, and checks their versions."""

from __future__ import annotations

import functools
import os
import re
import shutil
import subprocess
from collections.abc import Iterable
from typing import Final

ETCD: Final = "etcd"
PROGRAMS: Final = {
    "raftkv": ETCD,
    "apiserver": "kube-apiserver",
    "controller-manager": "kube-controller-manager",
    "scheduler": "kube-scheduler",
}
"""The program for each role in the control plane."""
OLDEST_ETCD, OLDEST_KUBERNETES = (3, 4), (1, 29)
UPGRADABLE_ETCD: Final = {(3, 5): (3, 5, 32), (3, 6): (3, 6, 11)}
"""The oldest patch releases from which etcd's guides allow an upgrade to the next minor version."""
VERSION_SECONDS: Final = 20.0
GET_ETCD: Final = (
    "take it from a release at https://github.com/etcd-io/etcd/releases, or from Debian's "
    "etcd-server package"
)
GET_KUBERNETES: Final = (
    "take the server binaries from https://kubernetes.io/releases/download, or run "
    "`micromamba create -p DIR -c conda-forge kubernetes-server`"
)


class UnusableProgram(ValueError):
    """A program is missing or unsupported. The message says how to obtain it."""

    def __init__(self, name: str, problem: str) -> None:
        super().__init__(f"{problem}: {GET_ETCD if name == ETCD else GET_KUBERNETES}")


def find(name: str, directory: str = "") -> str:
    """Return a program's path in `directory` or its `bin`, or else on the PATH.

    With a directory, only etcd may come from the PATH, since it is packaged separately. Otherwise
    a mistake would silently test another Kubernetes version. Raises UnusableProgram.
    """
    places = [os.path.join(directory, below, name) for below in ("", "bin") if directory]
    wheres = [f"in {directory}"] if directory else []
    if name == ETCD or not directory:
        places.append(name)
        wheres.append("in the PATH")
    if path := next(filter(None, map(shutil.which, places)), None):
        return os.path.abspath(path)
    raise UnusableProgram(name, f"{name} is not {' or '.join(wheres)}")


def snapshot_tools(version: tuple[int, ...]) -> list[str]:
    """Name the programs that check and restore snapshots of this etcd, the preferred one first."""
    return ["etcdutl"] * (version >= (3, 5)) + ["etcdctl"] * (version < (3, 6))


def etcd_version(directory: str) -> tuple[int, ...]:
    """Return the version of the etcd that a cluster would start. Raises UnusableProgram."""
    return version_of(ETCD, find(ETCD, directory))


def find_restore_tool(directory: str = "") -> str:
    """Return the path of the program that restores snapshots for this etcd. Raises UnusableProgram.

    A tool beside etcd is preferred, as another version may write data that etcd cannot read.
    """
    etcd = find(ETCD, directory)
    version = version_of(ETCD, etcd)
    names = snapshot_tools(version)
    places = [*(os.path.join(os.path.dirname(etcd), name) for name in names), *names]
    if path := next(filter(None, map(shutil.which, places)), None):
        return path
    problem = f"restoring etcd {_text(version)} needs its {names[0]}, beside {etcd} or in the PATH"
    raise UnusableProgram(ETCD, problem)


@functools.cache
def version_of(name: str, path: str) -> tuple[int, ...]:
    """Ask a program for its version. Raises UnusableProgram."""
    try:
        output = subprocess.run(
            [path, "--version"],
            stdin=subprocess.DEVNULL,
            capture_output=True,
            timeout=VERSION_SECONDS,
            check=False,
        ).stdout
    except (OSError, subprocess.TimeoutExpired) as error:
        raise UnusableProgram(name, f"{path} does not run ({error})") from None
    prefix = b"etcd Version: " if name == ETCD else b"Kubernetes v"
    found = re.search(prefix + rb"(\d+)\.(\d+)\.(\d+)", output)
    if found is None:
        raise UnusableProgram(name, f"`{path} --version` does not print a version of {name}")
    version = tuple(map(int, found.groups()))
    if version < (oldest := OLDEST_ETCD if name == ETCD else OLDEST_KUBERNETES):
        problem = f"{path} is version {_text(version)}, but {_text(oldest)} or later is needed"
        raise UnusableProgram(name, problem)
    return version


def _text(version: tuple[int, ...]) -> str:
    return ".".join(map(str, version))


def check_upgrade(directory: str, running: Iterable[str]) -> None:
    """Check that the programs in a directory may replace those that run. Raises UnusableProgram.

    `running` has entries such as "etcd/3.6.1". Both projects support only upgrades to the next
    minor version. A rollback works as long as one member or server still has the old version.
    """
    describe(directory)
    seen = sorted(filter(None, map(parse_reported, running)))
    for name in (ETCD, PROGRAMS["apiserver"]):
        oldest = next((version for program, version in seen if program == name), None)
        path = find(name, directory)
        new = version_of(name, path)
        if oldest and new[1] - oldest[1] not in (0, 1):
            raise UnusableProgram(
                name,
                f"{path} is version {_text(new)}, but the cluster runs {_text(oldest)}, which can "
                f"only be upgraded to {_text(oldest[:2])} or {oldest[0]}.{oldest[1] + 1}",
            )


def upgrade_warning(directory: str, running: Iterable[str]) -> str:
    """Explain why etcd does not support an upgrade that may still work, or return ""."""
    seen = filter(None, map(parse_reported, running))
    oldest = min((version for program, version in seen if program == ETCD), default=None)
    new = etcd_version(directory)
    if oldest is None or new[:2] <= oldest[:2]:
        return ""
    needed = UPGRADABLE_ETCD.get((oldest[0], oldest[1]), oldest)
    if oldest >= needed:
        return ""
    return (
        f"etcd does not support an upgrade from {_text(oldest)} to {_text(new)}, so it may fail in "
        f"production even if it works here: first upgrade all members to {_text(needed)} or a "
        "later patch release"
    )


def as_reported(directory: str) -> list[str]:
    """Name a directory's programs as their components' statuses would. Raises UnusableProgram."""
    return [reported_name(name, find(name, directory)) for name in PROGRAMS.values()]


def reported_name(name: str, path: str) -> str:
    """Name a program with its version, as in "etcd/3.6.1". Raises UnusableProgram."""
    return f"{name}/{_text(version_of(name, path))}"


def parse_reported(program: str) -> tuple[str, tuple[int, ...]] | None:
    """Split the `program` in a component's status into a name and a version, if it has both."""
    found = re.match(r"([\w-]+)/v?(\d+)\.(\d+)\.(\d+)", program)
    return (found[1], tuple(map(int, found.groups()[1:]))) if found else None


def describe(directory: str = "") -> str:
    """Check all programs, and name their versions. Raises UnusableProgram."""
    paths = {name: find(name, directory) for name in PROGRAMS.values()}
    versions = {name: version_of(name, path) for name, path in paths.items()}
    etcd = versions.pop(ETCD)
    server = versions["kube-apiserver"]
    for name, version in versions.items():
        if server[1] - version[1] not in (0, 1):  # upstream's version skew policy
            problem = f"{paths[name]} is {_text(version)}, but kube-apiserver is {_text(server)}"
            raise UnusableProgram(name, problem)
    return f"Kubernetes {_text(server)} with etcd {_text(etcd)}"
