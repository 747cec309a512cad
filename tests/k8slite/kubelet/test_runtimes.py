"""One test suite for all runtimes: the behaviour that the kubelet relies on."""

from __future__ import annotations

import contextlib
import os
import signal
from pathlib import Path

import attrs
import pytest
import trio
from trio.testing import wait_all_tasks_blocked

from k8slite.kubelet.cleanup import cleanup, leftovers
from k8slite.kubelet.network import LoopbackNetwork
from k8slite.kubelet.probes.prober import probe
from k8slite.kubelet.runtime.interface import (
    ContainerConfig,
    ContainerNotFound,
    ContainerState,
    ImageMissing,
    RuntimeFailure,
    StartFailure,
)
from k8slite.kubelet.runtime.shim.launcher import open_launcher
from raftkv.base.linux.host import OsHost
from raftkv.base.linux.mounts import mounts_below
from tests.k8slite.kubelet.runtime_bench import KINDS, OCI, REAL, Bench, open_bench, opener
from tests.waiting import until

pytestmark = pytest.mark.machine


@pytest.mark.parametrize("kind", KINDS)
async def test_a_container_lives_and_ends(kind: str, tmp_path: Path) -> None:
    async with open_bench(kind, tmp_path) as bench:
        sandbox = await bench.sandbox()
        assert sandbox.ready
        assert sandbox.ip == "127.244.7.1"
        container = await bench.create(sandbox, "sh", "-c", "echo hello; exit 3")
        status = await bench.runtime.container_status(container)
        assert (status.state, status.pod_uid) == (ContainerState.CREATED, "u1")
        await bench.runtime.start_container(container)
        status = await bench.ended(container)
        assert (status.exit_code, status.reason) == (3, "Error")
        assert status.created_at <= status.finished_at
        assert status.started_at <= status.finished_at
        await bench.runtime.remove_container(container)
        assert await bench.runtime.list_containers() == []
        await bench.runtime.stop_pod_sandbox(sandbox.id, bench.network)
        assert [s.ready for s in await bench.runtime.list_pod_sandbox("u1")] == [False]
        await bench.runtime.remove_pod_sandbox(sandbox.id)
        assert await bench.runtime.list_pod_sandbox() == []


@pytest.mark.parametrize("kind", KINDS)
async def test_changes_are_announced_by_pod(kind: str, tmp_path: Path) -> None:
    async with open_bench(kind, tmp_path) as bench:
        sandbox = await bench.sandbox("u9")
        container = await bench.run(sandbox, "true")
        with trio.fail_after(20):
            async for uid in bench.runtime.events:
                assert uid == "u9"
                status = await bench.runtime.container_status(container)
                if status.state is ContainerState.EXITED:
                    break
        assert (status.exit_code, status.reason) == (0, "Completed")


@pytest.mark.parametrize("kind", KINDS)
async def test_stop_kills_who_does_not_listen(kind: str, tmp_path: Path) -> None:
    async with open_bench(kind, tmp_path) as bench:
        sandbox = await bench.sandbox()
        deaf = await bench.run(
            sandbox, "sh", "-c", "trap '' TERM; echo on; while :; do sleep 1; done"
        )
        if kind != "fake":
            while "on" not in (bench.log() if (bench.root / "logs/c.log").exists() else ""):
                await trio.sleep(0.01)
        await bench.runtime.stop_container(deaf, 0.2)
        status = await bench.runtime.container_status(deaf)
        assert (status.state, status.exit_code) == (ContainerState.EXITED, 137)
        await bench.runtime.stop_container(deaf, 5)  # a second call neither fails nor waits


@pytest.mark.parametrize("kind", KINDS)
async def test_stopping_a_sandbox_ends_all_in_it(kind: str, tmp_path: Path) -> None:
    async with open_bench(kind, tmp_path) as bench:
        sandbox = await bench.sandbox()
        for name in ("a", "b"):
            await bench.run(sandbox, "sleep", "1000", name=name)
        await bench.runtime.stop_pod_sandbox(sandbox.id, bench.network)
        await bench.runtime.stop_pod_sandbox(sandbox.id, bench.network)
        states = {c.state for c in await bench.runtime.list_containers("u1")}
        assert states == {ContainerState.EXITED}
        await bench.runtime.remove_pod_sandbox(sandbox.id)
        await bench.runtime.remove_pod_sandbox(sandbox.id)
        assert await bench.runtime.list_containers() == []
        again = await bench.sandbox("u2")
        assert again.ip == "127.244.7.2"


