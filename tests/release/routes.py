"""Finds the routes of the API server, the kubelet, the store and the dashboard."""

from __future__ import annotations

import http.client
import urllib.error
from collections.abc import Iterator
from contextlib import closing
from types import SimpleNamespace

import trio

from k8slite.apiserver.nonresource.paths import PATHS
from k8slite.lab.tools.dashboard.routes import Routes
from raftkv.etcd.gateway_json import ROUTES
from tests.k8slite.cluster.real import Cluster
from tests.release.record import Fact

# These servers have no list of their paths. Add a new one here.
KUBELET = (
    "/healthz", "/pods", "/runningpods", "/configz", "/logs/", "/stats/summary", "/metrics",
    "/metrics/probes", "/metrics/resource", "/metrics/cadvisor",
)  # fmt: skip
STORE = ("/health", "/livez", "/readyz", "/version", "/metrics")
DASHBOARD = ("/", "/update", "/offers", "/scenario", "/inject", "/heal", "/check")


def offered(cluster: Cluster, etcd: str) -> Iterator[Fact]:
    """Ask a running cluster, and a member of the store that serves etcd's API at this address."""
    servers = {
        "the API server": _of_api(cluster),
        "the kubelet": _of_kubelet(cluster),
        "the store": _of_store(etcd),
        "the dashboard": _of_dashboard(),
    }
    for server, routes in servers.items():
        group = f"$ routes of {server}"
        yield Fact(group)
        yield from (Fact(group, path, f"serves {verbs}") for path, verbs in routes)


def _exists(cluster: Cluster, path: str) -> bool:
    try:
        cluster.text(path)
    except urllib.error.HTTPError as error:
        return error.code != 404
    return True


def _of_api(cluster: Cluster) -> Iterator[tuple[str, str]]:
    yield from ((path, "GET") for path in (*PATHS, "/k8slite/faults") if _exists(cluster, path))
    versions = (each for group in cluster.get("/apis")["groups"] for each in group["versions"])
    for prefix in ("/api/v1", *(f"/apis/{each['groupVersion']}" for each in versions)):
        for resource in cluster.get(prefix)["resources"]:
            yield f"{prefix}/{resource['name']}", " ".join(sorted(resource["verbs"]))


def _of_kubelet(cluster: Cluster) -> Iterator[tuple[str, str]]:
    for path in KUBELET:
        if _exists(cluster, f"/api/v1/nodes/node-1/proxy{path}"):
            yield path, "GET"


def _of_store(address: str) -> Iterator[tuple[str, str]]:
    yield from ((path, "POST") for path in (*ROUTES, *ROUTES.values()))
    for path in STORE:
        with closing(http.client.HTTPConnection(address, timeout=60)) as connection:
            connection.request("GET", path)
            with connection.getresponse() as response:
                if response.status != 404:
                    yield path, "GET"


def _of_dashboard() -> Iterator[tuple[str, str]]:
    """It answers a wrong method with the right one, and needs no cluster for that."""
    unused = dict.fromkeys(("cluster", "named", "feed", "nemesis", "now", "template"))
    routes, headers = Routes(token="t", **unused), {b"host": b"localhost"}
    for path in DASHBOARD:
        request = SimpleNamespace(method="PUT", path=path, headers=headers, query={"token": "t"})
        answer = trio.run(routes.handle, request)
        if answer.status == 405:
            yield path, " ".join(each for each in ("GET", "POST") if each in answer.body.decode())
