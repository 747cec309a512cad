"""No error in the set-up of a pod is silent: errors of many types are injected at every step."""

from __future__ import annotations

import inspect
import subprocess
import tarfile
from pathlib import Path

import pytest
import trio

from k8slite.api.kinds import PODS
from k8slite.client.errors import Unreachable
from k8slite.kubelet import kubelet
from k8slite.kubelet.containers import pod_volumes, sandbox, starter
from k8slite.kubelet.context import NoClaims, NoDevices
from k8slite.kubelet.network import LoopbackNetwork
from k8slite.kubelet.runtime.fake import FakeRuntime
from k8slite.kubelet.runtime.interface import Features, RuntimeFailure
from tests.k8slite.kubelet.test_server import open_logging_node
from tests.k8slite.kubelet.world import container, open_fake_node, pod

SANDBOX = "FailedCreatePodSandBox", "CreatePodSandboxError"
CONFIG = "Failed", "CreateContainerConfigError"
STEPS = {
    # Where the error is raised; the reason of the event, and the reason for waiting.
    "listing": (FakeRuntime, "list_containers", "FailedSync", "SyncError"),
    "volume contents": (pod_volumes, "content_of", "FailedMount", "ContainerCreating"),
    "volume files": (pod_volumes, "set_up_volume", "FailedMount", "ContainerCreating"),
    "claims": (NoClaims, "prepare", "FailedPrepareDynamicResources", "ContainerCreating"),
    "hostname": (sandbox, "kernel_hostname", *SANDBOX),
    "sandbox": (FakeRuntime, "run_pod_sandbox", *SANDBOX),
    "network": (LoopbackNetwork, "attach", *SANDBOX),
    "image status": (FakeRuntime, "image_status", "Failed", "ErrImagePull"),
    "image pull": (FakeRuntime, "pull_image", "Failed", "ErrImagePull"),
    "image volume": (FakeRuntime, "unpack_image", "Failed", "CreateContainerError"),
    "restart count": (starter, "_count_runs", *CONFIG),
    "environment": (starter, "make_environment", *CONFIG),
    "devices": (NoDevices, "allocate", *CONFIG),
    "hosts": (pod_volumes, "hosts_file", *CONFIG),
    "dns": (pod_volumes, "resolv_conf_of", *CONFIG),
    "security": (starter, "security_of", *CONFIG),
    "create": (FakeRuntime, "create_container", "Failed", "CreateContainerError"),
    "start": (FakeRuntime, "start_container", "Failed", "RunContainerError"),
}
EXPECTED = [
    RuntimeFailure("injected"),
    OSError(28, "injected", "name-\udcff"),
    UnicodeDecodeError("utf-8", b"\xff", 0, 1, "injected"),
    Unreachable("injected \udcff"),
]
UNEXPECTED = [
    KeyError("injected"),
    AssertionError("injected"),
    tarfile.ReadError("injected"),
    ExceptionGroup("tasks", [OSError("another"), subprocess.SubprocessError("injected")]),
]


def inject(patch: pytest.MonkeyPatch, owner: object, name: str, error: Exception) -> None:
    def fail(*_, **__):
        raise error

    async def fail_later(*_, **__):
        raise error

    is_async = inspect.iscoroutinefunction(getattr(owner, name))
    patch.setattr(owner, name, fail_later if is_async else fail)


@pytest.fixture
def open_node_on_disk(monkeypatch: pytest.MonkeyPatch, tmp_path: Path):
    """A fake node that has files and runs no threads, so that time can be virtual."""

    async def in_this_thread(function, *arguments, **_):
        await trio.lowlevel.checkpoint()
        return function(*arguments)

    monkeypatch.setattr(trio.to_thread, "run_sync", in_this_thread)
    features = Features(mounts=False, real_processes=True, limits=True)
    monkeypatch.setattr(FakeRuntime, "features", features)
    return lambda: open_fake_node(root_dir=str(tmp_path))


def pod_with_everything():
    volumes = [{"name": "v", "emptyDir": {}}, {"name": "i", "image": {"reference": "busybox"}}]
    mounts = [{"name": each["name"], "mountPath": f"/{each['name']}"} for each in volumes]
    one = container(imagePullPolicy="Always", volumeMounts=mounts)
    return pod(containers=[one], volumes=volumes)