@pytest.mark.parametrize("kind", REAL)
async def test_a_sandbox_takes_nothing_of_its_successor_along(kind: str, tmp_path: Path) -> None:
    async with open_bench(kind, tmp_path) as bench:
        first = await bench.sandbox()
        await bench.ended(await bench.run(first, "true"))
        await bench.runtime.stop_pod_sandbox(first.id, bench.network)
        second = await bench.sandbox(attempt=1)
        running = await bench.run(second, "sleep", "100", attempt=1)
        await bench.runtime.remove_pod_sandbox(first.id)
        await trio.sleep(0.3)
        assert (await bench.runtime.container_status(running)).state is ContainerState.RUNNING
        assert [each.id for each in await bench.runtime.list_pod_sandbox("u1")] == [second.id]


@pytest.mark.parametrize("kind", KINDS)
async def test_what_cannot_start_is_an_exited_container(kind: str, tmp_path: Path) -> None:
    async with open_bench(kind, tmp_path) as bench:
        sandbox = await bench.sandbox()
        container = await bench.create(sandbox, "nosuchprogram")
        with pytest.raises(StartFailure, match=r"executable file .*not found"):
            await bench.runtime.start_container(container)
        status = await bench.runtime.container_status(container)
        assert (status.exit_code, status.reason) == (128, "StartError")
        assert "executable file" in status.message


@pytest.mark.parametrize("kind", KINDS)
async def test_unknown_things(kind: str, tmp_path: Path) -> None:
    async with open_bench(kind, tmp_path) as bench:
        runtime = bench.runtime
        with pytest.raises(ContainerNotFound):
            await runtime.container_status("nothing")
        with pytest.raises(RuntimeFailure):
            await runtime.exec_sync("nothing", ("true",))
        for call in (runtime.remove_container("x"), runtime.stop_container("x", 1)):
            await call
        await runtime.stop_pod_sandbox("x", bench.network)
        await runtime.remove_pod_sandbox("x")
        with pytest.raises(ContainerNotFound):
            await runtime.create_container("x", ContainerConfig("c", "busybox"))


@pytest.mark.parametrize("kind", REAL)
async def test_images_that_are_not_here(kind: str, tmp_path: Path) -> None:
    async with open_bench(kind, tmp_path) as bench:
        sandbox = await bench.sandbox()
        assert await bench.runtime.image_status("nginx") is None
        with pytest.raises(RuntimeFailure, match="k8slite image load"):
            await bench.runtime.pull_image("localhost:1/nginx")
        with pytest.raises(ImageMissing):
            await bench.create(sandbox, "true", image="nginx")
        found = await bench.runtime.image_status("busybox")
        assert found is not None
        assert found.names == ("docker.io/library/busybox:latest",)


@pytest.mark.parametrize("kind", REAL)
async def test_logs_environment_and_exec(kind: str, tmp_path: Path) -> None:
    async with open_bench(kind, tmp_path) as bench:
        sandbox = await bench.sandbox()
        script = "echo $A $HOSTNAME; echo oops >&2; printf half; exec sleep 1000"
        container = await bench.run(sandbox, "sh", "-c", script, env=(("A", "b"),))
        result = await bench.runtime.exec_sync(
            container, ("sh", "-c", "echo $A; echo e >&2; exit 4")
        )
        assert (result.exit_code, result.stdout, result.stderr) == (4, b"b\n", b"e\n")
        with pytest.raises(RuntimeFailure):
            await bench.runtime.exec_sync(container, ("nosuchprogram",))
        await bench.runtime.stop_container(container, 0)
        lines = (tmp_path / "logs/c.log").read_text().splitlines()
        found = sorted(line.split(" ", 1)[1] for line in lines)
        assert found == ["stderr F oops", "stdout F b p-host", "stdout P half"]


@pytest.mark.parametrize("kind", REAL)
async def test_a_cancelled_exec_leaves_nothing(kind: str, tmp_path: Path) -> None:
    async with open_bench(kind, tmp_path) as bench:
        sandbox = await bench.sandbox()
        container = await bench.run(sandbox, "sleep", "1000")
        async with trio.open_nursery() as nursery:
            nursery.start_soon(bench.runtime.exec_sync, container, ("sleep", "98765"))
            await until(lambda: _commands("98765"))
            # containerd may keep a command that is cancelled before its start has been confirmed.
            await bench.runtime.exec_sync(container, ("true",))
            nursery.cancel_scope.cancel()
        await _gone("98765")


