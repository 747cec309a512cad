"""Metrics: common dashboards and alerts find the names and labels they query."""

from __future__ import annotations

import re

from tests.k8slite.apiserver.support import Session, config_map

MAPS = "/api/v1/namespaces/default/configmaps"
MERGE = "application/merge-patch+json"
APPLY = "application/apply-patch+yaml"
LINE = re.compile(r"(\w+)(?:\{(.*)\})? ([-+.e\d]+)")


async def samples(session: Session) -> dict[str, list[tuple[dict[str, str], float]]]:
    """Labels and value of each sample, by metric name."""
    _, text = await session.call("GET", "/metrics")
    found: dict[str, list[tuple[dict[str, str], float]]] = {}
    for line in str(text).splitlines():
        if not line.startswith("#"):
            match = LINE.fullmatch(line)
            assert match is not None, line
            labels = dict(re.findall(r'(\w+)="([^"]*)"', match[2] or ""))
            found.setdefault(match[1], []).append((labels, float(match[3])))
    return found


async def test_requests_are_counted_by_what_they_are(session: Session) -> None:
    body = config_map("a")
    for method, path, content_type in (
        ("POST", MAPS, ""),
        ("POST", f"{MAPS}?dryRun=All", ""),
        ("PUT", f"{MAPS}/a", ""),
        ("PATCH", f"{MAPS}/a", MERGE),
        ("PATCH", f"{MAPS}/a?fieldManager=m&force=true", APPLY),
        ("GET", f"{MAPS}/a", ""),
        ("GET", MAPS, ""),
        ("GET", "/api/v1/configmaps", ""),
        ("DELETE", f"{MAPS}/a", ""),
        ("DELETE", MAPS, ""),
    ):
        sent = body if method in ("POST", "PUT", "PATCH") else None
        more = {"content_type": content_type} if content_type else {}
        await session.call(method, path, sent, **more)
    found = await samples(session)
    counted = {
        (labels["verb"], labels["scope"], labels["dry_run"], labels["code"]): value
        for labels, value in found["apiserver_request_total"]
        if labels["resource"] == "configmaps"
    }
    assert counted == {
        ("POST", "resource", "", "201"): 1,
        ("POST", "resource", "All", "409"): 1,
        ("PUT", "resource", "", "200"): 1,
        ("PATCH", "resource", "", "200"): 1,
        ("APPLY", "resource", "", "200"): 1,
        ("GET", "resource", "", "200"): 1,
        ("LIST", "namespace", "", "200"): 1,
        ("LIST", "cluster", "", "200"): 1,
        ("DELETE", "resource", "", "200"): 1,
        ("DELETE", "namespace", "", "200"): 1,
    }
    for name in ("apiserver_request_duration_seconds", "apiserver_request_sli_duration_seconds"):
        buckets = {
            labels["le"]: value
            for labels, value in found[f"{name}_bucket"]
            if (labels["resource"], labels["verb"], labels.get("dry_run", ""))
            == ("configmaps", "PUT", "")
        }
        assert buckets["60"] == buckets["+Inf"] == 1
        assert {"0.05", "1", "5", "30"} <= buckets.keys()


async def test_the_state_of_the_server(session: Session) -> None:
    await session.call("GET", "/api/v1/endpoints")
    found = await samples(session)
    ((old, _),) = found["apiserver_requested_deprecated_apis"]
    assert (old["resource"], old["version"], old["removed_release"]) == ("endpoints", "v1", "")
    at_work = {
        labels["request_kind"]: v for labels, v in found["apiserver_current_inflight_requests"]
    }
    assert at_work == {"mutating": 0, "readOnly": 1}
    assert ({"group": "", "resource": "namespaces"}, 4) in found["apiserver_resource_objects"]
    assert all(value == 0 for _, value in found["aggregator_unavailable_apiservice"])
    assert found["kubernetes_build_info"][0][0]["git_version"].startswith("v1.36")
    assert found["process_resident_memory_bytes"][0][1] > 1e6


async def test_sizes_of_responses_and_times_of_commits(session: Session) -> None:
    await session.call("POST", MAPS, {**config_map("a"), "data": {"k": "v" * 5_000}})
    await session.call("GET", f"{MAPS}/a")
    found = await samples(session)
    sizes = {labels["le"]: value for labels, value in found["apiserver_response_sizes_bucket"]}
    assert (sizes["1000"], sizes["10000"]) == (0, 1)
    created = {"group": "", "operation": "create", "resource": "configmaps"}
    assert (created, 1) in found["etcd_request_duration_seconds_count"]
