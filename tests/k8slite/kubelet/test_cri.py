"""Pods run through CRI: requests, images, and behaviour when the runtime is down."""

from __future__ import annotations

import os
import signal
import stat
from pathlib import Path

import attrs
import pytest
import trio

from k8slite.kubelet.images.config import ImageConfig
from k8slite.kubelet.images.credentials import Credential
from k8slite.kubelet.images.export import write_archive
from k8slite.kubelet.images.store import ImageStore, StoredImage
from k8slite.kubelet.runtime.cri.config import (
    container_message,
    container_status,
    sandbox_config,
    sandbox_message,
)
from k8slite.kubelet.runtime.cri.messages import MESSAGES
from k8slite.kubelet.runtime.cri.opening import open_cri_runtime
from k8slite.kubelet.runtime.interface import (
    ConfigFailure,
    ContainerConfig,
    ContainerState,
    Device,
    Mount,
    Resources,
    RuntimeFailure,
    SandboxConfig,
    Security,
)
from raftkv.base.linux.host import OsHost
from tests.k8slite.kubelet.archives import directory, member, tar
from tests.k8slite.kubelet.registry import open_registry, refuse_logins
from tests.k8slite.kubelet.runtime_bench import open_bench

SANDBOX = SandboxConfig(
    "u1",
    "default",
    "p",
    attempt=2,
    hostname="p",
    share_process_namespace=True,
    annotations={"mine": "kept"},
    grace_seconds=7,
    sysctls=(("net.core.somaxconn", "99"),),
)
IMAGE = MESSAGES["Image"](id="sha256:1", username="nobody")


def test_a_sandbox_comes_back_from_what_the_runtime_keeps() -> None:
    told = sandbox_message(SANDBOX, node="n", log_directory="/logs", cgroup_parent="/g")
    assert told.linux.security_context.namespace_options.pid == 0  # the pod's
    assert told.linux.sysctls["net.core.somaxconn"] == "99"
    assert told.annotations["mine"] == "kept"
    kept = MESSAGES["PodSandbox"](labels=told.labels, annotations=told.annotations)
    assert sandbox_config(MESSAGES["PodSandbox"].FromString(kept.SerializeToString())) == SANDBOX


def test_a_container_in_the_words_of_cri() -> None:
    config = ContainerConfig(
        "c",
        "busybox",
        attempt=3,
        command=("sh",),
        env=(("A", "b"),),
        mounts=(Mount("/a", "/b", read_only=True, propagation="slave"),),
        devices=(Device("/dev/x", "/dev/y", "r"),),
        log_path="/logs/pod/c/3.log",
        resources=Resources(cpu_shares=102, cpu_quota_us=5000, memory_bytes=1 << 20),
        security=Security(group=5, add_capabilities=("cap_sys_time",), drop_capabilities=("ALL",)),
        spec_hash="h",
        init=True,
        termination_message_file="/t",
        target_id="other",
    )
    told = container_message(config, SANDBOX, IMAGE, node="n", log_directory="/logs")
    assert told.log_path == "pod/c/3.log"
    assert (told.mounts[0].readonly, told.mounts[0].propagation) == (True, 1)
    assert told.devices[0].host_path == "/dev/x"
    security = told.linux.security_context
    assert list(security.capabilities.add_capabilities) == ["SYS_TIME"]
    assert (security.namespace_options.pid, security.namespace_options.target_id) == (3, "other")
    assert (security.run_as_username, security.run_as_group.value) == ("nobody", 5)
    assert (told.linux.resources.cpu_period, told.linux.resources.cpu_quota) == (100_000, 5000)

    found = MESSAGES["ContainerStatus"](
        id="1",
        metadata=told.metadata,
        state=2,
        exit_code=3,
        finished_at=5 * 10**9,
        labels=told.labels,
        annotations=told.annotations,
    )
    status = container_status(found, "s")
    assert (status.pod_uid, status.name, status.attempt) == ("u1", "c", 3)
    assert (status.state, status.exit_code, status.reason) == (ContainerState.EXITED, 3, "Error")
    assert (status.finished_at, status.log_path, status.init) == (5.0, config.log_path, True)
    assert (status.spec_hash, status.termination_message_file) == ("h", "/t")
    found.state = 3  # CRI's "unknown"
    assert (container_status(found, "s").exit_code, container_status(found, "s").reason) == (
        255,
        "Unknown",
    )


