"""Which objects yield services, ports and endpoints."""

from __future__ import annotations

from typing import Any

import pytest

from k8slite.proxy.table import IPV4, IPV6, Endpoint, ServicePort, TableBuilder, build_table
from tests.k8slite.proxy.objects import endpoint, endpoint_slice, service


def only(services: list[Any], slices: list[Any], node: str = "node-1") -> ServicePort:
    (entry,) = build_table(services, slices, node).values()
    return entry


def test_a_service_and_its_endpoints() -> None:
    entry = only(
        [service(sessionAffinity="ClientIP")],
        [
            endpoint_slice(endpoint("10.244.1.2"), endpoint("10.244.2.2", "node-2")),
            endpoint_slice(endpoint("10.244.1.1"), endpoint("10.244.1.2"), suffix="2"),
            endpoint_slice(endpoint("10.244.9.9"), name="other"),
        ],
    )
    assert entry.key == "default/web:http"
    assert (entry.cluster_ip, entry.port, entry.protocol) == ("10.96.0.10", 80, "TCP")
    assert entry.affinity_seconds == 10800
    assert entry.endpoints == (
        Endpoint("10.244.1.1", 8080, True),
        Endpoint("10.244.1.2", 8080, True),
        Endpoint("10.244.2.2", 8080, remote=True),
    )


@pytest.mark.parametrize(
    "ignored",
    [
        service(cluster_ip="None"),
        service(cluster_ip=""),
        service(type="ExternalName"),
        {
            **service(),
            "metadata": {
                "name": "web",
                "namespace": "default",
                "labels": {"service.kubernetes.io/service-proxy-name": "mine"},
            },
        },
    ],
)
def test_services_that_are_not_ours(ignored: Any) -> None:
    assert build_table([ignored], [endpoint_slice(endpoint("10.244.1.2"))], "node-1") == {}


def test_only_ready_ones_but_in_need_those_that_still_serve() -> None:
    dying = endpoint("10.244.1.3", ready=False, serving=True, terminating=True)
    starting = endpoint("10.244.1.4", ready=False, serving=False, terminating=False)
    ready = endpoint("10.244.1.2", ready=True, serving=True, terminating=False)
    unknown = {"addresses": ["10.244.1.5"]}
    both = only([service()], [endpoint_slice(ready, dying, starting)])
    assert [e.ip for e in both.endpoints] == ["10.244.1.2"]
    need = only([service()], [endpoint_slice(dying, starting)])
    assert [e.ip for e in need.endpoints] == ["10.244.1.3"]
    assert [e.ip for e in only([service()], [endpoint_slice(unknown)]).endpoints] == ["10.244.1.5"]
    assert only([service()], []).endpoints == ()


def test_over_udp_who_still_serves_may_keep_its_clients() -> None:
    def near(ip: str, node: str, **conditions: bool) -> Any:
        return {**endpoint(ip, node, **conditions), "hints": {"forNodes": [{"name": node}]}}

    ends = (
        near("10.244.1.2", "node-1"),
        near("10.244.2.2", "node-2"),
        near("10.244.2.3", "node-2", ready=False, terminating=True),
        near("10.244.2.4", "node-2", ready=False, serving=False, terminating=True),
    )
    for protocol, former in (("UDP", ["10.244.2.2", "10.244.2.3"]), ("TCP", [])):
        ports = [{"name": "http", "port": 80, "protocol": protocol}]
        entry = only([service(ports=ports)], [endpoint_slice(*ends, protocol=protocol)])
        assert [each.ip for each in entry.endpoints] == ["10.244.1.2"]
        assert [each.ip for each in entry.former_endpoints] == former


def test_traffic_policies() -> None:
    slices = [endpoint_slice(endpoint("10.244.1.2"), endpoint("10.244.2.2", "node-2"))]
    entry = only([service(internalTrafficPolicy="Local")], slices, "node-2")
    assert [e.ip for e in entry.cluster_endpoints] == ["10.244.2.2"]
    assert len(entry.external_endpoints) == 2
    entry = only([service(externalTrafficPolicy="Local")], slices, "node-3")
    assert len(entry.cluster_endpoints) == 2
    assert entry.external_endpoints == ()


