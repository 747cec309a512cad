"""The runtime of a node that may run nothing, because its machine has no containers."""

from __future__ import annotations

from collections.abc import AsyncGenerator
from contextlib import asynccontextmanager

import trio

from k8slite.kubelet.runtime.fake import FakeRuntime, life_of
from k8slite.kubelet.runtime.interface import (
    PodNetwork,
    RuntimeFailure,
    SandboxConfig,
    SandboxStatus,
)
from raftkv.base.host import Host
from raftkv.base.nursery import open_background


class AbsentRuntime(FakeRuntime):
    """A `Runtime` that refuses every sandbox, so that pods wait with an event that says why.

    As on a fake node, the kubelet prepares no volumes, so a pod cannot even create a `hostPath`.
    """

    name = "none"

    def __init__(self, host: Host, nursery: trio.Nursery, refusal: str) -> None:
        super().__init__(host, life_of, nursery)
        self._refusal = refusal

    async def run_pod_sandbox(self, config: SandboxConfig, network: PodNetwork) -> SandboxStatus:
        raise RuntimeFailure(self._refusal)


@asynccontextmanager
async def open_absent_runtime(host: Host, refusal: str) -> AsyncGenerator[AbsentRuntime]:
    async with open_background() as nursery:
        yield AbsentRuntime(host, nursery, refusal)
