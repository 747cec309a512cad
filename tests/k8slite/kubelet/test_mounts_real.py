"""Volumes and shared namespaces as containers see them, with runtimes that support mounts."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest
import trio

from k8slite.api.kinds import CONFIG_MAPS, PODS, SECRETS
from raftkv.base.linux.mounts import mounts_below
from tests.k8slite.kubelet.runtimes import KINDS
from tests.k8slite.kubelet.test_kubelet_real import ROOT, config_map, log_of, open_real, root
from tests.k8slite.kubelet.world import KubeletApi, container, pod

pytestmark = pytest.mark.machine

__all__ = ["root"]  # the fixture

MOUNTING = pytest.mark.parametrize("kind", KINDS[1:])


@MOUNTING
async def test_mounts_inside_mounts_and_secrets_off_the_disk(kind: str, root: Path) -> None:
    api = KubeletApi()
    api.add(CONFIG_MAPS, config_map("cm", key="value"))
    secret = {"apiVersion": "v1", "kind": "Secret", "data": {"s": "aGlkZGVu"}}
    api.add(SECRETS, {**secret, "metadata": {"name": "sec", "namespace": "default"}})
    script = (
        "cat /etc/app/key; echo; echo kept > /etc/app/cache/f; cat /etc/app/cache/f;"
        " grep ' /sec ' /proc/mounts | cut -d ' ' -f 1; df -k /mem | tail -1; touch /dev/shm/f;"
        " grep -c ' /dev/shm ' /proc/mounts"
    )
    one = container(
        "c",
        "sh",
        "-c",
        script,
        resources={"limits": {"memory": "32Mi"}},
        volumeMounts=[  # the inner mount comes first, as users may write it
            {"name": "cache", "mountPath": "/etc/app/cache"},
            {"name": "cm", "mountPath": "/etc/app"},
            {"name": "sec", "mountPath": "/sec"},
            {"name": "mem", "mountPath": "/mem"},
            {"name": "shm", "mountPath": "/dev/shm/"},
        ],
    )
    volumes = [
        {"name": "cache", "emptyDir": {}},
        {"name": "cm", "configMap": {"name": "cm"}},
        {"name": "sec", "secret": {"secretName": "sec"}},
        {"name": "mem", "emptyDir": {"medium": "Memory"}},
        {"name": "shm", "emptyDir": {"medium": "Memory", "sizeLimit": "1Mi"}},
    ]
    async with open_real(kind, root, api) as node:
        api.add(PODS, pod(containers=[one], volumes=volumes, restartPolicy="Never"))
        await node.until(lambda: "terminated" in node.state())
        lines = log_of(root).splitlines()
        assert lines[:3] == ["value", "kept", "tmpfs"]
        assert lines[3].split()[:2] == ["tmpfs", str(32 << 10)]  # the pod's limit
        assert lines[4:] == ["1"]
        assert node.status()["phase"] == "Succeeded"


@pytest.mark.root
@pytest.mark.tool("runc")
async def test_the_first_of_shared_processes_gives_nothing_away(root: Path) -> None:
    """A container that may trace other processes cannot reach the machine's files through them."""
    script = "tr '\\0' ' ' < /proc/1/cmdline; echo; ls /proc/1/root/ | wc -l; ls /proc/1/fd | wc -l"
    one = container(
        "c", "sh", "-c", script, securityContext={"capabilities": {"add": ["SYS_PTRACE"]}}
    )
    async with open_real("oci", root) as node:
        spec = {"shareProcessNamespace": True, "restartPolicy": "Never"}
        node.api.add(PODS, pod(containers=[one], **spec))
        await node.until(lambda: node.status()["phase"] == "Succeeded")
        command, files, opened = log_of(root).splitlines()
        assert command.strip() == "/pause"
        assert int(files) == 0
        assert int(opened) <= 4


@MOUNTING
async def test_a_child_beyond_the_memory_is_told_too(kind: str, root: Path) -> None:
    script = "sh -c 'x=abcdefgh; while :; do x=$x$x; done'; exit 3"
    one = container("c", "sh", "-c", script, resources={"limits": {"memory": "16Mi"}})
    async with open_real(kind, root) as node:
        node.api.add(PODS, pod(containers=[one], restartPolicy="Never"))
        # A busy containerd may report the exit before its reason.
        await node.until(lambda: node.state()["terminated"]["reason"] == "OOMKilled")
        assert node.status()["phase"] == "Failed"