def test_ports_by_name_and_external_addresses() -> None:
    balanced = service(
        type="LoadBalancer",
        externalIPs=["192.0.2.1", "fd00::2"],
        ports=[
            {"name": "http", "port": 80, "nodePort": 30080},
            {"name": "dns", "port": 53, "protocol": "UDP"},
        ],
    )
    balanced["status"] = {"loadBalancer": {"ingress": [{"ip": "192.0.2.7"}, {"hostname": "x"}]}}
    table = build_table([balanced], [endpoint_slice(endpoint("10.244.1.2"))], "node-1")
    assert list(table) == [
        ("default/web:dns", "UDP", IPV4),
        ("default/web:http", "TCP", IPV4),
    ]
    assert table["default/web:dns", "UDP", IPV4].endpoints == ()
    http = table["default/web:http", "TCP", IPV4]
    assert http.node_port == 30080
    assert http.external_ips == ("192.0.2.1", "192.0.2.7")


def test_order_of_objects_does_not_matter() -> None:
    services = [service(f"s{i}", f"10.96.0.{i}") for i in range(5)]
    slices = [endpoint_slice(endpoint(f"10.244.1.{i}"), name=f"s{i}") for i in range(5)]
    one = build_table(services, slices, "node-1")
    two = build_table(services[::-1], slices[::-1], "node-1")
    assert list(one.items()) == list(two.items())


def test_where_all_of_this_node_are_terminating_they_serve_its_own_traffic() -> None:
    dying = endpoint("10.244.1.3", ready=False, serving=True, terminating=True)
    far = endpoint("10.244.2.2", "node-2")
    local = service(externalTrafficPolicy="Local")
    entry = only([local], [endpoint_slice(dying, far)])
    assert [e.ip for e in entry.external_endpoints] == ["10.244.1.3"]
    assert [e.ip for e in entry.cluster_endpoints] == ["10.244.2.2"]
    assert entry.ready_here == 0
    entry = only([local], [endpoint_slice(dying, far, endpoint("10.244.1.4"))])
    assert [e.ip for e in entry.external_endpoints] == ["10.244.1.4"]
    assert entry.ready_here == 1


def test_load_balancers() -> None:
    balanced = service(
        type="LoadBalancer",
        externalIPs=["192.0.2.1"],
        externalTrafficPolicy="Local",
        healthCheckNodePort=31000,
        loadBalancerSourceRanges=["198.51.100.0/24", "fd00::/8"],
    )
    ingress = [{"ip": "192.0.2.9"}, {"ip": "192.0.2.10", "ipMode": "Proxy"}, {"hostname": "x"}]
    balanced["status"] = {"loadBalancer": {"ingress": ingress}}
    entry = only([balanced], [])
    assert entry.external_ips == ("192.0.2.1", "192.0.2.9")
    assert entry.balancer_ips == ("192.0.2.9",)
    assert entry.source_ranges == ("198.51.100.0/24",)
    assert entry.health_port == 31000
    open_ = {**balanced, "spec": {**balanced["spec"], "loadBalancerSourceRanges": ["0.0.0.0/0"]}}
    assert only([open_], []).source_ranges == ()
    cluster = {**balanced, "spec": {**balanced["spec"], "externalTrafficPolicy": "Cluster"}}
    assert only([cluster], []).health_port == 0


def hinted(ip: str, node: str, **hints: list[str]) -> Any:
    told = {field: [{"name": name} for name in names] for field, names in hints.items()}
    return {**endpoint(ip, node), "hints": told}


def test_traffic_stays_near_where_all_endpoints_say_for_whom_they_are() -> None:
    here = hinted("10.244.1.2", "node-1", forZones=["a"], forNodes=["node-1"])
    near = hinted("10.244.2.2", "node-2", forZones=["a"], forNodes=["node-2"])
    far = hinted("10.244.3.2", "node-3", forZones=["b"])

    def used(node: str, zone: str, *ends: Any) -> list[str]:
        (entry,) = build_table([service()], [endpoint_slice(*ends)], node, zone).values()
        return [each.ip for each in entry.endpoints]

    assert used("node-1", "a", here, near) == ["10.244.1.2"], "by node"
    assert used("node-1", "a", here, near, far) == ["10.244.1.2", "10.244.2.2"], "by zone"
    assert used("node-9", "c", here, near, far) == ["10.244.1.2", "10.244.2.2", "10.244.3.2"]
    assert len(used("node-1", "a", here, endpoint("10.244.4.2"))) == 2, "one without hints"
    assert len(used("node-9", "", here, far)) == 2, "a node without a zone"


