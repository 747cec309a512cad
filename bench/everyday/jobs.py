"""The work that is measured. Each function prepares its jobs, and runs each in a `timed` block."""

from __future__ import annotations

import json
import time
from collections.abc import Callable
from contextlib import AbstractContextManager, ExitStack
from typing import Final

from bench.everyday import objects
from bench.everyday.clients import Clients, wait_until
from bench.everyday.objects import NUMBER, TEXT, config_maps, list_schema, named, object_schema
from raftkv.bench.processes import BenchFailed

Timed = Callable[[str], AbstractContextManager[None]]
WATCHERS: Final = 50
UPDATES: Final = 300


def short(clients: Clients, timed: Timed) -> None:
    with timed("do nothing for 5 s"):
        time.sleep(5)
    with timed("get pods, 50 times"):
        clients.repeat(50, "kubectl get pods")


def apply(clients: Clients, timed: Timed) -> None:
    other = clients.in_new_namespace("server-side")
    with timed("apply 300 objects, client-side"):
        clients.send("apply", objects.applications(60))
    with timed("apply 300 objects, server-side"):
        other.send("apply --server-side", objects.applications(60))


def helm(clients: Clients, timed: Timed) -> None:
    templates = clients.directory / "chart/templates"
    templates.mkdir(parents=True)
    (templates.parent / "Chart.yaml").write_text("{apiVersion: v2, name: chart, version: 1.0.0}")
    documents = map(json.dumps, objects.applications(20, "v{{ .Release.Revision }}"))
    (templates / "all.yaml").write_text("\n---\n".join(documents))
    for verb, arguments in (("install", "r chart"), ("upgrade", "r chart"), ("uninstall", "r")):
        with timed(f"helm {verb}, 100 objects"):
            clients.run(f"helm {verb} {arguments}")


def pods(clients: Clients, timed: Timed) -> None:
    spec = {"completions": 30, "parallelism": 10, "template": {"spec": objects.pod_spec("true")}}
    with timed("run a Job with 30 completions"):
        clients.send("create", [named("batch/v1", "Job", "work", spec=spec)])
        clients.run("kubectl wait --for=condition=Complete --timeout=3m job/work")
    clients.send("create", [objects.deployment("web", 10)])
    clients.run("kubectl rollout status deployment/web")
    with timed("roll out 10 pods"):
        clients.run("kubectl set env deployment/web VERSION=2")
        clients.run("kubectl rollout status deployment/web")
    clients.run("kubectl delete deployment/web --cascade=foreground")


def logs(clients: Clients, timed: Timed) -> None:
    # A kubelet would rotate a log of more than 10 MiB.
    scripts = {"long": f"yes {'x' * 199} | head -n 40000", "short": "seq 150000"}
    for name, script in scripts.items():
        clients.send("create", [named("v1", "Pod", name, spec=objects.pod_spec(script))])
    clients.run("kubectl wait --for=jsonpath={.status.phase}=Succeeded --timeout=1m pods --all")
    with timed("read a log of 8 MB, 13 times"):
        sizes = {len(clients.run("kubectl logs long")) for _ in range(13)}
    with timed("read 150,000 lines with timestamps, 5 times"):
        lines = {clients.run("kubectl logs short --timestamps").count(b"\n") for _ in range(5)}
    if (sizes, lines) != ({8_000_000}, {150_000}):
        raise BenchFailed(f"the logs are incomplete: {sizes} bytes and {lines} lines")


def cel(clients: Clients, timed: Timed) -> None:
    port = object_schema({"name": TEXT, "port": NUMBER})
    rule = object_schema(
        {"min": NUMBER, "max": NUMBER, "ports": list_schema(port, 16)},
        "self.min <= self.max",
        "self.ports.all(p, p.port > 0 && p.name.matches('^[a-z0-9]+$'))",
        "self.ports.all(p, self.ports.exists_one(q, q.name == p.name))",
    )
    route = object_schema(
        {"name": TEXT, "host": TEXT, "port": NUMBER},
        "self.port > 0 && self.host.matches('^[a-z0-9.]+$')",
    )
    keyed = {"x-kubernetes-list-type": "map", "x-kubernetes-list-map-keys": ["name"]}
    routes = list_schema(route | {"required": ["name"]}, 1000) | keyed
    unique = list_schema(TEXT, 200, "self.all(a, self.exists_one(b, a == b))")
    table = object_schema({"routes": routes, "unique": unique})
    group = "cel.example.com"
    clients.install([objects.definition("Rule", group, rule)])
    clients.install([objects.definition("Table", group, table)])
    time.sleep(3)  # kube-apiserver delays the first writes of a new kind.

    spec = {"min": 1, "max": 2, "ports": [{"name": f"p{n}", "port": 80 + n} for n in range(8)]}
    rules = [named(f"{group}/v1", "Rule", f"r{n}", spec=spec) for n in range(500)]
    with timed("create 500 resources with CEL rules"):
        clients.send_in_parallel("create", rules)

    def routes_to(port: int) -> dict[str, object]:
        hosts = [{"name": f"r{n}", "host": f"h{n}.example.com", "port": port} for n in range(1000)]
        return named(f"{group}/v1", "Table", "routes", spec={"routes": hosts})

    with timed("apply a list of 1,000 items, 10 times"):
        clients.send("apply --server-side", [routes_to(80 + n) for n in range(10)])
    names = {"unique": [f"n{n}" for n in range(200)]}
    tables = [named(f"{group}/v1", "Table", f"u{n}", spec=names) for n in range(20)]
    with timed("compare 200 by 200 items in CEL, 20 times"):
        clients.send("create", tables)


