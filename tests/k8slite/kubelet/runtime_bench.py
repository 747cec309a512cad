"""A runtime under test, with shorthands for running containers in it."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from functools import partial
from pathlib import Path
from typing import Any

import attrs
import pytest
import trio

from k8slite.kubelet.cleanup import cleanup, leftovers
from k8slite.kubelet.images.store import ImageStore
from k8slite.kubelet.network import LoopbackNetwork
from k8slite.kubelet.runtime.cri.opening import open_cri_runtime
from k8slite.kubelet.runtime.fake import Life, open_fake_runtime
from k8slite.kubelet.runtime.interface import (
    ContainerConfig,
    ContainerState,
    Runtime,
    SandboxConfig,
    SandboxStatus,
)
from k8slite.kubelet.runtime.local.oci.backend import open_oci_runtime
from k8slite.kubelet.runtime.local.process import open_process_runtime
from raftkv.base.linux.host import OsHost
from tests.k8slite.client.world import MemoryHost

KINDS = [
    "fake",
    "process",
    pytest.param("runc", marks=[pytest.mark.root, pytest.mark.tool("runc")]),
    pytest.param("crun", marks=[pytest.mark.root, pytest.mark.tool("crun"), pytest.mark.campaign]),
    pytest.param("cri", marks=[pytest.mark.root, pytest.mark.tool("containerd")]),
]
REAL = KINDS[1:]
OCI = KINDS[2:]


@attrs.frozen
class Bench:
    """A runtime under test, and a function to reopen it."""

    runtime: Runtime
    network: LoopbackNetwork
    root: Path
    reopen: Callable[[], Any]

    async def sandbox(self, uid: str = "u1", **fields: Any) -> SandboxStatus:
        config = SandboxConfig(uid, "default", "p", hostname="p-host", **fields)
        return await self.runtime.run_pod_sandbox(config, self.network)

    async def create(self, sandbox: SandboxStatus, *command: str, **fields: Any) -> str:
        config = ContainerConfig(
            **{
                "name": "c",
                "image": "busybox:1.36",
                "command": command,
                "log_path": str(self.root / "logs" / "c.log"),
                **fields,
            }
        )
        return await self.runtime.create_container(sandbox.id, config)

    async def run(self, sandbox: SandboxStatus, *command: str, **fields: Any) -> str:
        container_id = await self.create(sandbox, *command, **fields)
        await self.runtime.start_container(container_id)
        return container_id

    async def ended(self, container_id: str) -> Any:
        with trio.fail_after(20):
            while True:
                status = await self.runtime.container_status(container_id)
                if status.state is ContainerState.EXITED:
                    return status
                await trio.sleep(0.01)

    def log(self) -> str:
        lines = (self.root / "logs" / "c.log").read_text().splitlines()
        return "\n".join(line.split(" ", 3)[3] for line in lines)


def fake_life(sandbox: SandboxConfig, config: ContainerConfig) -> Life:
    """Simulates the commands used by this suite."""
    text = " ".join(config.command)
    if "nosuchprogram" in text:
        return Life(start_error="executable file not found")
    if "exit 3" in text:
        return Life(run_seconds=0.05, exit_code=3)
    if "trap" in text:
        return Life(stop_seconds=None)
    return Life(stop_seconds=0.01, run_seconds=0.05 if text == "true" else None)


def opener(kind: str, root: Path) -> Callable[[], Any]:
    images = ImageStore(root / "images")
    if kind == "process":
        return partial(open_process_runtime, root, OsHost(), images)
    if kind == "cri":
        return partial(open_cri_runtime, root, OsHost(), images)
    return partial(open_oci_runtime, root, OsHost(), images, binary=kind)


@asynccontextmanager
async def open_bench(kind: str, root: Path) -> AsyncIterator[Bench]:
    network = LoopbackNetwork("127.244.7.0/24")
    if kind == "fake":
        async with open_fake_runtime(MemoryHost(), life=fake_life) as runtime:
            yield Bench(runtime, network, root, lambda: None)
        return
    reopen = opener(kind, root)

    try:
        async with reopen() as runtime:
            yield Bench(runtime, network, root, reopen)
    finally:
        with trio.CancelScope(shield=True):  # also when a parallel task has failed
            await trio.to_thread.run_sync(cleanup, root)
        assert leftovers(root) == []
