"""Nodes get the properties of their machines, and are deleted with them."""

from __future__ import annotations

import json
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import trio

from k8slite.api.kinds import NODES
from k8slite.client.client import ClientConfig, open_client
from k8slite.cloud.machines import LocalMachines, NodeAddresses, VirtualMachine
from k8slite.cloud.nodes import UNINITIALIZED, metadata_patch, routes_of, status_patch
from k8slite.cloud.provider import LocalBalancers
from k8slite.cloud.service import Cloud, CloudConfig, open_cloud
from raftkv.base.linux.host import OsHost
from tests.k8slite.apiserver.support import ADMIN, open_test_apiserver

Obj = dict[str, Any]
ZONE = "topology.kubernetes.io/zone"


def machine(name: str, zone: str = "local-a") -> VirtualMachine:
    return VirtualMachine(
        f"k8slite://c/{name}", (("InternalIP", "10.9.0.1"),), "small", zone, "local"
    )


def node(name: str, provider_id: str = "", **spec: Any) -> Obj:
    given = {"providerID": provider_id} if provider_id else {}
    return {
        "apiVersion": "v1",
        "kind": "Node",
        "metadata": {"name": name, "resourceVersion": "7"},
        "spec": {**given, **spec},
    }


def test_a_node_that_waits_for_the_cloud_is_told_and_let_go() -> None:
    other = {"key": "mine", "effect": "NoSchedule"}
    waits = node("a", taints=[{"key": UNINITIALIZED, "effect": "NoSchedule"}, other])
    patch = metadata_patch(waits, machine("a"))
    assert patch is not None
    assert patch["spec"] == {"providerID": "k8slite://c/a", "taints": [other]}
    assert patch["metadata"]["labels"][ZONE] == "local-a"
    told = node("a", "k8slite://c/a")
    told["metadata"]["labels"] = {**patch["metadata"]["labels"], ZONE: "by-hand"}
    assert metadata_patch(told, machine("a")) is None


def test_addresses_are_added_and_reachable_pods_are_told_once() -> None:
    fresh = node("a")
    patch = status_patch(fresh, machine("a"), routed=True, now=0.0)
    assert patch is not None
    assert patch["status"]["addresses"][0] == {"type": "InternalIP", "address": "10.9.0.1"}
    fresh["status"] = {
        "addresses": patch["status"]["addresses"][:1],
        "conditions": patch["status"]["conditions"],
    }
    assert status_patch(fresh, machine("a"), routed=True, now=9.0) is None


def test_routes_lead_to_nodes_with_an_address_and_a_range() -> None:
    whole = node("a", podCIDR="10.244.1.0/24")
    whole["status"] = {"addresses": [{"type": "InternalIP", "address": "10.9.0.1"}]}
    bare = node("b", podCIDR="10.244.2.0/24")
    assert routes_of({"a": whole, "b": bare}) == {"a": NodeAddresses("10.9.0.1", "10.244.1.0/24")}


def write(path: Path, *names: str) -> None:
    rows = {
        name: {
            "provider_id": f"k8slite://c/{name}",
            "addresses": [["InternalIP", f"10.9.0.{number}"]],
            "type": "small",
            "zone": "local-a",
            "region": "local",
        }
        for number, name in enumerate(names, 1)
    }
    path.write_text(json.dumps({"machines": rows}))


def test_a_file_that_cannot_be_read_says_nothing_of_machines(tmp_path: Path) -> None:
    machines = LocalMachines(tmp_path / "cloud.json", "k8slite://c/")
    assert machines.list() is None
    write(tmp_path / "cloud.json", "a")
    found = machines.list()
    assert found is not None
    assert found["a"].addresses == (("InternalIP", "10.9.0.1"),)
    (tmp_path / "cloud.json").write_text("{")
    assert machines.list() is None


class Routes:
    def __init__(self) -> None:
        self.last: dict[str, NodeAddresses] = {}

    def ensure(self, nodes: Mapping[str, NodeAddresses]) -> None:
        self.last = dict(nodes)


async def test_nodes_of_deleted_machines_leave_and_others_stay(tmp_path: Path) -> None:
    host, file, routes = OsHost("cloud"), tmp_path / "cloud.json", Routes()
    write(file, "a", "b")
    cloud = Cloud(LocalBalancers("127.66.240.0/29"), LocalMachines(file, "k8slite://c/"), routes)
    async with open_test_apiserver(service_cidr="127.96.0.0/16") as server:
        config = ClientConfig(endpoints=(server.addresses[0],), token=ADMIN)
        async with (
            open_client(config, host) as api,
            open_cloud(CloudConfig(client=config, identity="cloud-1"), host, cloud),
        ):
            for name, provider_id in (
                ("a", "k8slite://c/a"),
                ("b", ""),
                ("gone", "k8slite://c/gone"),
                ("else", ""),
            ):
                made = node(name, provider_id, podCIDR=f"10.244.{len(name)}.0/24")
                del made["metadata"]["resourceVersion"]
                await api.create(NODES, made)

            async def names() -> set[str]:
                return {n["metadata"]["name"] for n in (await api.list(NODES)).items}

            with trio.fail_after(30):
                while await names() != {"a", "b", "else"}:
                    await trio.sleep(0.01)
                while ZONE not in ((await api.get(NODES, "b"))["metadata"].get("labels") or {}):
                    await trio.sleep(0.01)
                while set(routes.last) != {"a", "b"}:
                    await trio.sleep(0.01)
                write(file, "b")
                while await names() != {"b", "else"}:
                    await trio.sleep(0.01)
                while set(routes.last) != {"b"}:
                    await trio.sleep(0.01)
            assert (await api.get(NODES, "else"))["spec"].get("providerID") is None
