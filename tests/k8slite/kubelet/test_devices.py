"""Device plugins: assignment of devices, and a plugin that uses grpcio."""

from __future__ import annotations

import json
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any, cast

import pytest
import trio
from hypothesis import given
from hypothesis import strategies as st

from k8slite.api.kinds import NODES, PODS
from k8slite.kubelet.cleanup import cleanup
from k8slite.kubelet.devices.claims import CHECKPOINT, ClaimManager
from k8slite.kubelet.devices.grant import Grant
from k8slite.kubelet.devices.ledger import Ledger, NoDevices
from k8slite.kubelet.devices.manager import open_device_manager
from k8slite.kubelet.devices.messages import MESSAGES, REGISTER
from k8slite.kubelet.devices.pod_resources import PodResources
from k8slite.kubelet.runtime.interface import ConfigFailure
from raftkv.base.grpc.channel import open_channel, unix
from raftkv.base.grpc.protocol import Method
from raftkv.base.grpc.schema import load_messages
from raftkv.base.grpc.status import GrpcError
from tests.k8slite.kubelet.test_kubelet_real import log_of, open_real
from tests.k8slite.kubelet.world import KubeletApi, container, pod

PLUGIN = Path(__file__).parents[3] / "examples/device-plugin/plugin.py"
TOY = "example.com/toy"


def test_devices_are_given_once() -> None:
    ledger = Ledger({TOY: {"a": True, "b": False, "c": True}})
    assert ledger.counts() == {TOY: (3, 2)}
    assert ledger.take("pod", "c1", TOY, 1) == ("a",)
    assert ledger.take("pod", "c1", TOY, 1) == ("a",), "a restart keeps it"
    assert ledger.take("pod", "c2", TOY, 1) == ("c",)
    with pytest.raises(NoDevices, match="Requested: 1, Available: 0"):
        ledger.take("other", "c", TOY, 1)
    assert not ledger.keep_only({"pod"})
    assert ledger.keep_only({"other"})
    assert ledger.take("other", "c", TOY, 2) == ("a", "c")
    ledger.lost(TOY)
    assert ledger.counts() == {TOY: (3, 0)}
    assert ledger.held("other", "c", TOY) == ("a", "c")
    assert ledger.release("other")
    assert not ledger.release("other")
    assert ledger.held("other", "c", TOY) == ()


def test_preferred_devices_come_first() -> None:
    ledger = Ledger({TOY: {"a": True, "b": False, "c": True, "d": True}})
    assert ledger.free(TOY) == ["a", "c", "d"]
    assert ledger.take("p", "c", TOY, 2, ["d", "b"]) == ("d", "a"), "never one that is not healthy"


def test_the_checkpoint(tmp_path: Path) -> None:
    ledger = Ledger({TOY: {"a": True}})
    ledger.take("pod", "c", TOY, 1)
    ledger.save(tmp_path / "checkpoint")
    heir = Ledger()
    heir.load(tmp_path / "checkpoint")
    heir.load(tmp_path / "absent")
    assert heir.held("pod", "c", TOY) == ("a",)
    assert heir.counts() == {TOY: (1, 0)}, "until its plugin comes again"


TAKES = st.lists(
    st.tuples(st.sampled_from("pqr"), st.sampled_from("12"), st.integers(1, 3)), max_size=12
)


@given(TAKES)
def test_no_device_has_two_owners(takes: list[tuple[str, str, int]]) -> None:
    ledger = Ledger({TOY: {str(n): n != 2 for n in range(5)}})
    held: dict[tuple[str, str], tuple[str, ...]] = {}
    for owner, name, amount in takes:
        try:
            held[owner, name] = ledger.take(owner, name, TOY, amount)
        except NoDevices:
            held.pop((owner, name), None)
    given_away = [each for ids in held.values() for each in ids]
    assert len(given_away) == len(set(given_away))
    assert set(given_away) == ledger.taken(TOY) <= {"0", "1", "3", "4"}


@pytest.fixture
def directory() -> Iterator[Path]:
    """A short path, as the length of socket paths is limited."""
    path = Path(tempfile.mkdtemp(prefix="dp-"))
    yield path
    cleanup(path)
    shutil.rmtree(path)


@pytest.mark.parametrize(
    ("fields", "words"),
    [
        ({"version": "v1"}, "version 'v1' is not supported"),
        ({"resource_name": "toy"}, "ResourceName 'toy' is invalid"),
        ({"endpoint": "../x"}, "not the name of a socket"),
    ],
)
async def test_who_may_not_register(fields: dict[str, str], words: str, directory: Path) -> None:
    whole = {"version": "v1beta1", "resource_name": TOY, "endpoint": "x.sock", **fields}
    request = MESSAGES["RegisterRequest"](**whole)
    async with open_device_manager(directory) as manager:
        with trio.fail_after(10):
            async with open_channel(unix(str(directory / "kubelet.sock"))) as channel:
                with pytest.raises(GrpcError, match=words):
                    await channel.unary(REGISTER, request)
                with pytest.raises(GrpcError, match="unknown service"):
                    await channel.unary(Method("/x.Y/Z", MESSAGES["Empty"]), request)
        assert manager.counts() == {}


async def test_a_plugin_that_is_not_there(directory: Path) -> None:
    """It registers, but its own socket does not exist."""
    fields = {"version": "v1beta1", "resource_name": TOY, "endpoint": "absent.sock"}
    request = MESSAGES["RegisterRequest"](**fields)
    async with open_device_manager(directory) as manager:
        told = trio.Event()
        manager.changed = told.set
        with trio.fail_after(10):
            async with open_channel(unix(str(directory / "kubelet.sock"))) as channel:
                await channel.unary(REGISTER, request)
            await told.wait()
        assert manager.counts() == {TOY: (0, 0)}
        resources = {"limits": {TOY: "1", "memory": "1Mi"}}
        with pytest.raises(ConfigFailure, match=r"plugin of example.com/toy is not registered"):
            await manager.allocate(pod(), container(resources=resources))
        other = {"limits": {"example.com/other": "1"}}
        assert await manager.allocate(pod(), container(resources=other)) == Grant()


