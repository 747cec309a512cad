"""The request follows from the manifests, and dependencies are rolled too."""

import json
from types import SimpleNamespace

import attrs
import pytest
import yaml

from k8slite.cli.main import main
from k8slite.lab.kits.service.suite.request import complete_request
from k8slite.lab.kits.service.suite.scenarios import plan_tests
from k8slite.lab.kits.service.suite.survey import misses_pods
from k8slite.lab.objects.routes import routes_to
from k8slite.lab.objects.templates import Template
from k8slite.lab.workloads.http import HttpLoad
from tests.k8slite.lab.kits.service.suite.test_plans import deployed
from tests.k8slite.lab.kits.service.suite.test_simulated import LABELS, POD, manifests
from tests.k8slite.lab.workloads.test_http import Server

HTTPS = {"httpGet": {"port": "main", "scheme": "HTTPS"}}
GRPC = {"grpc": {"port": 8080}}


def named(version, kind, name="web", **spec):
    metadata = {"name": name, "namespace": "default"}
    return {"apiVersion": version, "kind": kind, "metadata": metadata, "spec": spec}


def ingress(*places, service="web", **spec):
    backend = {"service": {"name": service, "port": {"number": 80}}}
    entry = {"pathType": "ImplementationSpecific", "backend": backend}
    rules = [{"host": host, "http": {"paths": [{"path": path, **entry}]}} for host, path in places]
    return named("networking.k8s.io/v1", "Ingress", rules=rules, **spec)


def http_route(**spec):
    rule = {"matches": [{"path": {"value": "/r"}}], "backendRefs": [{"name": "web", "port": 80}]}
    return named("gateway.networking.k8s.io/v1", "HTTPRoute", **{"rules": [rule], **spec})


PROXY = named(
    "v1",
    "Service",
    "proxy",
    ports=[{"name": f"p{n}", "port": n, "targetPort": n} for n in (9000, 80, 443)],
)


def request(given, port=None, probe=None, route=None):
    ports = [{"port": 80, "targetPort": 8080, **(port or {})}]
    service = named("v1", "Service", selector=LABELS, ports=ports)
    container = {"ports": [{"name": "main", "containerPort": 8080}], "livenessProbe": probe}
    pods = [Template(service, LABELS, {"containers": [container]}, 1)]
    routes = routes_to("default/web", [route] if route else [])
    proxy = PROXY if "via" in given else None
    return complete_request({"service": "web", **given}, service, proxy, pods, routes)


@pytest.mark.parametrize(
    ("given", "port", "probe", "protocol"),
    [
        ({}, {"appProtocol": "HTTPS"}, None, "https"),
        ({}, {"name": "https"}, None, None),
        ({}, {}, HTTPS, "https"),
        ({}, {"targetPort": "main", "appProtocol": "kubernetes.io/h2c"}, GRPC, "grpc"),
        ({}, {"targetPort": 9090}, GRPC, None),
        ({}, {}, {"exec": {"command": ["/bin/grpc_health_probe", "-addr=:8080", "-tls"]}}, "grpcs"),
        ({"path": "/x"}, {}, GRPC, None),
        ({"protocol": "http"}, {}, HTTPS, "http"),
        ({"grpcMethod": "a.B/C"}, {}, HTTPS, "grpcs"),
        ({"via": "proxy:80"}, {}, HTTPS, None),
        ({"via": "proxy:443"}, {}, GRPC, "grpcs"),
    ],
)
def test_the_protocol_follows_from_flags_app_protocol_and_probes(given, port, probe, protocol):
    assert request(given, port, probe).get("protocol") == protocol


@pytest.mark.parametrize(
    ("given", "route", "expected"),
    [
        ({}, ingress(("a.io", "/api(/|$)(.*)")), ("proxy:80", ["a.io"], "/api")),
        ({}, ingress(("*.a.io", "/*"), tls=[{}]), ("proxy:443", ["k8slite.a.io"], "/")),
        ({}, ingress(("a.io", "/a"), service="db"), ("proxy:80", [], None)),
        ({"path": "/b/1"}, ingress(("a", "/a"), ("b", "/b")), ("proxy:80", ["b"], "/b/1")),
        ({"headers": {"host": "b"}}, ingress(("a", "/a"), ("b", "/b")), ("proxy:80", ["b"], "/b")),
        ({}, http_route(hostnames=["r.io"]), ("proxy:80", ["r.io"], "/r")),
        ({}, http_route(rules=[1, {"backendRefs": "web"}]), ("proxy:80", [], None)),
    ],
)
def test_the_port_host_and_path_follow_from_the_matching_route(given, route, expected):
    load = request({"via": "proxy", **given}, route=route)
    assert (load["via"], [*load.get("headers", {}).values()], load.get("path")) == expected