def _commands(word: str) -> list[str]:
    found = []
    for path in Path("/proc").iterdir():
        if path.name.isdigit():
            with contextlib.suppress(OSError):
                text = (path / "cmdline").read_bytes().split(b"\0")
                if word.encode() in text:
                    found.append(path.name)
    return found


async def _gone(word: str) -> None:
    """Wait until a killed process has disappeared; it is not a child of this one."""
    with trio.fail_after(20):
        while _commands(word):
            await trio.sleep(0.01)


def _parent(pid: int) -> int:
    return int(Path(f"/proc/{pid}/stat").read_bytes().rpartition(b")")[2].split()[1])


@pytest.mark.parametrize("kind", REAL)
async def test_containers_outlive_the_runtime_and_are_adopted(kind: str, tmp_path: Path) -> None:
    async with open_bench(kind, tmp_path) as bench:
        sandbox = await bench.sandbox()
        stays = await bench.run(sandbox, "sleep", "1000", name="stays")
        ends = await bench.run(sandbox, "sh", "-c", "sleep 0.2; exit 7", name="ends")
        before = await bench.runtime.container_status(stays)
        async with bench.reopen() as second:
            assert (await second.list_pod_sandbox())[0] == sandbox
            adopted = await second.container_status(stays)
            assert adopted == before
            other = attrs.evolve(bench, runtime=second)
            assert (await other.ended(ends)).exit_code == 7
            assert (await second.exec_sync(stays, ("true",))).exit_code == 0
            await second.stop_container(stays, 0)
            assert (await second.container_status(stays)).exit_code == 137


@pytest.mark.parametrize("kind", REAL)
async def test_a_shim_that_was_killed_takes_its_container_along(kind: str, tmp_path: Path) -> None:
    import signal

    async with open_bench(kind, tmp_path) as bench:
        sandbox = await bench.sandbox()
        container = await bench.run(sandbox, "sh", "-c", "sleep 43210 & wait")
        while not (sleepers := _commands("43210")):
            await trio.sleep(0.01)
        os.kill(_parent(_parent(int(sleepers[0]))), signal.SIGKILL)
        status = await bench.ended(container)
        reason = "Error" if kind == "cri" else "Unknown"
        assert (status.exit_code, status.reason) == (255, reason)
        await bench.runtime.stop_pod_sandbox(sandbox.id, bench.network)
        await _gone("43210")


@pytest.mark.parametrize("kind", REAL)
async def test_cleanup_ends_everything_after_a_crash(kind: str, tmp_path: Path) -> None:
    """Containers outlive the runtime's process. No other one adopts them here."""
    reopen = opener(kind, tmp_path)
    try:
        async with reopen() as runtime:
            bench = Bench(runtime, LoopbackNetwork("127.244.7.0/24"), tmp_path, reopen)
            await bench.run(await bench.sandbox(), "sh", "-c", "sleep 54321 & wait")
        assert leftovers(tmp_path) != []
    finally:
        await trio.to_thread.run_sync(cleanup, tmp_path)
    assert leftovers(tmp_path) == []
    await _gone("54321")
    await trio.to_thread.run_sync(cleanup, tmp_path)  # a second call is no error


@pytest.mark.parametrize("kind", REAL[:2])
async def test_impossible_probes_fail(kind: str, tmp_path: Path) -> None:
    """The API server accepts them, and Python raises ValueError for them."""
    async with open_bench(kind, tmp_path) as bench:
        container = await bench.run(await bench.sandbox(), "sleep", "1000")
        for handler in (
            {"exec": {"command": ["echo", "\0"]}},
            {"tcpSocket": {"host": "a..b", "port": 80}},
            {"httpGet": {"host": "[", "port": 80}},
        ):
            good, *_ = await probe(
                OsHost(), bench.runtime, {}, container, handler, pod_ip="", timeout=9
            )
            assert not good
        spec, echo = {"env": [{"name": "A", "value": "1"}]}, {"exec": {"command": ["echo", "$(A)"]}}
        outcome = await probe(OsHost(), bench.runtime, spec, container, echo, pod_ip="", timeout=9)
        assert outcome.text == "1\n"


