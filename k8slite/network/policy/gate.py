"""Ensures that network policies apply to a pod before its first container starts.

Other nodes learn a pod's address from the API when it runs. That is too late for its own node, so
the kubelet reports each pod that it has just connected and waits for a response. Both processes are
in the node's network namespace and use an abstract socket.

The kubelet first reads which policies select the pod, because the proxy's copy of them may be old.
If none does, the pod also starts without a response.
"""

from __future__ import annotations

import contextlib
import json
import logging
from collections.abc import Mapping, Sequence
from typing import Final

import trio

from k8slite.api.kinds import NETWORK_POLICIES
from k8slite.api.meta import Obj, key
from k8slite.api.selectors import from_object
from k8slite.client.api import Api
from k8slite.client.errors import REQUEST_ERRORS
from k8slite.network.policy.enforcer import Enforcer

log = logging.getLogger(__name__)

NAME: Final = "\0k8slite-network-policies"
MESSAGE_BYTES_MAX: Final = 1 << 18
"""Enough for a pod's labels."""
BACKLOG: Final = 128
PATIENCE_SECONDS: Final = 5.0
RETRY_SECONDS: Final = 0.1


class NotEnforced(Exception):
    """A pod may not start yet. The message is for its event."""


async def wait_at_gate(api: Api, uid: str, pod: Obj, ips: Sequence[str]) -> None:
    """Wait until the policies apply to a pod that has no containers yet. Raises NotEnforced.

    `pod` is its namespace, name and labels.
    """
    policies = await _selecting(api, pod)
    told = {field: pod[field] for field in ("namespace", "name", "labels")}
    told |= {"uid": uid, "ips": [*ips], "policies": policies or {}}
    with trio.move_on_after(PATIENCE_SECONDS):
        while not await _ask(json.dumps(told).encode()):
            await trio.sleep(RETRY_SECONDS)
        return
    if policies is None:
        raise NotEnforced(
            "neither the API nor the node's proxy tells whether a NetworkPolicy selects the pod"
        )
    if policies:
        raise NotEnforced(
            f"the node's proxy does not enforce the NetworkPolicy {', '.join(policies)} yet: "
            "see `k8slite status`"
        )


async def _selecting(api: Api, pod: Obj) -> Mapping[str, int] | None:
    """Return the revision of each policy that selects the pod; None if the API does not answer."""
    with trio.move_on_after(PATIENCE_SECONDS), contextlib.suppress(*REQUEST_ERRORS):
        listed = await api.list(NETWORK_POLICIES, pod["namespace"])
        return {
            key(policy): int(policy["metadata"]["resourceVersion"])
            for policy in listed.items
            if from_object(policy["spec"].get("podSelector") or {}).matches(pod["labels"])
        }
    return None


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
                    self.problems = [f"pods that a network policy selects cannot start: {error}"]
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
        with connection, trio.move_on_after(PATIENCE_SECONDS):  # then the kubelet has left
            try:
                told = json.loads(await connection.recv(MESSAGE_BYTES_MAX))
                async with trio.open_nursery() as nursery:
                    for enforcer in self._enforcers:
                        nursery.start_soon(enforcer.admit, told)
                await connection.send(b"+")
            except (OSError, ValueError) as error:
                log.debug("gate error=%s", error)
