"""CSI volumes: requests to drivers, and a real driver with real containers."""

from __future__ import annotations

import os
import shutil
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest
import trio

from k8slite.api.kinds import KIND, PERSISTENT_VOLUME_CLAIMS, PERSISTENT_VOLUMES, PODS
from k8slite.api.meta import Obj
from k8slite.kubelet.cleanup import cleanup, leftovers
from k8slite.kubelet.paths import Paths
from k8slite.kubelet.volumes.csi.node import with_driver
from k8slite.kubelet.volumes.csi.volumes import CsiVolumes, mounted_claims
from k8slite.kubelet.volumes.csi_source import (
    STAND_IN,
    Source,
    attachment_name,
    inline_source,
    source_of,
)
from tests.k8slite.kubelet.drivers import Start, starting
from tests.k8slite.kubelet.test_kubelet_real import log_of, open_real
from tests.k8slite.kubelet.world import NODE, KubeletApi, container, pod

PROGRAM = Path(__file__).parents[3] / "examples/csi-driver/driver.py"
DRIVER = "directories.example.com"


CLAIM = {
    "metadata": {"name": "c", "namespace": "default"},
    "spec": {"volumeName": "pv"},
    "status": {"capacity": {"storage": "1Gi"}},
}


def persistent(**spec: object) -> Obj:
    csi = {"driver": DRIVER, "volumeHandle": "mine", "volumeAttributes": {"a": "b"}}
    return {
        "apiVersion": "v1",
        "kind": "PersistentVolume",
        "metadata": {"name": "pv"},
        "spec": {
            "csi": csi,
            "accessModes": ["ReadWriteMany"],
            "capacity": {"storage": "1Gi"},
            **spec,
        },
    }


def test_what_a_driver_is_asked_for() -> None:
    assert source_of(persistent(mountOptions=["noatime"]), CLAIM) == Source(
        DRIVER,
        "mine",
        "pv",
        True,
        options=("noatime",),
        access_mode=5,
        context={"a": "b"},
        claim="c",
    )
    assert source_of(persistent(volumeMode="Block"), CLAIM).block
    assert source_of(persistent(capacity={"storage": "2Gi"}), CLAIM).grows_to == "2Gi"
    made = pod(uid="u")
    own = inline_source(made, {"name": "v", "csi": {"driver": DRIVER, "readOnly": True}})
    assert (own.persistent, own.read_only, own.name) == (False, True, "v")
    assert own.handle != inline_source(made, {"name": "w", "csi": {"driver": DRIVER}}).handle


def test_names_are_those_of_the_attach_controller() -> None:
    from k8slite.controllers.storage.volume_attachments import attachment_name as theirs

    assert attachment_name(source_of(persistent(), CLAIM), "n") == theirs(persistent(), "n")


def test_a_driver_in_a_pod_sees_the_usual_directory() -> None:
    paths = Paths(Path("/node"))
    assert paths.told("/node/pods/u") == "/var/lib/kubelet/pods/u"
    assert paths.told("") == "", "no place to stage is none for it too"


@pytest.mark.parametrize(
    ("path", "where"),
    [
        ("/var/lib/kubelet", "/node"),
        ("/var/lib/kubelet/", "/node"),
        ("/var/lib/kubelet/plugins/a.example.com", "/node/plugins/a.example.com"),
        ("/var/lib/kubelet/plugins_registry", "/node/plugins_registry"),
        ("/var/lib/kubelet/mine", "/var/lib/kubelet/mine"),
        ("/var/log/pods/x", "/node/logs/x"),
        ("/var/log/containers", "/node/var-log/containers"),
        ("/var/logs", "/var/logs"),
    ],
)
def test_agents_see_the_directories_of_their_own_node(path: str, where: str) -> None:
    """A directory created next to the kubelet's belongs to the machine."""
    assert Paths(Path("/node")).own(path) == where


def test_the_drivers_of_a_node() -> None:
    one, other = {"name": "a", "nodeID": "1"}, {"name": "b", "nodeID": "2"}
    assert with_driver([one, other], "a", None) == [other]
    assert with_driver([one], "b", other) == [one, other]
    assert with_driver([one], "a", {"name": "a", "nodeID": "3"}) == [{"name": "a", "nodeID": "3"}]


@pytest.fixture
def directory() -> Iterator[Path]:
    """A short path, as the length of socket paths is limited."""
    path = Path(tempfile.mkdtemp(prefix="csi-"))
    yield path
    cleanup(path)
    assert leftovers(path) == []
    shutil.rmtree(path)


@pytest.fixture
def start(directory: Path) -> Iterator[Start]:
    own = ("--directory", directory, "--data", directory / "data")
    with starting(PROGRAM, *own) as begin:
        yield begin


