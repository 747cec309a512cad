"""Dynamic resources on a node: edits from CDI files, and a driver with real containers."""

from __future__ import annotations

import shutil
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import trio

from k8slite.api.kinds import KIND, PODS
from k8slite.api.meta import Obj
from k8slite.kubelet.cleanup import cleanup
from k8slite.kubelet.devices.cdi import grant_of, read_specs
from k8slite.kubelet.devices.claims import (
    CHECKPOINT,
    DRA_PLUGIN,
    ClaimManager,
    Prepared,
    Share,
    check_driver,
    claims_of,
    devices_for,
)
from k8slite.kubelet.devices.grant import Grant
from k8slite.kubelet.paths import Paths
from k8slite.kubelet.plugins.registry import PluginRegistry
from k8slite.kubelet.runtime.interface import ConfigFailure, Device, Hook, Mount
from tests.k8slite.kubelet.drivers import Start, starting
from tests.k8slite.kubelet.test_kubelet_real import log_of, open_real
from tests.k8slite.kubelet.world import KubeletApi, container, pod

DRIVER = Path(__file__).parents[3] / "examples/dra-driver/driver.py"
TOYS = "toys.example.com"
CLAIMS = KIND["resourceclaims.resource.k8s.io"]

GPU = {
    "kind": "vendor.com/gpu",
    "containerEdits": {"env": ["ALL=1"], "additionalGids": [44]},
    "devices": [
        {"name": "0", "containerEdits": {"deviceNodes": [{"path": "/dev/gpu0"}]}},
        {
            "name": "1",
            "containerEdits": {
                "env": ["ONE=a=b"],
                "deviceNodes": [{"path": "/dev/g", "hostPath": "/dev/gpu1", "permissions": "r"}],
                "mounts": [{"hostPath": "/lib/x", "containerPath": "/x", "options": ["ro"]}],
                "hooks": [{"hookName": "createContainer", "path": "/bin/h", "args": ["h", "x"]}],
            },
        },
    ],
}


def test_what_cdi_devices_need() -> None:
    assert grant_of(["vendor.com/gpu=1", "vendor.com/gpu=0", "vendor.com/gpu=1"], [GPU]) == Grant(
        env=(("ONE", "a=b"), ("ALL", "1")),
        mounts=(Mount("/lib/x", "/x", read_only=True),),
        devices=(Device("/dev/gpu1", "/dev/g", "r"), Device("/dev/gpu0", "/dev/gpu0")),
        hooks=(Hook("createContainer", "/bin/h", ("h", "x")),),
        groups=(44,),
    ), "each device once, and what all need once"
    newer = {"kind": "vendor.com/gpu", "devices": [{"name": "0", "containerEdits": {}}]}
    assert grant_of(["vendor.com/gpu=0"], [GPU, newer]) == Grant(), "the last specification counts"


@pytest.mark.parametrize(
    ("name", "edits", "words"),
    [
        ("vendor.com/gpu=7", {}, "unresolvable CDI devices vendor.com/gpu=7"),
        ("nonsense", {}, "unresolvable CDI devices nonsense"),
        ("v/c=0", {"env": ["X"]}, "v/c=0: invalid variable 'X'"),
        ("v/c=0", {"deviceNodes": [{}]}, "v/c=0: invalid 'path'"),
        ("v/c=0", {"mounts": ["x"]}, "v/c=0: invalid"),
    ],
)
def test_cdi_that_cannot_be_followed(name: str, edits: Obj, words: str) -> None:
    own = {"kind": "v/c", "devices": [{"name": "0", "containerEdits": edits}]}
    with pytest.raises(ConfigFailure, match=words):
        grant_of([name], [GPU, own])


def test_files_of_others_do_no_harm(tmp_path: Path) -> None:
    (tmp_path / "a.json").write_text('{"kind": "v/a"}')
    (tmp_path / "b.yaml").write_text("kind: v/b")
    (tmp_path / "c.json").write_text("{")
    (tmp_path / "d.yaml").write_text("- 1")
    (tmp_path / "e.txt").write_text("kind: v/e")
    found = read_specs((tmp_path, tmp_path / "absent"))
    assert [spec["kind"] for spec in found] == ["v/a", "v/b"]


def test_which_devices_a_container_gets() -> None:
    shares = (Share(("big", "small/one"), ("v/c=0",)), Share((), ("v/c=1",)))
    claim = Prepared("default", "x", "u", {"v": shares, "w": None})
    for request, expected in {
        "": ["v/c=0", "v/c=1"],
        "big": ["v/c=0", "v/c=1"],
        "small": ["v/c=0", "v/c=1"],
        "other": ["v/c=1"],
    }.items():
        assert devices_for(claim, request) == expected, request


def claiming(*statuses: Obj) -> Obj:
    made = pod(
        resourceClaims=[
            {"name": "shared", "resourceClaimName": "s"},
            {"name": "own", "resourceClaimTemplateName": "t"},
        ]
    )
    return {**made, "status": {"resourceClaimStatuses": [*statuses]}}


def test_the_claims_of_a_pod() -> None:
    with pytest.raises(ConfigFailure, match="not created yet"):
        claims_of(claiming())
    assert claims_of(claiming({"name": "own"})) == {"shared": ("s", False)}, "none was needed"
    made = claiming({"name": "own", "resourceClaimName": "p-own-x"})
    assert claims_of(made) == {"shared": ("s", False), "own": ("p-own-x", True)}


