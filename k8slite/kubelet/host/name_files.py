"""Keeps an isolated host's /etc/hosts and /etc/resolv.conf up to date, and keeps edits to them."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path

import attrs

from k8slite.kubelet.host.files import resolve_in
from k8slite.kubelet.inputs.dns import node_resolv_conf
from raftkv.base.text_files import read_host_file


@attrs.frozen
class Names:
    """How a node resolves names, besides what the machine's files say."""

    addresses: Mapping[str, str] = attrs.field(factory=dict)
    """The address of each name that the node's /etc/hosts adds."""
    dns: str = ""
    """The node's own DNS server, if it has one."""
    only_dns: bool = False
    """Whether it replaces all of the machine's name servers, or only those out of reach."""


def update_name_files(disk: Path, names: Names) -> None:
    """Pass on what has changed in `names` or on the machine since the last call. Raises OSError."""
    own = "".join(f"{address}\t{name}\n" for name, address in names.addresses.items())
    machine = read_host_file("/etc/resolv.conf")
    wanted = {
        "hosts": own + read_host_file("/etc/hosts"),
        "resolv.conf": node_resolv_conf(machine, names.dns, only_node_dns=names.only_dns),
    }
    for name, new in wanted.items():
        # Not in the tree, where the file may be one that the user has mounted.
        file = resolve_in(disk / "root", "etc") / name
        record = disk / f"generated-{name}"
        old = read_host_file(record)
        if old != new and not file.is_symlink():
            current = read_host_file(file)
            file.write_text(merged(current, old or current, new), "utf-8")  # pods may mount it
            file.chmod(0o644)
            record.write_text(new, "utf-8")


def merged(current: str, old: str, new: str) -> str:
    """Apply the difference between the lines of `old` and `new` to an edited `old`. Pure."""
    if current == old:
        return new
    before = old.splitlines()
    after = new.splitlines()
    kept = [line for line in current.splitlines() if line in after or line not in before]
    added = [line for line in after if line not in before and line not in kept]
    return "".join(f"{line}\n" for line in (*kept, *added))