def test_policy_local_takes_no_notice_of_hints() -> None:
    here = hinted("10.244.1.2", "node-1", forZones=["b"])
    near = hinted("10.244.2.2", "node-2", forZones=["a"])
    local = service(internalTrafficPolicy="Local")
    (entry,) = build_table([local], [endpoint_slice(here, near)], "node-1", "a").values()
    assert [each.ip for each in entry.cluster_endpoints] == ["10.244.1.2"]


def test_each_family_has_its_own_entry() -> None:
    dual = service(
        clusterIPs=["10.96.0.10", "fd00:10:96::a"],
        externalIPs=["192.0.2.1", "2001:db8::1"],
        type="LoadBalancer",
        loadBalancerSourceRanges=["2001:db8::/32"],
    )
    dual["status"] = {"loadBalancer": {"ingress": [{"ip": "2001:db8::9"}]}}
    six = {**endpoint_slice(endpoint("fd00:10:244:1::2"), suffix="6"), "addressType": "IPv6"}
    table = build_table([dual], [endpoint_slice(endpoint("10.244.1.2")), six], "node-1")
    four, other = table["default/web:http", "TCP", IPV4], table["default/web:http", "TCP", IPV6]
    assert [str(each) for each in four.endpoints] == ["10.244.1.2:8080"]
    assert [str(each) for each in other.endpoints] == ["[fd00:10:244:1::2]:8080"]
    assert (four.external_ips, four.source_ranges) == (("192.0.2.1",), ())
    assert other.external_ips == ("2001:db8::1", "2001:db8::9")
    assert other.source_ranges == ("2001:db8::/32",)


def test_events_lead_to_what_a_comparison_finds() -> None:
    services = [service(f"s{i}", f"10.96.0.{i}") for i in range(3)]
    one = endpoint_slice(endpoint("10.244.1.2"), name="s1")
    moved = endpoint_slice(endpoint("10.244.1.2"), name="s2")
    moved["metadata"]["name"] = one["metadata"]["name"]
    builder = TableBuilder("node-1")
    for each in reversed(services):
        builder.service_changed(None, each)
    builder.slice_changed(None, one)
    assert list(builder.table().items()) == list(build_table(services, [one], "node-1").items())
    builder.slice_changed(one, moved)
    assert builder.table() == build_table(services, [moved], "node-1")
    builder.slice_changed(moved, None)
    builder.service_changed(services[0], None)
    assert builder.table() == build_table(services[1:], [], "node-1")


def test_a_service_that_needs_too_many_rules_is_left_out() -> None:
    ports = [{"name": f"p{n}", "port": n} for n in range(1, 1_000)]
    huge = service("huge", ports=ports, externalIPs=[f"192.0.2.{n}" for n in range(250)])
    builder = TableBuilder("node-1")
    assert [each.name for each in builder.build([service(), huge], []).values()] == ["web"]
    assert [*builder.problems.values()] == ["service default/huge needs more than 200000 rules"]
    builder.build([service("huge")], [])
    assert not builder.problems


def test_the_api_balancer_replaces_only_the_endpoints_of_the_kubernetes_service():
    spec = {"clusterIP": "10.96.0.1", "ports": [{"name": "https", "port": 443}]}
    services = [
        {"metadata": {"namespace": namespace, "name": "kubernetes"}, "spec": spec}
        for namespace in ("default", "other")
    ]
    balancer = Endpoint("10.89.0.1", 6443)
    table = TableBuilder("node-1", api_balancer=balancer).build(services, [])
    assert [each.cluster_endpoints for each in table.values()] == [(balancer,), ()]