@pytest.fixture
def directory() -> Iterator[Path]:
    """A short path, as the length of socket paths is limited."""
    path = Path(tempfile.mkdtemp(prefix="dra-"))
    yield path
    cleanup(path)
    shutil.rmtree(path)


def claim(*pods: Obj, **status: Any) -> Obj:
    results = [{"driver": TOYS, "pool": "toys", "device": "toy-0", "request": "toy"}]
    reserved = [{"resource": "pods", "name": "p", "uid": each["metadata"]["uid"]} for each in pods]
    allocation = {"devices": {"results": results}}
    return {
        "apiVersion": "resource.k8s.io/v1",
        "kind": "ResourceClaim",
        "metadata": {"name": "s", "namespace": "default", "uid": "claim-1"},
        "spec": {},
        "status": {"allocation": allocation, "reservedFor": reserved, **status},
    }


@pytest.mark.parametrize(
    ("status", "words"),
    [
        ({"reservedFor": []}, "is not allowed to use ResourceClaim s"),
        ({"allocation": None}, "not allocated"),
        ({}, f"DRA driver {TOYS} is not registered"),
    ],
)
async def test_what_cannot_be_prepared(status: Obj, words: str, directory: Path) -> None:
    api, paths = KubeletApi(), Paths(directory)
    made = pod(resourceClaims=[{"name": "shared", "resourceClaimName": "s"}])
    manager = ClaimManager(api, PluginRegistry(paths, {}), directory)
    with pytest.raises(ConfigFailure, match="fetch ResourceClaim s"):
        await manager.prepare(made)
    api.add(CLAIMS, claim(made, **status))
    with pytest.raises(ConfigFailure, match=words):
        await manager.prepare(made)
    await manager.unprepare(made["metadata"]["uid"])
    assert not (directory / CHECKPOINT).exists(), "nothing was begun, so nothing holds the pod"


async def test_a_driver_that_was_killed_is_gone(directory: Path, start: Start) -> None:
    """Its socket file remains, and the driver may use it again."""
    pytest.importorskip("grpc")
    registry = PluginRegistry(Paths(directory), {DRA_PLUGIN: check_driver})
    told: list[str] = []
    registry.changed = lambda kind, name: told.append(name)
    Paths(directory).plugin_sockets.mkdir()
    process = start()
    with trio.fail_after(30):
        while registry.find(DRA_PLUGIN, TOYS) is None:
            await registry.check()
            await trio.sleep(0.05)
        process.kill()
        process.communicate()
        while registry.find(DRA_PLUGIN, TOYS) is not None:
            await registry.check()
            await trio.sleep(0.05)
    assert [*Paths(directory).plugin_sockets.iterdir()]
    assert told == [TOYS, TOYS]


@pytest.fixture
def start(directory: Path) -> Iterator[Start]:
    own = ("--directory", directory, "--cdi", directory / "cdi")
    with starting(DRIVER, *own) as begin:
        yield begin


@pytest.mark.long
@pytest.mark.root
@pytest.mark.tool("runc")
async def test_two_pods_share_a_claim(directory: Path, start: Start) -> None:
    """The second pod keeps it when the first ends, and a new kubelet knows its users."""
    pytest.importorskip("grpc")
    api = KubeletApi()
    script = "echo $TOY_CLAIM; head -c 3 /dev/toy | wc -c; sleep 1000"
    user = container("c", "sh", "-c", script, resources={"claims": [{"name": "shared"}]})
    wanted = [{"name": "shared", "resourceClaimName": "s"}]
    pods = [pod(name, containers=[user], resourceClaims=wanted) for name in ("p", "q")]
    fields = {"device_plugins": True, "cdi_directories": (directory / "cdi",)}
    specs = directory / "cdi"
    async with open_real("oci", directory, api, **fields) as node:
        api.add(CLAIMS, claim(*pods))
        api.add(PODS, pods[0])
        refusal = f"prepare dynamic resources: DRA driver {TOYS} is not registered"
        await node.until(lambda: any(refusal in text for _, text in api.events()))
        process = start("--device", "/dev/zero", "--broken", str(directory / "broken"))
        await node.until(lambda: node.condition("Ready") == "True")
        await node.until(lambda: log_of(directory) == "s\n3")

        def health() -> Obj:
            [told] = node.status()["containerStatuses"][0]["allocatedResourcesStatus"]
            assert told["name"] == "claim:shared"
            found: Obj = told["resources"][0]["health"]
            return found

        await node.until(lambda: health() == "Healthy")
        await trio.to_thread.run_sync((directory / "broken").touch)
        await node.until(lambda: health() == "Unhealthy")
        api.add(PODS, pods[1])
        await node.until(lambda: node.status("default/q").get("phase") == "Running")
        api.end("default/p", 0)
        await node.until(lambda: len(api.all(PODS)) == 1)
        assert len([*specs.iterdir()]) == 1, "the other pod still uses it"
    try:
        async with open_real("oci", directory, api, **fields) as node:
            api.end("default/q", 0)
            await node.until(lambda: not api.all(PODS))
            assert [*specs.iterdir()] == []
    finally:
        process.terminate()
        said, _ = await trio.to_thread.run_sync(process.communicate)
    assert said.splitlines() == ["registered", "prepare s", "registered", "unprepare s"]
