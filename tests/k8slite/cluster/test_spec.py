"""Valid cluster specifications, and the addresses derived from a cluster's place."""

from __future__ import annotations

import ipaddress
import json

import attrs
import pytest

from k8slite.cluster.settings.place import Place
from k8slite.cluster.settings.spec import ClusterSpec, Component, InvalidSpec, components
from k8slite.cluster.settings.timings import ALONE, FAST, PROTECTED, REALISTIC, Timings, timings_of


@pytest.mark.parametrize(
    ("flags", "words"),
    [
        ({"name": "Big"}, "--name"),
        ({"name": "-a"}, "--name"),
        ({"name": ""}, "--name"),
        ({"name": "a" * 33}, "at most 32"),
        ({"name": "../x"}, "--name"),
        ({"control_planes": 0}, "--control-planes 0"),
        ({"control_planes": 10}, "from 1 to 9"),
        ({"nodes": -1}, "--nodes -1"),
        ({"port": 65536}, "--port 65536"),
        ({"runtime": "docker"}, "oci, cri, process, fake"),
        ({"store": "redis"}, "raftkv, memory, etcd"),
        ({"store": "etcd"}, "--store etcd=https://HOST:2379"),
        ({"store": "etcd", "etcd_servers": "http://a", "etcd_prefix": "x"}, "must be like /reg"),
        ({"store": "memory", "control_planes": 3}, "needs --store raftkv"),
        ({"runtime": "oci", "proxy": "userspace"}, "do not go together"),
        ({"runtime": "oci", "runtime_endpoint": "unix:///x"}, "only cri takes a socket"),
        ({"runtime": "process", "cni_conf": "/x"}, "--cni-conf connects containers"),
        ({"runtime": "process", "proxy": "iptables"}, "do not go together"),
        ({"ip_families": "ipv6"}, "--ip-families 'ipv6'"),
        ({"ip_families": "ipv4,ipv6"}, "needs containers"),
    ],
)
def test_a_cluster_that_cannot_be_is_refused(flags: dict[str, object], words: str) -> None:
    with pytest.raises(InvalidSpec, match=words):
        ClusterSpec(**flags)  # type: ignore[arg-type]  # a table of flags


def test_components_in_the_order_in_which_they_start() -> None:
    names = [c.name for c in components(ClusterSpec(control_planes=2, nodes=1))]
    assert names == [
        "raftkv-1",
        "raftkv-2",
        "apiserver-1",
        "apiserver-2",
        "controller-manager-1",
        "controller-manager-2",
        "kubelet-1",
        "scheduler-1",
        "scheduler-2",
        "proxy-1",
    ]
    roles = {c.role for c in components(ClusterSpec(store="memory", control_planes=1, nodes=0))}
    assert roles == {"apiserver", "controller-manager", "scheduler"}
    assert Component("kubelet", 2).node == "node-2"
    assert Component("apiserver", 2).node == ""


def test_a_spec_comes_back_from_its_file_and_from_that_of_a_later_version() -> None:
    spec = ClusterSpec(name="a", control_planes=5, fast=True, runtime="oci", proxy="nftables")
    assert ClusterSpec.from_json({**spec.to_json(), "later": 1}) == spec


PLACES = (
    Place(port=6443, slot=0, first_port=20_000),
    Place(port=6444, slot=199, first_port=20_000 + 199 * 28),
    Place(port=6445, slot=2, first_port=20_056, bridge="10.89.7.1", subnet="10.89.7.0/24"),
)


@pytest.mark.parametrize("place", PLACES)
def test_no_two_things_of_a_place_have_one_address(place: Place) -> None:
    numbers = range(1, 10)
    listening = [place.api, *(place.raft_client(n) for n in numbers)]
    listening += [place.raft_peer(n) for n in numbers] + [place.apiserver(n) for n in numbers]
    assert len({address.port for address in listening}) == len(listening)
    ranges = [ipaddress.IPv4Network(place.pod_cidr(n)) for n in range(1, 101)]
    ranges.append(ipaddress.IPv4Network(place.service_cidr))
    for index, each in enumerate(ranges):
        assert not any(each.overlaps(other) for other in ranges[index + 1 :])
    nodes = {place.node_address(n) for n in range(1, 101)}
    assert len(nodes) == 100
    for node in nodes:
        assert not any(ipaddress.IPv4Address(node) in each for each in ranges)
    assert Place.from_json(json.loads(json.dumps(place.to_json()))) == place
    moved = place.moved(7, 20_196).moved(9, 20_252)
    assert (moved.service_cidr, moved.first_port) == (place.service_cidr, 20_252)


def test_ranges_of_both_families() -> None:
    place = attrs.evolve(PLACES[2], relayed=False, dual_stack=True)
    ranges = [ipaddress.ip_network(each) for each in place.cluster_cidr.split(",")]
    for number in (1, 100):
        for own, whole in zip(place.pod_cidr(number).split(","), ranges, strict=True):
            assert ipaddress.ip_network(own).subnet_of(whole)  # type: ignore[arg-type]
    assert place.second_node_address(1) == "fd00:10:89:7::b"
    assert place.dns_address == "10.96.0.10"
    assert PLACES[2].second_node_address(1) == ""


def test_places_of_two_slots_share_no_loopback_range() -> None:
    first, second, _ = PLACES
    for mine in (first.service_cidr, first.cluster_cidr):
        for other in (second.service_cidr, second.cluster_cidr):
            assert not ipaddress.IPv4Network(mine).overlaps(ipaddress.IPv4Network(other))


@pytest.mark.parametrize("timings", [PROTECTED, FAST, ALONE])
def test_timings_fit_together(timings: Timings) -> None:
    lease, renew, retry = timings.election
    assert retry < renew < lease
    assert timings.node_lease_renew < timings.node_lease <= timings.node_grace
    assert timings.bookmark < timings.watch_silence


def test_who_has_no_others_keeps_its_lease() -> None:
    assert [timings_of(fast, count) for fast in (False, True) for count in (1, 2)] == [
        REALISTIC,
        REALISTIC,
        ALONE,
        FAST,
    ]


def test_nodes_in_a_user_namespace_are_reached_at_loopback_addresses() -> None:
    place = attrs.evolve(PLACES[2], user_namespace=True)
    assert place.node_address(1) == "10.89.7.11"
    assert place.outer_address(1) == "127.18.128.1"
    assert place.balancer_pool == "127.18.240.0/24"
    assert place.apiserver(1).host == "127.0.0.1"
    assert place.host == "10.89.7.1"
    assert PLACES[2].outer_address(1) == PLACES[2].node_address(1)
