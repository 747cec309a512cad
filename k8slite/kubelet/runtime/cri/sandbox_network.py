"""Prepares the network namespace of a CRI sandbox for the node's own pod network."""

from __future__ import annotations

import errno
import os
import socket
import struct
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Final

import trio

from k8slite.kubelet.runtime.local.ports import socket_inside
from k8slite.kubelet.runtime.shim.sandbox import set_loopback_up
from raftkv.base.nursery import open_background

RTM_DELLINK, REQUEST_WITH_ANSWER, IFLA_IFNAME = 17, 0x5, 3
DELETE_ETH0: Final = struct.pack(
    "=IHHII16xHH8s", 44, RTM_DELLINK, REQUEST_WITH_ANSWER, 0, 0, 9, IFLA_IFNAME, b"eth0"
)

PLUGIN: Final = """\
#!/bin/sh
# The kubelet connects pods itself; this is what containerd is told.
case "$CNI_COMMAND" in
VERSION) echo '{"cniVersion": "0.4.0", "supportedVersions": ["0.3.1", "0.4.0"]}' ;;
ADD)
    uid=${CNI_ARGS##*K8S_POD_UID=}
    pipe="${0%/*}/${uid%%;*}"
    if [ "${0##*/}" != loopback ] && [ -p "$pipe.request" ]; then
        echo "$CNI_NETNS" > "$pipe.request"
        read -r _ < "$pipe.answer"
    fi
    echo '{"cniVersion": "0.4.0", "interfaces": [{"name": "'"$CNI_IFNAME"'",'
    echo '"sandbox": "'"$CNI_NETNS"'"}],'
    echo '"ips": [{"version": "4", "interface": 0, "address": "127.0.0.1/8"}]}'
    ;;
esac
"""
"""The CNI plugin of a node's own containerd. It waits for `connecting_early`."""


def prepare(netns: str) -> None:
    """Bring loopback up, and delete the eth0 that the runtime's own CNI network has added.

    That interface leads to the machine, and not to the pod's node. Raises OSError.
    """
    with socket_inside(netns, socket.AF_INET) as sock:
        set_loopback_up(sock)
    with socket_inside(netns, socket.AF_NETLINK, socket.SOCK_RAW) as kernel:
        kernel.send(DELETE_ETH0)
        code = -struct.unpack_from("=i", kernel.recv(4096), 16)[0]
    if code not in (0, errno.ENODEV):
        raise OSError(code, f"cannot delete the runtime's eth0: {os.strerror(code)}")


@asynccontextmanager
async def connecting_early(
    plugins: Path, pod_uid: str, connect: Callable[[str], Awaitable[None]]
) -> AsyncIterator[None]:
    """Call `connect` with a pod's namespace before containerd starts its sandbox in this block.

    A sandbox with its own kernel, such as gVisor's, reads the pod's interfaces only at its start.
    """
    paths = [plugins / f"{pod_uid}.{end}" for end in ("request", "answer")]
    for path in paths:
        path.unlink(missing_ok=True)
        os.mkfifo(path, 0o600)
    # A pipe that is open for both reading and writing never blocks its other end's open().
    request, answer = (trio.lowlevel.FdStream(os.open(path, os.O_RDWR)) for path in paths)

    async def serve() -> None:
        await connect(os.fsdecode(await request.receive_some()).strip())
        await answer.send_all(b"\n")

    try:
        async with request, answer, open_background() as nursery:
            nursery.start_soon(serve)
            yield
    finally:
        for path in paths:
            path.unlink(missing_ok=True)
