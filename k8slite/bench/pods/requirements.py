"""Finds the programs that `bench pods` needs, and reads their versions."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Final

from raftkv.base.version import VERSION
from raftkv.bench.processes import BenchFailed

PROGRAMS: Final = {
    "pip install 'k8slite[kubectl]'": ("kubectl",),
    "apt install busybox-static": ("busybox",),
}
"""The required programs, by how to get them."""
KUBERNETES_PROGRAMS: Final = {
    "from a Kubernetes release, or conda-forge's kubernetes-server and kubernetes-node": (
        "kube-apiserver", "kube-controller-manager", "kube-scheduler", "kubelet",
    ),
    "apt install etcd-server": ("etcd",),
    "apt install containerd": ("containerd", "containerd-shim-runc-v2", "ctr", "runc"),
}  # fmt: skip
CNI_PLUGINS: Final = ("bridge", "host-local", "loopback")
CNI_PATH: Final = "/usr/lib/cni:/usr/libexec/cni:/opt/cni/bin"
HIDDEN_DIRECTORIES: Final = ("/run", "/var/lib", "/var/log")
"""The kubelet and containerd write to fixed paths in these, so they get empty ones of their own."""


def search_path() -> str:
    """Return the PATH, extended by Python's directory and those that only root's PATH has."""
    own = os.environ.get("PATH", os.defpath)
    return f"{own}:{Path(sys.executable).parent}:/usr/sbin:/sbin"


def _find(program: str) -> str:
    if program == "etcd":  # as in the other benchmarks
        program = os.environ.get("ETCD") or program
    return shutil.which(program, path=search_path()) or ""


def cni_directory() -> str:
    """Return the first directory that has all of the CNI plugins, or ""."""
    for directory in (os.environ.get("CNI_PATH") or f"{CNI_PATH}:{search_path()}").split(":"):
        if all(shutil.which(plugin, path=directory) for plugin in CNI_PLUGINS):
            return os.path.abspath(directory)
    return ""


def check_requirements(*, compare: bool) -> None:
    """Raise BenchFailed with a list of everything that is missing."""
    programs = {**PROGRAMS, **(KUBERNETES_PROGRAMS if compare else {})}
    missing = [
        f"{', '.join(absent)} on the PATH ({advice})"
        for advice, names in programs.items()
        if (absent := [name for name in names if not _find(name)])
    ]
    if compare:
        if not cni_directory():
            advice = "apt install containernetworking-plugins, or set CNI_PATH"
            missing.append(f"the CNI plugins {', '.join(CNI_PLUGINS)} ({advice})")
        if os.geteuid() != 0:
            missing.append('root for --compare (sudo env "PATH=$PATH" k8slite bench pods ...)')
        paths = [_find(name) for names in programs.values() for name in names]
        missing += [
            f"another location for {path}, because --compare hides {hidden}"
            for path in (*paths, cni_directory(), sys.prefix, tempfile.gettempdir())
            for hidden in HIDDEN_DIRECTORIES
            if path and Path(path).resolve().is_relative_to(hidden)
        ]
    if missing:
        raise BenchFailed("this benchmark needs:" + "".join(f"\n  {each}" for each in missing))


def versions(*, compare: bool) -> dict[str, str]:
    """Return the version of each program that takes part."""
    found = {"k8slite": VERSION}
    if compare:
        found["kubernetes"] = _version("kube-apiserver", "--version")
        found |= {name: _version(name, "--version") for name in ("kubelet", "containerd", "etcd")}
    if runtime := next(filter(_find, ("runc", "crun")), ""):
        found[runtime] = _version(runtime, "--version")
    return found | {"kubectl": _version("kubectl", "version", "--client")}


def _version(program: str, *arguments: str) -> str:
    done = subprocess.run([_find(program), *arguments], capture_output=True, check=False)
    number = re.search(rb"\d+(\.\d+)+", done.stdout)
    return number[0].decode() if number else "unknown"