@pytest.mark.parametrize(
    ("user", "image", "words"),
    [
        (None, {}, "image will run as root"),
        (None, {"username": "web"}, r"non-numeric user \(web\)"),
        (0, {"username": "web"}, "runAsUser breaks non-root policy"),
        (None, {"uid": MESSAGES["Int64Value"](value=7)}, None),
        (7, {}, None),
    ],
)
def test_who_must_not_be_root(
    user: int | None, image: dict[str, object], words: str | None
) -> None:
    config = ContainerConfig("c", "i", security=Security(user=user, run_as_non_root=True))
    message = MESSAGES["Image"](id="i", **image)
    if words is None:
        told = container_message(config, SANDBOX, message, node="n", log_directory="/")
        assert told.linux.security_context.run_as_user.value == 7
        return
    with pytest.raises(ConfigFailure, match=words):
        container_message(config, SANDBOX, message, node="n", log_directory="/")


@pytest.mark.root
def test_an_image_leaves_the_store_as_it_came(tmp_path: Path) -> None:
    """Whiteouts, links, owners and modes survive a round trip through `docker save`'s format."""
    lower, upper = tmp_path / "lower", tmp_path / "upper"
    (lower / "etc").mkdir(parents=True)
    (lower / "etc/a").write_text("a")
    os.link(lower / "etc/a", lower / "etc/b")
    (lower / "link").symlink_to("etc/a")
    os.chown(lower / "etc/a", 5, 6)
    (lower / "etc/a").chmod(0o4755)
    (upper / "etc").mkdir(parents=True)
    os.setxattr(upper / "etc", "trusted.overlay.opaque", b"y")
    os.mknod(upper / "gone", stat.S_IFCHR, os.makedev(0, 0))
    config = ImageConfig(entrypoint=("/x",), env=("A=b",), user="5", volumes=("/data",))
    image = StoredImage("sha256:0", "", (), 1, config, (lower, upper, lower))
    write_archive(image, ["docker.io/library/x:1"], tmp_path / "x.tar")
    (loaded,) = ImageStore(tmp_path / "store").load(tmp_path / "x.tar")
    assert (loaded.names, loaded.config) == (("docker.io/library/x:1",), config)
    first, second, third = loaded.layers
    assert (third / "etc/a").read_text() == "a"
    found = (first / "etc/b").stat()
    assert (found.st_uid, found.st_gid, found.st_mode & 0o7777, found.st_nlink) == (5, 6, 0o4755, 2)
    assert os.readlink(first / "link") == "etc/a"
    assert os.getxattr(second / "etc", "trusted.overlay.opaque") == b"y"
    assert stat.S_ISCHR((second / "gone").stat().st_mode)


def containerd_of(root: Path) -> int:
    """The process id; 0 if none is running."""
    config = str(root / "runtime/containerd/config.toml").encode()
    for path in Path("/proc").glob("[0-9]*/cmdline"):
        try:
            words = path.read_bytes().split(b"\0")
        except OSError:
            continue
        if config in words:
            return int(path.parent.name)
    return 0


@pytest.mark.root
@pytest.mark.tool("containerd")
async def test_a_containerd_that_dies_is_started_again(tmp_path: Path) -> None:
    """Containers keep running; requests wait meanwhile, and the node is reported as not ready."""
    async with open_bench("cri", tmp_path) as bench:
        sandbox = await bench.sandbox()
        container_id = await bench.run(sandbox, "sleep", "1000")
        before = await bench.runtime.container_status(container_id)
        first = containerd_of(tmp_path)
        os.kill(first, signal.SIGKILL)
        with trio.fail_after(30):
            assert await bench.runtime.list_containers() == [before]
        assert containerd_of(tmp_path) not in (0, first)
        assert bench.runtime.problem == ""
        assert (await bench.runtime.exec_sync(container_id, ("true",))).exit_code == 0