@pytest.fixture
def dry_run(tmp_path, capsys):
    def run(objects, *flags):
        (tmp_path / "app.yaml").write_text(yaml.safe_dump_all(objects))
        code = main(["chaos", "service", "web", "-f", str(tmp_path), "--dry-run", *flags])
        return code, "".join(capsys.readouterr())

    return run


def test_bypassed_routes_get_one_warning(dry_run):
    objects = [*manifests(), PROXY, ingress(("a", "/a"), ("b", "/b")), http_route()]
    code, said = dry_run(objects)
    assert (code, said.count("warning:")) == (0, 1)
    assert "bypasses Ingress default/web, HTTPRoute default/web:" in said
    assert "bypasses" not in dry_run(objects, "--via", "proxy")[1]


@pytest.mark.parametrize(
    ("flags", "words"),
    [
        (["--via", "proxi"], "did you mean 'default/proxy'"),
        (["--via", "proxy:1"], "unknown port"),
        (["--via", "web"], "--via: must be the proxy's"),
        (["--grpc-method", "List"], "--grpc-method: must be"),
        (["--grpc-method", "a.B/C", "--protocol", "http"], "--protocol: must be grpc"),
        (["--protocol", "grpc", "--path", "/x"], "--path: does not apply"),
        (["--protocol", "grpc", "--body", "{"], "--body: must be JSON"),
        (["--protocol", "https", "-H", "Host: .a"], "DNS name"),
        (["--status", "101"], "WebSockets"),
        (["-H", "Connection: Upgrade"], "WebSockets"),
    ],
)
def test_a_request_that_cannot_be_sent_is_refused_without_a_cluster(flags, words, dry_run):
    code, said = dry_run([*manifests(), PROXY], *flags)
    assert (code, words in said) == (2, True), said


def test_a_worker_is_told_what_to_do_instead(dry_run):
    assert "If Deployment default/web is a worker" in dry_run(manifests()[1:])[1]


@pytest.mark.parametrize(("forwarded", "misses"), [(200, False), (5, True), (None, False)])
async def test_a_proxy_that_answers_by_itself_is_noticed(
    forwarded, misses, nursery, autojump_clock
):
    proxy = Server(nursery)

    async def raw(*_):
        network = {"rxBytes": 10**6 + forwarded * len(proxy.received)} if forwarded else {}
        summary = {"pods": [{"podRef": {"uid": POD.uid}, "network": network}]}
        return SimpleNamespace(status=200, body=json.dumps(summary))

    load = HttpLoad(service="web", via="proxy")
    assert await misses_pods(load, [POD], SimpleNamespace(raw=raw), proxy) == misses


@pytest.mark.parametrize("kinds", [["dependency"], ["rollout"], ["dependency", "rollout"]])
def test_a_replicated_dependency_is_rolled_once_under_the_services_load(kinds):
    found = attrs.evolve(deployed(), rolled={"default/db": ""})
    *others, test = plan_tests(found, {"service": "web"}, kinds)
    assert (test.name, len(others)) == ("rollout-db", len(kinds))
    assert test.spec["apps"][0]["pods"] == "default/app=db"
    assert test.spec["load"] == [{"http": {"service": "web"}}]
    assert test.spec["expect"] == [{"errors": {"load": "http", "max": "0%"}}]


def test_a_route_gets_its_listeners_host_and_a_match_that_a_plain_get_meets():
    listeners = [{"name": "a", "hostname": "a.example"}, {"name": "b", "hostname": "b.example"}]
    gateway = named("gateway.networking.k8s.io/v1", "Gateway", "edge", listeners=listeners)
    matches = [
        {"path": {"value": "/orders"}, "method": "POST"},
        {"path": {"value": "/list"}, "queryParams": [{"name": "v", "value": "2"}]},
    ]
    rules = [{"matches": matches, "backendRefs": [{"name": "web", "port": 80}]}]
    route = http_route(rules=rules, parentRefs=[{"name": "edge", "sectionName": "b"}])
    first = routes_to("default/web", [route, gateway])[0]
    assert (first.host, first.path) == ("b.example", "/list?v=2")