@pytest.mark.parametrize("kind", OCI)
async def test_a_container_is_alone(kind: str, tmp_path: Path) -> None:
    from k8slite.kubelet.runtime.interface import Mount, Resources, Security

    shared = tmp_path / "shared"
    shared.mkdir()
    (shared / "in").write_text("from outside")
    async with open_bench(kind, tmp_path) as bench:
        sandbox = await bench.sandbox()
        script = (
            "ls /proc | grep -c '^[0-9]'; hostname; id -u; cat /data/in; ip addr | grep -c ' lo'"
        )
        container = await bench.run(
            sandbox,
            "sh",
            "-c",
            f"exec 2>&1; {script}; touch /data/x; echo w > /tmp/file; exec sleep 1000",
            mounts=(Mount(str(shared), "/data", read_only=True),),
            resources=Resources(cpu_shares=102, memory_bytes=64 << 20, pids_max=50),
            security=Security(user=1000, no_new_privileges=True),
        )
        while "Read-only" not in (bench.log()):
            await trio.sleep(0.01)
        lines = bench.log().splitlines()
        assert lines[1:3] == ["p-host", "1000"]
        assert "from outside" in lines[3]
        assert int(lines[0]) < 5
        second = await bench.create(sandbox, "sh", "-c", "cat /tmp/file", name="d")
        await bench.runtime.start_container(second)
        assert (await bench.ended(second)).exit_code == 1  # another root file system
        if kind != "cri":  # containerd's ones belong to the machine
            assert mounts_below(tmp_path) == []
        await bench.runtime.remove_container(container)


@pytest.mark.mostly_long(2)
@pytest.mark.parametrize("kind", KINDS)
async def test_many_pods_at_once(kind: str, tmp_path: Path) -> None:
    async with open_bench(kind, tmp_path) as bench:

        async def one(number: int) -> None:
            sandbox = await bench.sandbox(f"u{number}")
            log_path = str(tmp_path / f"logs/{number}.log")
            container = await bench.run(sandbox, "true", log_path=log_path)
            assert (await bench.ended(container)).exit_code == 0

        async with trio.open_nursery() as nursery:
            for number in range(12):
                nursery.start_soon(one, number)
        addresses = {s.ip for s in await bench.runtime.list_pod_sandbox()}
        assert len(addresses) == 12


@pytest.mark.parametrize("kind", REAL)
async def test_a_start_whose_kubelet_dies_goes_on(kind: str, tmp_path: Path) -> None:
    reopen = opener(kind, tmp_path)
    try:
        async with reopen() as runtime:
            bench = Bench(runtime, LoopbackNetwork("127.244.7.0/24"), tmp_path, reopen)
            sandbox = await bench.sandbox()
            await bench.run(sandbox, "true", name="warm")  # starts the launcher
            container = await bench.create(sandbox, "sleep", "1000")
            async with trio.open_nursery() as nursery:
                nursery.start_soon(runtime.start_container, container)
                await wait_all_tasks_blocked()  # the request has been sent
                nursery.cancel_scope.cancel()
        async with reopen() as second:
            with trio.fail_after(10):
                while True:
                    status = await second.container_status(container)
                    if status.state is ContainerState.RUNNING:
                        break
                    assert status.state is ContainerState.CREATED
                    await trio.sleep(0.02)
            assert (await second.exec_sync(container, ("true",))).exit_code == 0
    finally:
        await trio.to_thread.run_sync(cleanup, tmp_path)
        assert leftovers(tmp_path) == []


async def test_a_container_whose_start_was_cancelled_is_still_stopped(tmp_path: Path) -> None:
    async with open_bench("process", tmp_path) as bench:
        sandbox = await bench.sandbox()
        await bench.run(sandbox, "true", name="first")
        container = await bench.create(sandbox, "sleep", "1000")
        launcher = bench.runtime._launcher._process
        launcher.send_signal(signal.SIGSTOP)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(bench.runtime.start_container, container)
            await wait_all_tasks_blocked()
            nursery.cancel_scope.cancel()
        async with trio.open_nursery() as nursery:
            nursery.start_soon(bench.runtime.stop_container, container, 0)
            await wait_all_tasks_blocked()
            launcher.send_signal(signal.SIGCONT)
        assert (await bench.runtime.container_status(container)).state is ContainerState.EXITED


async def test_a_shim_without_its_directory_ends_without_a_traceback(tmp_path: Path, capfd) -> None:
    async with open_launcher(tmp_path) as launcher:
        with trio.fail_after(20), pytest.raises(RuntimeFailure, match="was removed"):
            await launcher.launch("container", tmp_path / "gone")
    assert "Traceback" not in capfd.readouterr().err
