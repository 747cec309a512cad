"""NVIDIA GPUs without a plugin, on an imitation of the files that the driver provides."""

from __future__ import annotations

import os
import stat
from pathlib import Path

import pytest

from k8slite.api.kinds import NODES, PODS
from k8slite.kubelet.cleanup import cleanup
from k8slite.kubelet.devices.manager import open_device_manager
from k8slite.kubelet.devices.nvidia import RESOURCE, Gpus
from k8slite.kubelet.runtime.interface import ConfigFailure
from tests.k8slite.kubelet.test_kubelet_real import log_of, open_real
from tests.k8slite.kubelet.world import container, pod

ONE = {"limits": {RESOURCE: "1"}}


@pytest.fixture
def machine(tmp_path: Path) -> Path:
    """GPU-0 and GPU-1 are usable; GPU-2 is excluded, and GPU-3 has no device file."""
    files = {
        f"proc/driver/nvidia/gpus/0000:0{n}:00.0/information": (
            f"Model: \t\t Tesla T4\nGPU UUID: \t GPU-{n}\nBus Location: \t 0000:0{n}:00.0\n"
            f"Device Minor: \t {n}\nGPU Excluded:\t {'Yes' if n == 2 else 'No'}\n"
        )
        for n in range(4)
    }
    files["proc/driver/nvidia/version"] = (
        "NVRM version: NVIDIA UNIX x86_64 Kernel Module  550.1.2  Tue"
    )
    files |= {"usr/lib64/libcuda.so.550.1.2": "cuda\n", "usr/lib64/libother.so.1": ""}
    files |= {"usr/lib/libcuda.so.550.1.2": "32 bits\n"}
    files |= {f"dev/nvidia{n}": "" for n in (0, 1, 2, "ctl")}
    root = tmp_path / "machine"
    for name, text in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text)
    for directory in ("lib", "lib64"):
        (root / "usr" / directory / "libcuda.so.1").symlink_to("libcuda.so.550.1.2")
    return root


async def test_each_gpu_goes_to_one_container(machine: Path, tmp_path: Path) -> None:
    gpus, wanted = Gpus(machine, isolated=False), container(resources=ONE)
    for uid, given in (("a", "GPU-0"), ("b", "GPU-1"), ("a", "GPU-0")):  # each after a restart
        async with open_device_manager(tmp_path / "plugins", (), gpus) as manager:
            assert manager.counts() == {RESOURCE: (2, 2)}
            grant = await manager.allocate(pod(uid=uid), wanted)
            assert (grant.env, grant.devices) == ((("CUDA_VISIBLE_DEVICES", given),), ())
    with pytest.raises(ConfigFailure, match="Available: 0"):
        await manager.allocate(pod(uid="c"), wanted)


async def test_a_machine_without_gpus_offers_none(tmp_path: Path) -> None:
    async with open_device_manager(tmp_path, (), Gpus(tmp_path, isolated=True)) as manager:
        assert manager.counts() == {}


def test_the_toolkits_specification_comes_first(machine: Path) -> None:
    edits = {"deviceNodes": [{"path": "/dev/theirs"}]}
    spec = {"kind": RESOURCE, "devices": [{"name": "GPU-1", "containerEdits": edits}]}
    grant = Gpus(machine, isolated=True).grant(["GPU-1"], [spec])
    assert (len(grant.devices), grant.mounts) == (1, ())


@pytest.mark.root
@pytest.mark.tool("runc")
async def test_a_container_sees_its_gpu_and_the_driver(machine: Path, tmp_path: Path) -> None:
    for path in list((machine / "dev").iterdir()):
        path.unlink()
        os.mknod(path, stat.S_IFCHR | 0o666, os.makedev(1, 5))
    script = "echo /dev/nvidia*; cd /usr/local/nvidia/lib64; echo *; cat libcuda.so.1"
    made = pod(
        containers=[container("c", "sh", "-c", script, resources=ONE)], restartPolicy="Never"
    )
    root = tmp_path / "node"
    try:
        async with open_real("oci", root, device_plugins=True, gpu_root=machine) as node:
            await node.until(lambda: RESOURCE in str(node.api.all(NODES)))
            assert node.api.all(NODES)[0]["status"]["allocatable"][RESOURCE] == "2"
            node.api.add(PODS, made)
            await node.until(lambda: node.status().get("phase") == "Succeeded")
            seen = log_of(root).splitlines()
    finally:
        cleanup(root)
    assert seen == ["/dev/nvidia0 /dev/nvidiactl", "libcuda.so.1 libcuda.so.550.1.2", "cuda"]