@pytest.mark.long
@pytest.mark.root
@pytest.mark.tool("runc")
@pytest.mark.tool("losetup")
async def test_a_volume_that_is_a_device(directory: Path, start: Start) -> None:
    pytest.importorskip("grpc")
    api = KubeletApi()
    api.add(PERSISTENT_VOLUMES, persistent(volumeMode="Block"))
    api.add(PERSISTENT_VOLUME_CLAIMS, CLAIM)
    spec = {"attachRequired": False}
    api.add(KIND["csidrivers.storage.k8s.io"], {"metadata": {"name": DRIVER}, "spec": spec})
    disk = {"name": "disk", "persistentVolumeClaim": {"claimName": "c"}}
    script = "test -b /dev/xvda && echo hello > /dev/xvda && head -c 5 /dev/xvda"
    user = container(
        "c", "sh", "-c", script, volumeDevices=[{"name": "disk", "devicePath": "/dev/xvda"}]
    )
    wrong = container("c", "true", volumeMounts=[{"name": "disk", "mountPath": "/disk"}])
    process = start()
    async with open_real("oci", directory, api, device_plugins=True) as node:
        api.add(PODS, pod("p", containers=[user], volumes=[disk], restartPolicy="Never"))
        api.add(PODS, pod("wrong", containers=[wrong], volumes=[disk]))
        await node.until(lambda: node.status("default/p").get("phase") == "Succeeded")
        assert log_of(directory) == "hello"
        refusal = "volume disk has volumeMode Block, but is specified in volumeMounts"
        await node.until(lambda: any(refusal in text for _, text in api.events("wrong")))
        for name in ("p", "wrong"):
            api.end(f"default/{name}", 0)
        await node.until(lambda: not api.all(PODS) and not node.kubelet.pods())
    process.terminate()
    said, _ = await trio.to_thread.run_sync(process.communicate)
    told = dict.fromkeys(said.split())  # incomplete output is read again
    assert [*told] == ["registered", "stage", "publish", "unpublish", "unstage"]
    assert (directory / "data/mine.disk").read_bytes()[:5] == b"hello"
    assert os.listdir(directory / "plugins/kubernetes.io/csi/volumeDevices/publish") == []


@pytest.mark.long
@pytest.mark.root
@pytest.mark.tool("runc")
async def test_two_pods_share_a_volume(directory: Path, start: Start) -> None:
    """It is staged once, and unstaged after the last pod, by another kubelet."""
    pytest.importorskip("grpc")
    api = KubeletApi()
    api.add(PERSISTENT_VOLUMES, persistent(capacity={"storage": "2Gi"}))
    api.add(PERSISTENT_VOLUME_CLAIMS, CLAIM)
    spec = {"attachRequired": False, "podInfoOnMount": True, "tokenRequests": [{"audience": "me"}]}
    api.add(KIND["csidrivers.storage.k8s.io"], {"metadata": {"name": DRIVER}, "spec": spec})
    volumes = [
        {"name": "data", "persistentVolumeClaim": {"claimName": "c"}},
        {"name": "own", "csi": {"driver": DRIVER}},
    ]
    mounts = [{"name": name, "mountPath": f"/{name}"} for name in ("data", "own")]
    script = "hostname >> /data/who; cat /data/who /own/owner; sleep 1000"
    user = container("c", "sh", "-c", script, volumeMounts=mounts)
    async with open_real("oci", directory, api, device_plugins=True) as node:
        api.add(PODS, pod("p", containers=[user], volumes=volumes))
        refusal = f"driver name {DRIVER} not found in the list of registered CSI drivers"
        await node.until(lambda: any(refusal in text for _, text in api.events()))
        process = start()
        await node.until(lambda: node.condition("Ready") == "True")
        await node.until(lambda: log_of(directory) == "p\np me")
        [driver] = api.read(KIND["csinodes.storage.k8s.io"], NODE)["spec"]["drivers"]
        assert (driver["name"], driver["allocatable"]) == (DRIVER, {"count": 10})
        status = api.read(PERSISTENT_VOLUME_CLAIMS, "default/c")["status"]
        assert status["capacity"] == {"storage": "2Gi"}
        assert mounted_claims(Paths(directory)).keys() == {("default", "c")}
        api.add(PODS, pod("q", containers=[user], volumes=volumes))
        await node.until(lambda: node.status("default/q").get("phase") == "Running")
        await node.until(lambda: log_of(directory, pod_name="q") == "p\nq\nq me")
        api.end("default/p", 0)
        await node.until(lambda: len(api.all(PODS)) == 1)
    try:
        async with open_real("oci", directory, api, device_plugins=True) as node:
            api.end("default/q", 0)
            await node.until(lambda: not api.all(PODS) and not node.kubelet.pods())
    finally:
        process.terminate()
        said, _ = await trio.to_thread.run_sync(process.communicate)
    counts = {word: said.split().count(word) for word in said.split()}
    assert counts == {
        "registered": 2,
        "stage": 1,
        "publish": 4,
        "unpublish": 4,
        "unstage": 1,
        "expand:2147483648": 1,
    }
    assert (directory / "data/mine/who").read_text() == "p\nq\n", "what is in it stays"


async def test_a_stand_in_driver_mounts_an_empty_directory_without_a_plugin(tmp_path: Path) -> None:
    api = KubeletApi()
    metadata = {"name": DRIVER, "annotations": {STAND_IN: "true"}}
    api.add(KIND["csidrivers.storage.k8s.io"], {"metadata": metadata, "spec": {}})
    user = pod()
    source = inline_source(user, {"name": "v", "csi": {"driver": DRIVER}})
    path = await CsiVolumes(api, None, Paths(tmp_path), NODE).mount(user, source, None)
    assert not [name for name in os.listdir(path) if not name.startswith("..")]
