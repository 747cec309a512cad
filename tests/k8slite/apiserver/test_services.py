"""IP families and cluster IPs of Services, on single-stack and dual-stack clusters."""

from __future__ import annotations

import ipaddress
from typing import Any

import pytest

from k8slite.apiserver.server import Apiserver
from k8slite.apiserver.strategies.ip_families import settle_families
from tests.k8slite.apiserver.support import Session, open_session, open_test_apiserver

SERVICES = "/api/v1/namespaces/default/services"
CIDRS = "/apis/networking.k8s.io/v1/servicecidrs"
BOTH = "10.1.0.0/24,fd00:10:1::/112"
MERGE = "application/merge-patch+json"
FOUR, SIX = (ipaddress.ip_network(each) for each in BOTH.split(","))


async def post(session: Session, name: str, **spec: Any) -> tuple[int, Any]:
    made = {"ports": [{"port": 80}], "selector": {"a": "b"}, **spec}
    return await session.call("POST", SERVICES, {"metadata": {"name": name}, "spec": made})


def families(answer: Any) -> tuple[Any, ...]:
    """The policy, the families, and the families of the addresses."""
    spec = answer["spec"]
    found = [
        "None" if ip == "None" else f"IPv{ipaddress.ip_address(ip).version}"
        for ip in spec["clusterIPs"]
    ]
    assert spec["clusterIP"] == spec["clusterIPs"][0]
    return spec["ipFamilyPolicy"], spec["ipFamilies"], found


async def test_a_cluster_of_both_families() -> None:
    async with open_test_apiserver(service_cidr=BOTH) as server, open_session(server) as session:
        _, plain = await post(session, "plain")
        assert families(plain) == ("SingleStack", ["IPv4"], ["IPv4"])
        _, six = await post(session, "six", ipFamilies=["IPv6"])
        assert families(six) == ("SingleStack", ["IPv6"], ["IPv6"])
        for policy in ("PreferDualStack", "RequireDualStack"):
            _, dual = await post(session, policy.lower(), ipFamilyPolicy=policy)
            assert families(dual) == (policy, ["IPv4", "IPv6"], ["IPv4", "IPv6"])
            assert ipaddress.ip_address(dual["spec"]["clusterIPs"][1]) in SIX
        wish = {"ipFamilyPolicy": "PreferDualStack", "ipFamilies": ["IPv6"]}
        _, first = await post(session, "six-first", **wish)
        assert families(first) == ("PreferDualStack", ["IPv6", "IPv4"], ["IPv6", "IPv4"])
        _, asked = await post(session, "asked", clusterIP="fd00:10:1::77")
        assert asked["spec"]["clusterIPs"] == ["fd00:10:1::77"]
        status, taken = await post(session, "taken", clusterIP="fd00:10:1::77")
        assert (status, "already allocated" in taken["message"]) == (422, True)
        status, wrong = await post(session, "wrong", ipFamilies=["IPv4", "IPv6"])
        assert "when multiple ipFamilies are specified" in wrong["message"]
        _, headless = await post(session, "h", clusterIP="None", ipFamilyPolicy="PreferDualStack")
        assert families(headless) == ("PreferDualStack", ["IPv4", "IPv6"], ["None"])
        _, ranges = await session.call("GET", "/apis/networking.k8s.io/v1/servicecidrs/kubernetes")
        assert ranges["spec"]["cidrs"] == BOTH.split(",")


async def test_from_one_family_to_both_and_back() -> None:
    async with open_test_apiserver(service_cidr=BOTH) as server, open_session(server) as session:
        _, made = await post(session, "web")
        path = f"{SERVICES}/web"

        async def patch(**spec: Any) -> Any:
            return await session.call("PATCH", path, {"spec": spec}, content_type=MERGE)

        _, dual = await patch(ipFamilyPolicy="PreferDualStack")
        assert families(dual) == ("PreferDualStack", ["IPv4", "IPv6"], ["IPv4", "IPv6"])
        assert dual["spec"]["clusterIP"] == made["spec"]["clusterIP"]
        second = dual["spec"]["clusterIPs"][1]
        _, again = await patch(sessionAffinity="ClientIP")
        assert again["spec"]["clusterIPs"] == dual["spec"]["clusterIPs"]
        status, refused = await patch(clusterIPs=[made["spec"]["clusterIP"]], ipFamilies=["IPv4"])
        assert status == 422
        assert "must be set to 'SingleStack' when releasing" in refused["message"]
        _, single = await patch(ipFamilyPolicy="SingleStack")
        assert families(single) == ("SingleStack", ["IPv4"], ["IPv4"])
        status, _ = await post(session, "next", clusterIP=second)
        assert status == 201, "it was given back"


