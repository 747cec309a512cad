"""Builds the command line of `raftkv serve`, for everything that starts a member as a process."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Final

from raftkv.base.host import Address
from raftkv.base.python import module_command

PROGRAM: Final = tuple(module_command("raftkv.cli"))


def serve_command(
    data_dir: Path,
    *flags: str,
    program: Sequence[str] = PROGRAM,
    name: str = "",
    peers: Mapping[str, Address | str] | None = None,
    join: Sequence[Address | str] = (),
    client_listen: Address | str = "",
    advertise: Address | str = "",
    peer_listen: Address | str = "",
    peer_advertise: Address | str = "",
    etcd_listen: Address | str = "",
) -> list[str]:
    """Return the command that runs one member. `peers` has all members, by name.

    Each keyword is the flag of that name, and is left out if it is empty. `flags` come last, so
    that they override the keywords.
    """
    values = {
        "name": name,
        "peers": ",".join(f"{peer}={address}" for peer, address in (peers or {}).items()),
        "join": ",".join(map(str, join)),
        "client-listen": client_listen,
        "advertise": advertise,
        "peer-listen": peer_listen,
        "peer-advertise": peer_advertise,
        "etcd-listen": etcd_listen,
    }
    named = [f"--{flag}={value}" for flag, value in values.items() if value]
    return [*program, "serve", "--data-dir", str(data_dir), *named, *flags]
