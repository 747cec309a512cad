"""Writes a registry's effective settings as a hosts.toml file for a node's containerd.

containerd reads only one directory per registry. It knows neither the cluster's mirrors nor the
certificates in a mirror's own directory, so the kubelet merges them before each pull.
"""

from __future__ import annotations

import json
from collections.abc import Sequence
from pathlib import Path

from k8slite.kubelet.images.mirrors import FILE, Host, ways_to, with_certificates
from raftkv.base.atomic_files import write_file


def write_hosts(directory: Path, domain: str) -> None:
    """Update a registry's file in containerd's `config_path`. Raises BadHosts or OSError."""
    hosts = [host or Host("") for host in ways_to(domain)]
    text = format_hosts([with_certificates(host, host.netloc or domain) for host in hosts])
    (directory / domain).mkdir(parents=True, exist_ok=True, mode=0o700)
    write_file(directory / domain / FILE, text.encode(), sync=False)


def format_hosts(hosts: Sequence[Host]) -> str:
    """Format mirrors, followed by the registry itself, as the text of a hosts.toml file."""
    *mirrors, server = hosts
    lines = [f"server = {_toml(server.root)}"] if server.root else []
    lines += [*_settings(server), "[host]"]  # containerd 1.6 rejects a file without this table
    for mirror in {each.root: each for each in mirrors}.values():
        lines += [f"[host.{_toml(mirror.root)}]", *_settings(mirror)]
    return "\n".join([*lines, ""])


def _settings(host: Host) -> list[str]:
    capabilities = ["pull" if host.pulls else "push", *(["resolve"] if host.resolves else [])]
    values: dict[str, object] = {
        "capabilities": host.root and capabilities,
        "override_path": bool(host.root),
        "skip_verify": host.skip_verify,
        "ca": host.authorities,
        "client": host.certificates,
        "dial_timeout": host.dial_timeout,
        "dial_addr": host.dial_addr,
    }
    for name, _ in host.headers:
        values[f"header.{_toml(name)}"] = [value for key, value in host.headers if key == name]
    return [f"{key} = {_toml(value)}" for key, value in values.items() if value]


def _toml(value: object) -> str:
    return json.dumps(value, ensure_ascii=False)
