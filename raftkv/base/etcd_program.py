"""Builds the command line of a real etcd member (pure)."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path


def member_flags(
    name: str, data: Path, client_url: str, peer_urls: Mapping[str, str], listen_peer_url: str = ""
) -> list[str]:
    """Return the flags of the member `name`. `peer_urls` has all members, by name."""
    return [
        f"--name={name}",
        f"--data-dir={data}",
        f"--listen-client-urls={client_url}",
        f"--advertise-client-urls={client_url}",
        f"--listen-peer-urls={listen_peer_url or peer_urls[name]}",
        f"--initial-advertise-peer-urls={peer_urls[name]}",
        f"--initial-cluster={','.join(map('='.join, peer_urls.items()))}",
        "--logger=zap",  # the default since etcd 3.5
    ]
