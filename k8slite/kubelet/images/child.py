"""`python -m k8slite.kubelet.images.child`: pulls one image in its own process.

So unpacking does not block the kubelet, and the pull can run in another network namespace with
access to registries. Input: one JSON object {"store", "image", "credentials", "quick"}.
Output: one JSON object, {"id"} or {"error", "not_found", "retry_after"}. Exits with its parent.
"""

from __future__ import annotations

import os
import sys
from typing import Any

import orjson
import trio

from k8slite.kubelet.images.cache import user_cache
from k8slite.kubelet.images.credentials import Credential
from k8slite.kubelet.images.node_network import NodeNet, current_node
from k8slite.kubelet.images.pull import PATIENT, QUICK, PullFailed, pull
from k8slite.kubelet.images.reference import parse_reference
from k8slite.kubelet.images.store import ImageStore
from raftkv.base.linux.host import TcpNet


async def _pull(request: dict[str, Any]) -> dict[str, Any]:
    credentials = [Credential(**each) for each in request["credentials"]]
    reference = parse_reference(request["image"])
    store = ImageStore(request["store"])
    patience = QUICK if request.get("quick") else PATIENT
    net = NodeNet(node) if (node := current_node()) else TcpNet()
    try:
        image = await pull(
            store, reference, credentials, net, cache=user_cache(), patience=patience
        )
    except PullFailed as failure:
        return {
            "error": str(failure),
            "not_found": failure.not_found,
            "retry_after": failure.retry_after,
        }
    return {"id": image.id}


async def _run(request: dict[str, Any], parent: int) -> dict[str, Any]:
    async with trio.open_nursery() as nursery:
        nursery.start_soon(_end_with, parent)
        answer = await _pull(request)
        nursery.cancel_scope.cancel()
    return answer


async def _end_with(parent: int) -> None:
    """Exit when the parent does. PR_SET_PDEATHSIG refers to the parent's thread, which may end
    earlier, and portable builds of Python lack `os.pidfd_open`.
    """
    while os.getppid() == parent:
        await trio.sleep(0.2)
    sys.exit(1)


def main() -> int:
    answer = trio.run(_run, orjson.loads(sys.stdin.buffer.read()), os.getppid())
    sys.stdout.buffer.write(orjson.dumps(answer))
    return 0


if __name__ == "__main__":
    sys.exit(main())
