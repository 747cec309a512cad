"""Ensures that network policies apply to a pod before its first container starts.

Other nodes learn a pod's address from the API when it runs. That is too late for its own node, so
the kubelet reports each pod that it has just connected and waits for a response. Both processes are
in the node's network namespace and use an abstract socket.

If there is no response for some time, pods start anyway, and are restricted as soon as the rules
are written.
"""

from __future__ import annotations

import json
import logging
from collections.abc import Sequence
from typing import Final

import trio

from k8slite.api.meta import Obj
from k8slite.network.policy.enforcer import Enforcer

log = logging.getLogger(__name__)

NAME: Final = "\0k8slite-network-policies"
MESSAGE_BYTES_MAX: Final = 1 << 18
"""Enough for a pod's labels."""
BACKLOG: Final = 128
PATIENCE_SECONDS: Final = 5.0
RETRY_SECONDS: Final = 0.1


async def wait_at_gate(uid: str, pod: Obj, ips: Sequence[str]) -> None:
    """Wait until the policies apply to a pod that has no containers yet.

    `pod` is its namespace, name and labels.
    """
    told = {"uid": uid, "ips": [*ips], **{key: pod[key] for key in ("namespace", "name", "labels")}}
    with trio.move_on_after(PATIENCE_SECONDS):
        while not await _ask(json.dumps(told).encode()):
            await trio.sleep(RETRY_SECONDS)
        return
    log.warning(
        "pod=%s/%s starts before its network policies are in force", pod["namespace"], pod["name"]
    )


async def _ask(message: bytes) -> bool:
    with trio.socket.socket(trio.socket.AF_UNIX, trio.socket.SOCK_SEQPACKET) as sock:
        try:
            await sock.connect(NAME)
            await sock.send(message)
            return bool(await sock.recv(1))
        except OSError as error:
            log.debug("the network policy gate does not answer: %s", error)
            return False


class Gate:
    """Lets a new pod wait until its network policies are enforced.

    `enforcers` has one enforcer for each IP family.
    """

    def __init__(self, enforcers: Sequence[Enforcer]) -> None:
        self._enforcers = enforcers
        self.problems: list[str] = []

    async def run(self) -> None:
        """Answer the kubelet's requests to admit new pods, until cancelled."""
        with trio.socket.socket(trio.socket.AF_UNIX, trio.socket.SOCK_SEQPACKET) as sock:
            while True:
                try:
                    await sock.bind(NAME)
                    break
                except OSError as error:  # the previous process still has the address
                    self.problems = [
                        f"pods may start before their network policies are in force: {error}"
                    ]
                    await trio.sleep(RETRY_SECONDS)
            self.problems = []
            sock.listen(BACKLOG)
            async with trio.open_nursery() as nursery:
                while True:
                    try:
                        connection, _ = await sock.accept()
                    except OSError as error:  # no descriptors left
                        log.warning("accept failed error=%s", error)
                        await trio.sleep(RETRY_SECONDS)
                        continue
                    nursery.start_soon(self._serve, connection)

    async def _serve(self, connection: trio.socket.SocketType) -> None:
        with connection:
            try:
                told = json.loads(await connection.recv(MESSAGE_BYTES_MAX))
                async with trio.open_nursery() as nursery:
                    for enforcer in self._enforcers:
                        nursery.start_soon(enforcer.admit, told)
                await connection.send(b"+")
            except (OSError, ValueError) as error:
                log.debug("gate error=%s", error)
