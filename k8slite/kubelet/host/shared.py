"""The host of nodes that are not isolated: the machine, which they all share.

Only the directories of the kubelet, of logs and of CNI are the node's own.
"""

from __future__ import annotations

import os
from collections.abc import Sequence
from pathlib import Path
from typing import Final

import attrs

from k8slite.api.helpers.host_paths import is_cni_directory, is_within, machine_warning
from k8slite.kubelet.host.files import boot_id_file, disk_of, resolve_in
from k8slite.kubelet.host.kernel_settings import Change
from k8slite.kubelet.paths import Paths
from raftkv.base.text_files import read_host_file

STANDARD_DIRECTORIES: Final = ("etc/cni/net.d", "opt/cni/bin", "var/lib/cni")
"""Every node has these, so add-ons mount them with `type: Directory`."""


@attrs.frozen
class SharedHost:
    """A `NodeHost`. `root` is the kubelet's directory."""

    root: Path
    mounts: Sequence[tuple[str, str, bool]] = ()
    """As `KubeletConfig.host_paths`."""

    def machine_id(self) -> str:
        return read_host_file("/etc/machine-id").strip()

    def boot_id(self) -> str:
        return boot_id_file(self.root).read_text().strip()

    def pid_namespace(self) -> str:
        return ""

    def resolve(self, path: str) -> str:
        plain = os.path.normpath(path)
        live = Paths(self.root).live()
        for inner, outer, _ in self.mounts:
            hidden = (each for each in live if is_within(each, inner))
            if is_within(plain, inner) and not is_within(plain, *hidden):
                return outer + plain.removeprefix(inner)
        if not is_cni_directory(path):
            return Paths(self.root).own(path)
        # The machine's container tools read its CNI directories, so pods must not write there.
        top = disk_of(self.root) / "root"
        for directory in STANDARD_DIRECTORIES:
            resolve_in(top, directory).mkdir(parents=True, exist_ok=True)
        return str(resolve_in(top, path))

    def follow(self, found: Path) -> Path:
        return found.resolve()

    def has_own_resolver(self) -> bool:
        return False

    def advice_for(self, path: str) -> str:
        return ""

    def confinement(self) -> str:
        return ""

    def sync_with_machine(self) -> list[Change]:
        return []

    def warning_for(self, path: str) -> str:
        return machine_warning(path)
