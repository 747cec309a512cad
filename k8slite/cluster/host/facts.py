"""Collects facts about this machine for a bug report, excluding host and user names."""

from __future__ import annotations

import contextlib
import os
import platform
import subprocess
from typing import Final

from k8slite.cluster.host.user_namespace import is_machines_root
from k8slite.kubelet.runtime.local.oci import cgroups, delegated
from raftkv.base.text_files import read_host_file
from raftkv.base.version import VERSION

PROGRAMS: Final = ("runc", "crun", "iptables", "nft", "slirp4netns", "systemctl")


def machine_facts() -> dict[str, str]:
    memory = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE")
    user = "root of a user namespace" if os.geteuid() == 0 else "ordinary"
    nested = ", in a container" if delegated.is_containers_root() else ""
    facts = {
        "k8slite": VERSION,
        "python": platform.python_version(),
        "system": _distribution(),
        "kernel": f"{platform.release()} {platform.machine()}",
        "processors": str(len(os.sched_getaffinity(0))),
        "memory": f"{memory / 2**30:.1f} GiB",
        "user": "root" if is_machines_root() else user,
        "cgroups": f"version {2 if cgroups.is_one_tree() else 1}{nested}",
        "security": read_host_file("/sys/kernel/security/lsm").strip(),
        "ptrace_scope": read_host_file("/proc/sys/kernel/yama/ptrace_scope").strip(),
    } | {program: _version_of(program) for program in PROGRAMS}
    return {name: value for name, value in facts.items() if value}


def _distribution() -> str:
    with contextlib.suppress(OSError):
        return platform.freedesktop_os_release()["PRETTY_NAME"]
    return ""


def _version_of(program: str) -> str:
    with contextlib.suppress(OSError, subprocess.SubprocessError):
        done = subprocess.run([program, "--version"], capture_output=True, timeout=5, check=True)
        return done.stdout.decode(errors="replace").partition("\n")[0]
    return ""
