"""Records the labels of upstream's metrics: `python -m tests.differential.metrics`.

It sends `REQUESTS` to a real control plane, scrapes its components, and writes `metrics.json`.
`test_metric_labels.py` compares k8slite's metrics with that file.
"""

from __future__ import annotations

import contextlib
import json
import re
import time
from collections.abc import Iterator
from pathlib import Path

import trio

from k8slite.bench.clusters import Api, Cluster
from k8slite.bench.servers import open_kubernetes
from raftkv.bench.processes import BenchFailed

RECORD = Path(__file__).with_name("metrics.json")
PODS = "/api/v1/namespaces/default/pods"
TEMPLATES = "/api/v1/namespaces/default/podtemplates"
SPEC = {"containers": [{"name": "c", "image": "i"}]}
TEMPLATE = {
    "apiVersion": "v1",
    "kind": "PodTemplate",
    "metadata": {"name": "a"},
    "template": {"spec": SPEC},
}
OPEN = ("--authorization-always-allow-paths=/metrics",)
JSON = "application/json"
REQUESTS = (
    ("POST", TEMPLATES, TEMPLATE, JSON),
    ("POST", f"{TEMPLATES}?dryRun=All", TEMPLATE, JSON),
    ("PUT", f"{TEMPLATES}/a", TEMPLATE, JSON),
    ("PATCH", f"{TEMPLATES}/a", {}, "application/merge-patch+json"),
    ("PATCH", f"{TEMPLATES}/a?fieldManager=m", TEMPLATE, "application/apply-patch+yaml"),
    ("GET", f"{TEMPLATES}/a", None, JSON),
    ("GET", TEMPLATES, None, JSON),
    ("GET", f"{TEMPLATES}?fieldSelector=metadata.name%3Da", None, JSON),
    ("GET", f"{TEMPLATES}?watch=1&timeoutSeconds=1", None, JSON),
    ("DELETE", f"{TEMPLATES}/a", None, JSON),
    ("DELETE", TEMPLATES, None, JSON),
    ("GET", f"{PODS}/none/log", None, JSON),
    ("GET", f"{PODS}/none/exec", None, JSON),
    ("POST", f"{PODS}/none/exec", None, JSON),
    ("POST", f"{PODS}/none/attach", None, JSON),
    ("POST", f"{PODS}/none/portforward", None, JSON),
    ("GET", f"{PODS}/none/proxy/path", None, JSON),
    ("GET", "/api/v1/endpoints", None, JSON),
    ("GET", "/livez", None, JSON),
)
SAMPLE = re.compile(r"^(\w+)(?:\{(.*)\})? \S+(?: \d+)?$", re.MULTILINE)


def samples(text: str) -> Iterator[tuple[str, dict[str, str]]]:
    """Yield the name and labels of each sample. A histogram is represented by its `_count`."""
    for name, labels in SAMPLE.findall(text):
        if not name.endswith(("_bucket", "_sum")):
            yield name, dict(re.findall(r'(\w+)="((?:[^"\\]|\\.)*)"', labels))


def label_names(text: str) -> dict[str, str]:
    """Return the label names of each metric."""
    return {
        name: " ".join(sorted(labels))
        for name, labels in samples(text)
        if not name.startswith("go_")
    }


def counted_requests(text: str) -> list[str]:
    """Return the labels under which an API server has counted `REQUESTS`."""
    names = ("verb", "resource", "subresource", "scope", "dry_run", "component")
    streams = ("log", "exec", "attach", "portforward", "proxy", "/livez")
    return sorted({
        ",".join(labels[each] for each in names)
        for name, labels in samples(text)
        if name == "apiserver_request_total"
        and (labels["resource"] == "podtemplates" or labels["subresource"] in streams)
        and (labels["resource"], labels["scope"]) != ("podtemplates", "cluster")  # informers
    })  # fmt: skip


def compare(component: str, text: str) -> set[str]:
    """Check the labels of the metrics that upstream has too, and return their names."""
    ours, theirs = label_names(text), json.loads(RECORD.read_text())[component]
    shared = ours.keys() & theirs.keys()
    different = {name: (ours[name], theirs[name]) for name in shared if ours[name] != theirs[name]}
    assert not different, different
    assert "kubernetes_build_info" in shared
    return shared


def _scrape(cluster: Cluster, component: str) -> str:
    words = Path(f"/proc/{cluster.pids[component]}/cmdline").read_text().split("\0")
    port = int(words[words.index("--secure-port") + 1])
    token = cluster.api.target.token if component == "apiserver" else ""
    return (
        Api(cluster.api.target._replace(port=port, token=token)).fetch("GET", "/metrics").decode()
    )


def _exercise(api: Api) -> None:
    resources = {"cpu": "1", "memory": "1Gi", "pods": "1"}
    node = {"metadata": {"name": "n"}, "status": {"allocatable": resources}}
    api.fetch("POST", "/api/v1/nodes", json.dumps(node).encode())
    for name in ("fits", "waits"):
        pod = {
            "metadata": {"name": name},
            "spec": {**SPEC, "tolerations": [{"operator": "Exists"}]},
        }
        api.fetch("POST", PODS, json.dumps(pod).encode())
    for method, path, body, media in REQUESTS:
        with contextlib.suppress(BenchFailed):
            api.fetch(method, path, None if body is None else json.dumps(body).encode(), media)
    time.sleep(2)  # for the scheduler, and for gauges that are updated every second


async def _record() -> None:
    async with open_kubernetes(
        1, ("scheduler", "controller-manager"), component_options=OPEN
    ) as cluster:
        _exercise(cluster.api)
        texts = {name: _scrape(cluster, name) for name in cluster.pids if "etcd" not in name}
    labels = {name: label_names(text) for name, text in texts.items()}
    queues = re.findall(r'^workqueue_depth{name="(.*)"}', texts["controller-manager"], re.MULTILINE)
    record = {"requests": counted_requests(texts["apiserver"]), "queues": queues, **labels}
    RECORD.write_text(json.dumps(record, indent=0, sort_keys=True) + "\n")


if __name__ == "__main__":
    trio.run(_record)