def warnings(node, reason: str) -> str:
    return "\n".join(message for found, message in node.api.events() if found == reason)


@pytest.mark.mostly_long(2)
@pytest.mark.sampled(6)
@pytest.mark.parametrize("step", STEPS)
async def test_an_error_is_shown_and_the_pod_recovers(
    step, open_node_on_disk, autojump_clock, unforeseen
):
    owner, name, event, reason = STEPS[step]
    for error in (*EXPECTED, *UNEXPECTED):
        async with open_node_on_disk() as (node, _):
            await trio.sleep(0.1)
            with pytest.MonkeyPatch.context() as patch:
                inject(patch, owner, name, error)
                node.api.add(PODS, pod_with_everything())
                await trio.sleep(0.5)
                waiting = node.state()["waiting"]
                assert waiting["reason"] == reason, error
                assert "injected" in waiting["message"], error
                assert "injected" in warnings(node, event), error
            assert bool(unforeseen) == (error in UNEXPECTED), "only bugs are logged as such"
            unforeseen.clear()
            await node.until(lambda: node.condition("Ready") == "True")
            assert node.status()["containerStatuses"][0]["restartCount"] == 0


@pytest.mark.parametrize("step", ["sandbox", "environment", "start"])
async def test_a_lasting_error_stays_visible_without_a_busy_loop(
    step, open_node_on_disk, autojump_clock, monkeypatch
):
    owner, name, event, reason = STEPS[step]
    inject(monkeypatch, owner, name, OSError("first"))
    async with open_node_on_disk() as (node, _):
        node.api.add(PODS, pod_with_everything())
        await trio.sleep(800)
        assert node.state()["waiting"] == {"reason": reason, "message": "first"}
        assert node.kubelet.statistics()["patches"] < 200
        inject(monkeypatch, owner, name, OSError("second"))
        await node.until(lambda: "second" in warnings(node, event), 31)


async def test_a_failed_sandbox_is_shown_for_init_containers_too(autojump_clock, monkeypatch):
    inject(monkeypatch, LoopbackNetwork, "attach", OSError("no addresses"))
    async with open_fake_node() as (node, _):
        node.api.add(PODS, pod(initContainers=[container("i")]))
        await trio.sleep(1)
        waiting = node.status()["initContainerStatuses"][0]["state"]["waiting"]
        assert waiting == {"reason": "CreatePodSandboxError", "message": "no addresses"}


async def test_a_container_does_not_run_on_if_its_hook_crashes(autojump_clock, monkeypatch):
    inject(monkeypatch, FakeRuntime, "exec_sync", OSError("injected"))
    hooked = container(lifecycle={"postStart": {"exec": {"command": ["true"]}}})
    async with open_fake_node() as (node, _):
        node.api.add(PODS, pod(containers=[hooked], restartPolicy="Never"))
        await node.until(lambda: "terminated" in node.state())
        assert warnings(node, "FailedPostStartHook")


async def test_errors_of_admission_probes_and_termination(autojump_clock, unforeseen):
    async with open_fake_node() as (node, _):
        with pytest.MonkeyPatch.context() as patch:
            inject(patch, kubelet, "admit", KeyError("injected"))
            node.api.add(PODS, pod("q"))
            await node.until(lambda: node.status("default/q")["phase"] == "Failed")
        assert node.status("default/q")["reason"] == "UnexpectedAdmissionError"
        with pytest.MonkeyPatch.context() as patch:
            inject(patch, FakeRuntime, "probe", KeyError("injected"))
            inject(patch, LoopbackNetwork, "detach", KeyError("injected"))
            probed = container(readinessProbe={"exec": {"command": ["true"]}})
            node.api.add(PODS, pod(containers=[probed]))
            await node.until(lambda: "unexpected KeyError" in warnings(node, "Unhealthy"))
            node.api.end("default/p")
            await node.until(lambda: "unexpected KeyError" in warnings(node, "FailedKillPod"))
        await node.until(lambda: len(node.api.all(PODS)) == 1)
    unforeseen.clear()


async def test_a_pod_with_the_longest_name_runs(tmp_path: Path):
    name = "n" * 253
    async with open_logging_node(tmp_path) as node:
        node.api.add(PODS, pod(name, containers=[container("c", "sleep", "99")]))
        await node.until(lambda: node.condition("Ready", f"default/{name}") == "True")