async def test_agents_ask_who_has_which_device(directory: Path) -> None:
    """The request uses the socket and the field numbers of the API, as monitoring agents do."""
    shares = [[["r"], ["v/c=0"], "pool", "gpu-0"], [["other"], ["v/c=1"], "pool", "gpu-1"]]
    stored = [["default", "claim", "u", {"driver.io": shares}, ["uid-p"]]]
    (directory / CHECKPOINT).write_text(json.dumps(stored))
    claims = ClaimManager(cast("Any", None), cast("Any", None), directory)
    claims.load()
    ledger = Ledger({TOY: {"a": True, "b": False, "c": True}})
    user = container("c", resources={"claims": [{"name": "x", "request": "r"}]})
    wanted = [{"name": "x", "resourceClaimName": "claim"}]
    pods = [pod(containers=[user], resourceClaims=wanted), pod("done")]
    pods[1]["status"] = {"phase": "Succeeded"}
    ledger.take(pods[0]["metadata"]["uid"], "c", TOY, 1)
    lister = PodResources(lambda: pods, ledger, claims)
    table = """
Wanted: pod_name=1 string, pod_namespace=2 string
CDI: name=1 string
Device: cdi=1 CDI*, driver=2 string, pool=3 string, device=4 string
Claim: name=2 string, namespace=3 string, devices=4 Device*
Plugged: resource=1 string, ids=2 string*
Container: name=1 string, plugged=2 Plugged*, claims=5 Claim*
Pod: name=1 string, namespace=2 string, containers=3 Container*
Pods: pods=1 Pod*
Allocatable: plugged=1 Plugged*
"""
    seen, service = load_messages("seen", table), "/v1.PodResourcesLister"
    async with trio.open_nursery() as nursery:
        await nursery.start(lister.run, directory)
        with trio.fail_after(10):
            async with open_channel(unix(str(directory / "pod-resources/kubelet.sock"))) as channel:
                nobody = seen["Wanted"]()
                for call in ("List", "Get"):
                    asked = seen["Wanted"](pod_name="p", pod_namespace="default")
                    request = nobody if call == "List" else asked
                    found = await channel.unary(Method(f"{service}/{call}", seen["Pods"]), request)
                    [shown] = found.pods
                    [only] = shown.containers
                    assert (shown.name, shown.namespace, only.name) == ("p", "default", "c")
                    assert [(d.resource, [*d.ids]) for d in only.plugged] == [(TOY, ["a"])]
                    [claim] = only.claims
                    [device] = claim.devices
                    assert (claim.name, device.driver, device.device) == (
                        "claim",
                        "driver.io",
                        "gpu-0",
                    )
                    assert [each.name for each in device.cdi] == ["v/c=0"]
                gone = seen["Wanted"](pod_name="done", pod_namespace="default")
                with pytest.raises(GrpcError, match="pod done in namespace default not found"):
                    await channel.unary(Method(f"{service}/Get", seen["Pods"]), gone)
                every = Method(f"{service}/GetAllocatableResources", seen["Allocatable"])
                [healthy] = (await channel.unary(every, nobody)).plugged
                assert [*healthy.ids] == ["a", "c"]
        nursery.cancel_scope.cancel()


def start_plugin(directory: Path, *more: str) -> subprocess.Popen[str]:
    command = [sys.executable, str(PLUGIN), "--directory", str(directory), *more]
    return subprocess.Popen(command, stdout=subprocess.PIPE, text=True)


@pytest.mark.root
@pytest.mark.tool("runc")
async def test_a_container_gets_its_device(directory: Path) -> None:
    pytest.importorskip("grpc")
    api = KubeletApi()
    script = "echo $TOY_DEVICES; head -c 3 /dev/toy | wc -c; sleep 1000"
    resources = {"limits": {TOY: "1"}, "requests": {TOY: "1"}}
    made = pod(containers=[container("c", "sh", "-c", script, resources=resources)])

    def allocatable() -> str:
        found: str = api.read(NODES, "node-1")["status"]["allocatable"].get(TOY, "")
        return found

    broken = directory / "broken"
    async with open_real("oci", directory, api, device_plugins=True) as node:
        plugins = directory / "device-plugins"
        process = start_plugin(plugins, "--last", "--device", "/dev/zero", "--broken", str(broken))
        try:
            await node.until(lambda: allocatable() == "2")
            api.add(PODS, made)
            await node.until(lambda: node.condition("Ready") == "True")
            await node.until(lambda: log_of(directory) == "toy-1\n3")
            other = pod("q", containers=[container("c", resources={"requests": {TOY: "3"}})])
            api.add(PODS, other)
            await node.until(lambda: node.status("default/q").get("reason") == f"OutOf{TOY}")
            await trio.to_thread.run_sync(broken.write_text, "toy-0")
            await node.until(lambda: allocatable() == "1")
            [told] = node.status()["containerStatuses"][0]["allocatedResourcesStatus"]
            assert told == {
                "name": TOY,
                "resources": [{"resourceID": "toy-1", "health": "Healthy"}],
            }
        finally:
            process.kill()
            process.communicate()
        await node.until(lambda: allocatable() == "0")
        assert node.condition("Ready") == "True", "what runs keeps its device"
        api.end("default/p", 0)
        api.end("default/q", 0)
        await node.until(lambda: not api.all(PODS))
