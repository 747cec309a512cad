"""Resource limits, as the kernel enforces them.

`tests/machines` repeats these tests with control groups of version 2 and with swap.
"""

from __future__ import annotations

from pathlib import Path

import pytest
import trio

from k8slite.kubelet.runtime.interface import Resources, RuntimeFailure
from k8slite.kubelet.runtime.local.oci.cgroups import can_make, is_one_tree, place_of
from tests.k8slite.kubelet.runtime_bench import OCI, Bench, open_bench

pytestmark = [pytest.mark.machine, pytest.mark.parametrize("kind", OCI)]

MIB = 1 << 20
USE_48_MIB = ("dd", "if=/dev/zero", "of=/dev/null", "bs=48M", "count=1")


async def seen_limits(bench: Bench, container: str) -> list[int]:
    """Memory and CPU quota, from the files in which Java and Go look them up."""
    files = ["memory.max", "cpu.max"]
    if not is_one_tree():
        files = ["memory/memory.limit_in_bytes", "cpu/cpu.cfs_quota_us"]
    command = ("cat", *(f"/sys/fs/cgroup/{file}" for file in files))
    done = await bench.runtime.exec_sync(container, command)
    assert done.exit_code == 0, done
    return [int(line.split()[0]) for line in done.stdout.splitlines()]


async def test_a_container_beyond_its_memory_is_killed(kind: str, tmp_path: Path) -> None:
    async with open_bench(kind, tmp_path) as bench:
        limit = Resources(memory_bytes=24 * MIB)
        container = await bench.run(await bench.sandbox(), *USE_48_MIB, resources=limit)
        status = await bench.ended(container)
        assert (status.exit_code, status.reason) == (137, "OOMKilled")


async def test_the_limit_of_a_pod_binds_its_containers(kind: str, tmp_path: Path) -> None:
    async with open_bench(kind, tmp_path) as bench:
        sandbox = await bench.sandbox(resources=Resources(memory_bytes=24 * MIB))
        status = await bench.ended(await bench.run(sandbox, *USE_48_MIB))
        assert status.exit_code == 137


async def test_processes_are_counted(kind: str, tmp_path: Path) -> None:
    async with open_bench(kind, tmp_path) as bench:
        script = "for i in $(seq 40); do sleep 1000 & done"
        limit = Resources(pids_max=20)
        container = await bench.run(await bench.sandbox(), "sh", "-c", script, resources=limit)
        await bench.ended(container)
        assert "can't fork" in bench.log()


async def test_limits_change_but_not_below_the_usage(kind: str, tmp_path: Path) -> None:
    async with open_bench(kind, tmp_path) as bench:
        script = "dd if=/dev/zero bs=24M count=1 | (head -c 1 >/dev/null; echo full; sleep 1000)"
        first = Resources(memory_bytes=64 * MIB, cpu_quota_us=90_000)
        container = await bench.run(await bench.sandbox(), "sh", "-c", script, resources=first)
        with trio.fail_after(60):
            while "full" not in bench.log():
                await trio.sleep(0.01)
        assert await seen_limits(bench, container) == [64 * MIB, 90_000]
        for memory in (96 * MIB, 48 * MIB):
            wanted = Resources(memory_bytes=memory, cpu_quota_us=80_000)
            await bench.runtime.update_container(container, wanted)
            assert await seen_limits(bench, container) == [memory, 80_000]
        with pytest.raises(RuntimeFailure, match="below current usage"):
            await bench.runtime.update_container(container, Resources(memory_bytes=16 * MIB))
        assert await seen_limits(bench, container) == [48 * MIB, 80_000]
        assert can_make(place_of(tmp_path)), "a restarted kubelet without root asks this"