def watch(clients: Clients, timed: Timed) -> None:
    clients.send("create", config_maps(1))
    events = clients.directory / "events"
    query = "watch=1&resourceVersion=0&labelSelector=shard"
    command = f"kubectl get --raw /api/v1/namespaces/{clients.namespace}/configmaps?{query}"

    def wait_for_events(each: int) -> None:
        wait_until("the watchers", lambda: events.read_bytes().count(b"\n") >= WATCHERS * each)

    with ExitStack() as stack:
        output = stack.enter_context(events.open("ab"))
        for _ in range(WATCHERS):
            watcher = stack.enter_context(clients.start(command, output.fileno()))
            stack.callback(watcher.kill)
        wait_for_events(1)
        updates = [config_maps(1, seed=1 + number)[0] for number in range(UPDATES)]
        with timed(f"send {UPDATES} updates to {WATCHERS} watchers"):
            clients.send("apply --server-side --force-conflicts", updates)
            wait_for_events(1 + UPDATES)


def garbage(clients: Clients, timed: Timed) -> None:
    uid = clients.run("kubectl create configmap owner -o jsonpath={.metadata.uid}").decode()
    owner = {"apiVersion": "v1", "kind": "ConfigMap", "name": "owner", "uid": uid}
    clients.send_in_parallel("create", config_maps(500, ownerReferences=[owner]))
    path = f"/api/v1/namespaces/{clients.namespace}/configmaps?labelSelector=shard&limit=1"

    def are_gone() -> bool:
        return not json.loads(clients.run(f"kubectl get --raw {path}"))["items"]

    with timed("collect 500 dependents"):
        clients.run("kubectl delete configmap owner")
        wait_until("the garbage collector", are_gone)


def lists(clients: Clients, timed: Timed) -> None:
    namespaces = [clients.in_new_namespace(f"list{number}") for number in range(3)]
    with timed("create 3,000 ConfigMaps"):
        for each in namespaces:
            each.send_in_parallel("create --validate=false", config_maps(1000))
    for form, flags, times in (
        ("as a table", "", 10),
        ("as YAML", "-o yaml", 3),
        ("by label", "-l shard=7", 30),
    ):
        with timed(f"list them {form}, {times} times"):
            clients.repeat(times, f"kubectl get configmaps --all-namespaces {flags}")
    with timed("delete a namespace with 1,000 objects"):
        clients.run("kubectl delete namespace list0")


def large(clients: Clients, timed: Timed) -> None:
    maps = config_maps(30, 900_000)
    with timed("create 30 objects of 900 kB"):
        clients.send("create", maps)
    with timed("list these large objects"):
        clients.run("kubectl get configmaps -o json")


def schemas(clients: Clients, timed: Timed) -> None:
    groups = [f"big{number}.example.com" for number in range(10)]
    with timed("install 10 CRDs of 300 kB"):
        clients.install([objects.definition("Big", g, objects.large_schema()) for g in groups])
    time.sleep(3)  # kube-apiserver delays the first writes of a new kind.
    with timed("apply a first resource of five of them"):
        for group in groups[:5]:
            clients.send("apply", [named(f"{group}/v1", "Big", "b", spec={"part0": {}})])
    with timed("explain the other five"):
        for group in groups[5:]:
            clients.run(f"kubectl explain bigs.spec.part1 --api-version={group}/v1")
    with timed("explain with OpenAPI v2, 3 times"):
        clients.repeat(3, "kubectl explain pods.spec --output=plaintext-openapiv2")
    with timed("do nothing for 5 s, afterwards"):
        time.sleep(5)


GROUPS: Final = {
    each.__name__: each
    for each in (short, apply, helm, pods, logs, cel, watch, garbage, lists, large, schemas)
}