@pytest.mark.root
@pytest.mark.tool("containerd")
async def test_a_runtime_that_others_run(tmp_path: Path) -> None:
    """Only its socket is known. Pods of two nodes are distinguished, and images are imported."""
    images = ImageStore(tmp_path / "images")
    async with open_bench("cri", tmp_path / "theirs") as theirs:
        endpoint = f"unix://{theirs.runtime._client.socket}"  # type: ignore[attr-defined]
        async with open_cri_runtime(
            tmp_path / "ours", OsHost(), images, endpoint=endpoint
        ) as runtime:
            ours = attrs.evolve(theirs, runtime=runtime, root=tmp_path / "ours")
            await theirs.sandbox("a")
            sandbox = await ours.sandbox("b")
            container_id = await ours.run(sandbox, "echo", "hello")
            assert (await ours.ended(container_id)).exit_code == 0
            assert ours.log() == "hello"
            assert [s.pod_uid for s in await runtime.list_pod_sandbox()] == ["b"]
            assert [s.pod_uid for s in await theirs.runtime.list_pod_sandbox()] == ["a"]
            limited = ContainerConfig("c", "busybox", resources=Resources(pids_max=9))
            assert "processes" in runtime.unsupported(limited)[0]
            await runtime.stop_pod_sandbox(sandbox.id, ours.network)  # unknown to the other one
            await runtime.remove_pod_sandbox(sandbox.id)


@pytest.mark.root
@pytest.mark.tool("containerd")
async def test_containerd_pulls(tmp_path: Path) -> None:
    """It uses the pod's credentials, and a pulled image can be mounted as a volume."""
    with open_registry(auth="basic") as registry:
        registry.push("app", "1", [tar(directory("data"), member("data/x", b"hi"))])
        image = f"{registry.domain}/app:1"
        async with open_bench("cri", tmp_path) as bench:
            runtime = bench.runtime
            with pytest.raises(RuntimeFailure, match="k8slite image load"):
                await runtime.pull_image(image)
            wrong, right = Credential("ann", "wrong"), Credential("ann", "secret")
            pulled = await runtime.pull_image(image, (wrong, right))
            assert image in pulled.names
            assert await runtime.image_status(image) == pulled
            assert pulled in await runtime.list_images()
            await runtime.unpack_image(image, tmp_path / "root")
            assert (tmp_path / "root/data/x").read_text() == "hi"
            assert await runtime.image_status(image) == pulled  # still in the runtime's store


@pytest.mark.root
@pytest.mark.tool("containerd")
async def test_containerd_gives_no_password_to_a_mirror_and_ignores_a_stale_login(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("K8SLITE_REGISTRY_CONFIG", str(tmp_path / "certs.d"))
    with open_registry(auth="basic") as mirror, open_registry(auth="basic") as registry:
        seen = []
        mirror.script = lambda method, path, headers: seen.append(headers.get("Authorization"))
        (tmp_path / "certs.d/_default").mkdir(parents=True)
        text = f'server = "http://{registry.domain}"\n[host."http://{mirror.domain}"]'
        (tmp_path / "certs.d/_default/hosts.toml").write_text(text)
        for name in ("private", "public"):
            registry.push(name, "1", [tar(member(name, b"hi"))])
        async with open_bench("cri", tmp_path) as bench:
            pull = bench.runtime.pull_image
            await pull(f"{registry.domain}/private:1", [Credential("ann", "secret")])
            assert set(seen) == {None}
            refuse_logins(registry, 403)
            with pytest.raises(RuntimeFailure, match=r"401|403"):
                await pull(f"{registry.domain}/public:1", [Credential("ann", "old")])
            await pull(f"{registry.domain}/public:1", [Credential("ann", "old", saved_in="file")])


async def test_nobody_at_the_socket(tmp_path: Path, autojump_clock: object) -> None:
    images = ImageStore(tmp_path / "images")
    with pytest.raises(RuntimeFailure, match=r"no container runtime answers at /nowhere"):
        async with open_cri_runtime(tmp_path, OsHost(), images, endpoint="unix:///nowhere"):
            pass