@MOUNTING
async def test_what_one_container_mounts_another_sees(kind: str, root: Path) -> None:
    """File system drivers rely on it when they run in a sidecar."""
    mounting = (
        "mount -t tmpfs none /v/fs && echo there > /v/fs/f;"
        " until [ -f /v/seen ]; do sleep 0.1; done; umount /v/fs"
    )
    seeing = (
        "until cat /v/fs/f; do sleep 0.1; done 2>/dev/null; touch /v/seen;"
        " while [ -f /v/fs/f ]; do sleep 0.1; done; echo gone"
    )

    def at(propagation: str) -> Any:
        return [{"name": "v", "mountPath": "/v", "mountPropagation": propagation}]

    one = container(
        "one",
        "sh",
        "-c",
        f"mkdir -p /v/fs; {mounting}",
        securityContext={"privileged": True},
        volumeMounts=at("Bidirectional"),
    )
    other = container("c", "sh", "-c", seeing, volumeMounts=at("HostToContainer"))
    async with open_real(kind, root) as node:
        spec = {"volumes": [{"name": "v", "emptyDir": {}}], "restartPolicy": "Never"}
        node.api.add(PODS, pod(containers=[one, other], **spec))
        await node.until(lambda: node.status()["phase"] == "Succeeded")
        assert log_of(root) == "there\ngone"
        node.api.end("default/p")
        await node.until(lambda: not node.api.all(PODS))
        with trio.fail_after(10):
            while mounts_below(root) != [root / "pods", root / "plugins"]:  # the kubelet's own
                await trio.sleep(0.1)


@pytest.mark.root
@pytest.mark.tool("runc")
async def test_who_gathers_logs_finds_those_of_its_node(root: Path) -> None:
    """Log collectors like fluentd use the links in /var/log/containers."""
    volume = {"name": "log", "hostPath": {"path": "/var/log", "type": ""}}
    mounts = [{"name": "log", "mountPath": "/var/log"}]
    find = "until grep hello /var/log/containers/p_default_c-*.log; do sleep 0.1; done; sleep 1000"
    agent = container("agent", "sh", "-c", find, volumeMounts=mounts)
    async with open_real("oci", root) as node:
        node.api.add(PODS, pod(containers=[container("c", "sh", "-c", "echo hello; sleep 1000")]))
        node.api.add(PODS, pod("a", containers=[agent], volumes=[volume]))
        await node.until(lambda: node.status("default/a").get("phase") == "Running")
        await node.until(lambda: "stdout F hello" in log_of(root, "agent", pod_name="a"))
        assert len([*(root / "var-log/containers").iterdir()]) == 2
        node.api.end("default/p", 0)
        node.api.end("default/a", 0)
        await node.until(lambda: not node.api.all(PODS) and not node.kubelet.pods())
        assert [*(root / "var-log/containers").iterdir()] == []


@pytest.mark.root
@pytest.mark.tool("runc")
async def test_a_pod_with_users_of_its_own(root: Path) -> None:
    """Its root is an unprivileged user on the machine, but its files look as in other pods."""
    api = KubeletApi()
    api.add(CONFIG_MAPS, config_map("cm", key="value"))
    script = (
        "read a b c < /proc/self/uid_map; echo $a $((b > 65535)) $c; id -u; touch /data/f /new;"
        " stat -c %u:%g /data/f /cm/key /new /bin/busybox /etc/hosts; cat /cm/key; echo;"
        " chown 1000:1000 /data/f && sysctl -n net.ipv4.ip_unprivileged_port_start;"
        " mount -t tmpfs none /proc 2>/dev/null || echo refused; touch /data/ready; sleep 100"
    )
    mounts = [{"name": "data", "mountPath": "/data"}, {"name": "cm", "mountPath": "/cm"}]
    volumes = [{"name": "data", "emptyDir": {}}, {"name": "cm", "configMap": {"name": "cm"}}]
    one = container("c", "sh", "-c", script, volumeMounts=mounts)
    async with open_real("oci", root, api) as node:
        api.add(PODS, pod(uid="u1", containers=[one], volumes=volumes, hostUsers=False))
        data = root / "pods/u1/volumes/kubernetes.io~empty-dir/data"
        await node.until((data / "ready").exists)
        lines = log_of(root).splitlines()
        assert lines == ["0 1 65536", "0", *["0:0"] * 5, "value", "0", "refused"]
        [status] = await node.runtime.list_containers()
        done = await node.runtime.exec_sync(status.id, ("cat", "/cm/key"))
        assert (done.exit_code, done.stdout) == (0, b"value")
        assert (data / "f").stat().st_uid == 1000
        (written,) = root.glob("runtime/containers/*/upper/new")  # noqa: ASYNC240
        assert written.stat().st_uid >= 8 * 65536


async def test_a_restarted_container_sees_the_latest_config_map(root: Path) -> None:
    """It does not wait for the next periodic update."""
    api = KubeletApi()
    api.add(CONFIG_MAPS, config_map("cm", key="old"))
    script = f"cat {ROOT}/cm/key; while ! [ -e {root}/go ]; do sleep 0.05; done"
    one = container("c", "sh", "-c", script, volumeMounts=[{"name": "cm", "mountPath": "/cm"}])
    async with open_real("process", root, api) as node:
        api.add(PODS, pod(containers=[one], volumes=[{"name": "cm", "configMap": {"name": "cm"}}]))
        await node.until(lambda: node.status()["phase"] == "Running")
        api.change(CONFIG_MAPS, "default/cm", lambda cm: cm["data"].update(key="new"))
        (root / "go").touch()
        await node.until(lambda: node.status()["containerStatuses"][0]["restartCount"] >= 1)
        await node.until(lambda: log_of(root, attempt=1) != "")
        assert (log_of(root), log_of(root, attempt=1)) == ("old", "new")
