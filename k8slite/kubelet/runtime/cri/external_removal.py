"""Removes a node's pods from a runtime that k8slite does not manage."""

from __future__ import annotations

import logging
from concurrent.futures import ThreadPoolExecutor
from typing import Final

import trio

from k8slite.kubelet.runtime.cri.client import CriClient
from k8slite.kubelet.runtime.cri.config import NODE_LABEL
from k8slite.kubelet.runtime.cri.messages import MESSAGES
from k8slite.kubelet.runtime.interface import ContainerNotFound, RuntimeFailure
from raftkv.base.grpc.channel import open_channel, unix

log = logging.getLogger(__name__)

REMOVE_SECONDS: Final = 10.0
RETRY_SECONDS: Final = 0.2


def remove_pods(socket: str, node: str) -> None:
    """Have the runtime remove the sandboxes with this node label, whose processes have been killed.

    If it does not answer, they stay as stopped pods, which the node's next kubelet removes.
    """
    with ThreadPoolExecutor(1) as thread:  # the caller's thread may be running trio
        thread.submit(trio.run, _remove_pods, socket, node).result()


async def _remove_pods(socket: str, node: str) -> None:
    async def remove(sandbox_id: str) -> None:
        while True:
            try:
                await client.call("StopPodSandbox", pod_sandbox_id=sandbox_id)
                await client.call("RemovePodSandbox", pod_sandbox_id=sandbox_id)
            except ContainerNotFound:
                return
            except RuntimeFailure as error:  # it may not have seen the processes end yet
                log.info("sandbox=%s is not removed yet: %s", sandbox_id, error)
                await trio.sleep(RETRY_SECONDS)
            else:
                return

    with trio.move_on_after(REMOVE_SECONDS):
        async with open_channel(unix(socket)) as channel, trio.open_nursery() as nursery:
            client = CriClient(socket, channel, trio.lowlevel.checkpoint)
            try:
                await client.call("Version", version="v1")  # unlike a list, this does not wait
            except RuntimeFailure as error:
                log.warning("stopped pods are left behind: %s", error)
                return
            only = MESSAGES["PodSandboxFilter"](label_selector={NODE_LABEL: node})
            for sandbox in (await client.call("ListPodSandbox", filter=only)).items:
                nursery.start_soon(remove, sandbox.id)
        return
    log.warning("stopped pods are left behind: %s did not remove them in time", socket)
