"""Fills the disk of an isolated host with what a node image would contain."""

from __future__ import annotations

import contextlib
import os
import shutil
import stat
import sys
import uuid
from pathlib import Path
from typing import Final

from k8slite.kubelet.host.files import resolve_in

DIRECTORIES: Final = (
    "boot", "dev", "etc/cni/net.d", "etc/kubernetes", "etc/modprobe.d", "etc/sysctl.d", "home",
    "media", "mnt", "opt/cni/bin", "proc", "root", "run", "srv", "sys", "tmp", "var/cache",
    "var/lib/cni", "var/lib/dbus", "var/lib/kubelet", "var/log", "var/tmp",
)  # fmt: skip
LINKS: Final = {
    "etc/mtab": "../proc/self/mounts",
    "var/lib/dbus/machine-id": "/etc/machine-id",
    "var/lock": "../run/lock",
    "var/run": "../run",
}
COPIED: Final = (
    "alternatives", "ca-certificates.conf", "ethertypes", "hosts", "iproute2", "ld.so.cache",
    "ld.so.conf", "ld.so.conf.d", "localtime", "os-release", "pki/ca-trust/extracted",
    "pki/tls/certs", "protocols", "resolv.conf", "services", "ssl/certs",
)  # fmt: skip
"""What the programs in the machine's /usr need from its /etc."""
PRIVATE_KEY: Final = b"PRIVATE KEY-----"
WRITTEN: Final = {
    "nsswitch.conf": "hosts: files dns\n",
    "passwd": "root:x:0:0:root:/root:/bin/sh\nnobody:x:65534:65534:nobody:/:/bin/false\n",
    "group": "root:x:0:\nnogroup:x:65534:\n",
}
REFERENCE_PLUGINS: Final = (
    "bandwidth", "bridge", "dhcp", "dummy", "firewall", "host-device", "host-local", "ipvlan",
    "loopback", "macvlan", "portmap", "ptp", "sbr", "static", "tap", "tuning", "vlan", "vrf",
)  # fmt: skip
PLUGIN_SOURCES: Final = (
    "/usr/lib/cni",
    "/usr/libexec/cni",
    "/opt/cni/bin",
    f"{sys.prefix}/lib/cni",
)
"""The last is where `make setup` unpacks them."""
PLUGIN_MOUNT: Final = "/opt/cni/reference"
"""Where a node sees the machine's directory of reference plugins."""


def install(top: Path, name: str) -> None:
    """Create the files of a host's `/`, unless that was finished before. Raises OSError."""
    machine_id = resolve_in(top, "etc/machine-id")
    finished = top.parent / "installed"
    if finished.exists():
        return
    shutil.rmtree(top / "etc", ignore_errors=True)  # from an interrupted attempt
    for directory in DIRECTORIES:
        (top / directory).mkdir(parents=True, exist_ok=True)
    for directory in ("tmp", "var/tmp"):
        (top / directory).chmod(0o1777)
    for link, target in LINKS.items():
        with contextlib.suppress(FileExistsError):
            (top / link).symlink_to(target)
    for entry in COPIED:
        _copy(Path("/etc", entry), top / "etc" / entry)
    for file, text in {**WRITTEN, "hostname": f"{name}\n"}.items():
        (top / "etc" / file).write_text(text)
    machine_id.write_text(f"{uuid.uuid4().hex}\n")
    finished.touch()


def _copy(source: Path, target: Path) -> None:
    """Copy a file or directory of the machine, without anything that is private."""
    if not _is_public(source):
        return
    target.parent.mkdir(parents=True, exist_ok=True)
    if not source.is_dir():
        if source.is_file() and PRIVATE_KEY not in (content := source.read_bytes()):
            target.write_bytes(content)
        return
    target.mkdir()
    for entry in list(os.scandir(source)):
        if entry.is_symlink():  # There are hundreds, for which `pathlib` is too slow.
            os.symlink(os.readlink(entry), f"{target}/{entry.name}")
        elif not entry.name.endswith(".key"):
            _copy(source / entry.name, target / entry.name)


def _is_public(path: Path) -> bool:
    """Whether every user of the machine may read this file or directory, after following links."""
    if not os.access(path, os.R_OK):
        return False
    real = path.resolve()
    directories = [real, *real.parents] if real.is_dir() else real.parents
    is_reachable = all(each.stat().st_mode & stat.S_IXOTH for each in directories)
    return is_reachable and bool(real.stat().st_mode & stat.S_IROTH)


def find_reference_plugins() -> Path | None:
    """Return the machine's directory with the reference CNI plugins."""
    directories = map(Path, PLUGIN_SOURCES)
    return next((path for path in directories if os.access(path / "host-local", os.X_OK)), None)


def add_plugin_launchers(top: Path, source: Path) -> None:
    """Give /opt/cni/bin a script that starts each reference plugin, unless it has that plugin.

    Copies would cost each node 50 MB. Links would break the installers that overwrite plugins.
    """
    directory = resolve_in(top, "opt/cni/bin")
    directory.mkdir(parents=True, exist_ok=True)
    for name in REFERENCE_PLUGINS:
        launcher = directory / name
        if (source / name).exists() and not os.path.lexists(launcher):
            launcher.write_text(f'#!/bin/sh\nexec {PLUGIN_MOUNT}/{name} "$@"\n')
            launcher.chmod(0o755)