async def test_a_cluster_of_one_family(session: Session) -> None:
    _, prefers = await post(session, "prefers", ipFamilyPolicy="PreferDualStack")
    assert families(prefers) == ("PreferDualStack", ["IPv4"], ["IPv4"])
    status, refused = await post(session, "requires", ipFamilyPolicy="RequireDualStack")
    assert status == 422
    assert "this cluster is not configured for dual-stack services" in refused["message"]
    status, refused = await post(session, "six", ipFamilies=["IPv6"])
    assert 'spec.ipFamilies[0]: Invalid value: "IPv6": not configured' in refused["message"]
    _, free = await post(session, "free", clusterIP="None", selector=None)
    assert families(free) == ("RequireDualStack", ["IPv4", "IPv6"], ["None"])


async def test_addresses_are_of_any_range_that_is_ready() -> None:
    own = "10.1.0.0/29"  # five addresses, in addition to that of `kubernetes`
    async with open_test_apiserver(service_cidr=own) as server, open_session(server) as session:
        status, refused = await post(session, "early", clusterIP="10.9.0.3")
        text = "failed to allocate IP 10.9.0.3: the provided network does not match the current"
        assert (status, text in refused["message"]) == (422, True)
        more = {"metadata": {"name": "more"}, "spec": {"cidrs": ["10.9.0.0/29"]}}
        await session.call("POST", CIDRS, more)
        status, _ = await post(session, "asked", clusterIP="10.9.0.3")
        assert status == 201
        for nobodys in ("10.9.0.0", "10.9.0.7"):
            status, refused = await post(session, "edge", clusterIP=nobodys)
            assert f"provided IP {nobodys} is not in the valid range" in refused["message"]
        made = [(await post(session, f"s{number}"))[1] for number in range(6)]
        found = [ipaddress.ip_address(each["spec"]["clusterIP"]) for each in made]
        assert sum(ip in ipaddress.ip_network(own) for ip in found) == 5
        assert sum(ip in ipaddress.ip_network("10.9.0.0/29") for ip in found) == 1
        ready = {"type": "Ready", "status": "False", "reason": "Terminating", "message": ""}
        ready["lastTransitionTime"] = "2026-01-01T00:00:00Z"
        body = {"status": {"conditions": [ready]}}
        await session.call("PATCH", f"{CIDRS}/more/status", body, content_type=MERGE)
        status, refused = await post(session, "late")
        assert (status, "range is full" in refused["message"]) == (500, True)


def test_a_preference_is_not_taken_up_because_the_cluster_has_changed() -> None:
    old = {
        "clusterIP": "10.1.0.9",
        "clusterIPs": ["10.1.0.9"],
        "ipFamilies": ["IPv4"],
        "ipFamilyPolicy": "PreferDualStack",
    }
    new = {**old, "ipFamilies": ["IPv4"], "sessionAffinity": "ClientIP"}
    assert settle_families(new, old, ["IPv4", "IPv6"]) == []
    assert new["ipFamilies"] == ["IPv4"]


async def test_a_dry_run_takes_no_port(session: Session) -> None:
    """The response shows a port that is not allocated, as with kube-apiserver."""
    ports = [{"name": name, "port": port} for name, port in (("a", 80), ("b", 81))]
    body = {"metadata": {"name": "dry"}, "spec": {"type": "NodePort", "ports": ports}}
    path = "/api/v1/namespaces/default/services?dryRun=All"
    _, answer = await session.call("POST", path, body)
    assert [port["nodePort"] for port in answer["spec"]["ports"]] == [32769, 32770]


async def test_ports_of_nodes_go_with_the_type_that_needs_them(session: Session) -> None:
    ports = [{"name": name, "port": port} for name, port in (("a", 80), ("b", 81))]
    _, made = await post(session, "a", type="NodePort", ports=ports)
    path = "/api/v1/namespaces/default/services/a"
    unused = min({30000, 30001, 30002} - {port["nodePort"] for port in made["spec"]["ports"]})
    made["spec"]["type"], kept = "ClusterIP", made["spec"]["ports"][:1]
    made["spec"]["ports"] = [{**kept[0], "nodePort": unused}]
    status, _ = await session.call("PUT", path, made)
    assert status == 422  # this port was requested explicitly
    made["spec"]["ports"] = kept
    status, changed = await session.call("PUT", path, made)
    assert (status, "nodePort" in changed["spec"]["ports"][0]) == (200, False)


async def test_what_a_service_no_longer_needs_is_dropped(session: Session) -> None:
    _, made = await post(session, "s", type="LoadBalancer", externalTrafficPolicy="Local")
    assert made["spec"]["healthCheckNodePort"]
    status = {"status": {"loadBalancer": {"ingress": [{"ip": "192.0.2.1"}]}}}
    path = f"{SERVICES}/s"
    await session.call("PATCH", f"{path}/status", status, content_type=MERGE)
    outer: dict[str, Any] = {"externalIPs": ["192.0.2.2"]}
    for change, policy, balanced in (
        ({"externalTrafficPolicy": "Cluster"}, "Cluster", True),
        ({"type": "ClusterIP"}, None, False),
        (outer, "Cluster", False),
        ({"externalIPs": None}, None, False),
    ):
        code, new = await session.call("PATCH", path, {"spec": change}, content_type=MERGE)
        assert code == 200, new
        assert new["spec"].get("externalTrafficPolicy") == policy
        assert "healthCheckNodePort" not in new["spec"]
        assert bool(new["status"]["loadBalancer"]) == balanced


async def test_node_ports_are_kept_by_the_name_of_their_port(session: Session) -> None:
    ports = [{"name": "a", "port": 80}, {"name": "b", "port": 81}]
    _, made = await post(session, "s", type="LoadBalancer", ports=ports)
    first, second = (port["nodePort"] for port in made["spec"]["ports"])
    changed = [{"name": "a", "port": 8080}, {"name": "b", "port": 81}]
    moved = [{"name": "a", "port": 80, "nodePort": second}, {"name": "b", "port": 81}]
    for spec, expected in (
        ({"ports": changed}, {first, second}),
        ({"ports": changed, "allocateLoadBalancerNodePorts": False}, {None}),
    ):
        _, new = await session.call("PATCH", f"{SERVICES}/s", {"spec": spec}, content_type=MERGE)
        assert {port.get("nodePort") for port in new["spec"]["ports"]} == expected
    spec = {"ports": moved, "allocateLoadBalancerNodePorts": True}
    _, new = await session.call("PATCH", f"{SERVICES}/s", {"spec": spec}, content_type=MERGE)
    a, b = (port["nodePort"] for port in new["spec"]["ports"])
    assert a == second != b


async def test_the_protocols_of_a_port_share_a_node_port(session: Session) -> None:
    ports = [{"name": each.lower(), "port": 53, "protocol": each} for each in ("TCP", "UDP")]
    body = {"metadata": {"name": "dns"}, "spec": {"type": "NodePort", "ports": ports}}
    _, made = await session.call("POST", "/api/v1/namespaces/default/services", body)
    assert len({port["nodePort"] for port in made["spec"]["ports"]}) == 1


async def test_a_port_is_free_as_soon_as_its_deletion_is_answered(
    server: Apiserver, session: Session, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The mirror gets no events here until somebody waits for them."""
    mirror, late = server.core.watch_cache, []
    apply, wait_fresh = mirror._apply, mirror.wait_fresh

    async def catch_up() -> int:
        while late:
            apply(late.pop(0))
        with monkeypatch.context() as patch:
            patch.setattr(mirror, "_apply", apply)
            return await wait_fresh()

    monkeypatch.setattr(mirror, "_apply", late.append)
    monkeypatch.setattr(mirror, "wait_fresh", catch_up)
    path = "/api/v1/namespaces/default/services"
    spec = {"type": "NodePort", "ports": [{"port": 80, "nodePort": 30080}]}
    for name in "ab":
        assert (await session.call("POST", path, {"metadata": {"name": name}, "spec": spec}))[
            0
        ] == 201
        assert (await session.call("DELETE", f"{path}/{name}"))[0] == 200


@pytest.mark.parametrize(("size", "static"), [(16, 0), (17, 16), (64, 16), (640, 20)])
async def test_automatic_node_ports_use_the_static_band_last(size: int, static: int) -> None:
    async with (
        open_test_apiserver(node_port_first=30000, node_port_last=29999 + size) as server,
        open_session(server) as session,
    ):
        allocated = []
        for start in range(0, size, 40):
            ports = [{"name": f"p{n}", "port": n + 1} for n in range(size)[start : start + 40]]
            _, service = await post(session, f"s{start}", type="NodePort", ports=ports)
            allocated += [port["nodePort"] - 30000 for port in service["spec"]["ports"]]
        assert sorted(allocated[: size - static]) == list(range(static, size))
        assert sorted(allocated[size - static :]) == list(range(static))
