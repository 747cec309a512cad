"""The workload of `bench churn`, which imitates one operator test and its cleanup.

Each test has a namespace and a definition of its own, with names and rules that no other test has,
so that nothing which the cluster remembers about one test helps with the next.
"""

from __future__ import annotations

import json
import time
from collections.abc import Callable
from contextlib import closing
from typing import Any, Final

from k8slite.bench.clusters import JSON, Api
from raftkv.bench.processes import BenchFailed

DEFINITIONS: Final = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
MERGE: Final = "application/merge-patch+json"
APPLY: Final = "application/apply-patch+yaml"
OBJECTS: Final = 16
"""Custom objects of a test. Each owns a ConfigMap."""
SECTIONS, FIELDS = 12, 10
"""They make a definition of 30 kB."""
PATIENCE_SECONDS: Final = 120.0
LOOK_SECONDS: Final = 0.5
ATTEMPTS: Final = 30


class _Session:
    """A connection for one test, so each test uses one API server and tests spread over all."""

    def __init__(self, api: Api) -> None:
        self._connection = api.connect()

    def close(self) -> None:
        self._connection.close()

    def fetch(self, method: str, path: str, body: Any = None, kind: str = JSON) -> bytes | None:
        """The body of the response; None if a GET finds nothing."""
        sent = None if body is None else json.dumps(body)
        for _ in range(ATTEMPTS):
            self._connection.request(method, path, sent, {"Content-Type": kind})
            answer = self._connection.getresponse()
            data = answer.read()
            if answer.status not in (429, 503):  # on a busy machine; as clients do, try again
                break
            time.sleep(1)
        if answer.status == 404 and method == "GET":
            return None
        if answer.status >= 300:
            raise BenchFailed(f"{method} {path}: {answer.status} {data[:200]!r}")
        return data

    def wait(self, path: str, done: Callable[[Any], bool]) -> None:
        """Wait until `done` accepts the object, which is None if it does not exist."""
        deadline = time.monotonic() + PATIENCE_SECONDS
        while not done(json.loads(self.fetch("GET", path) or "null")):
            if time.monotonic() > deadline:
                raise BenchFailed(f"{path} did not settle within {PATIENCE_SECONDS:.0f} s")
            time.sleep(LOOK_SECONDS)


def revision(api: Api) -> int:
    """The store's revision."""
    with closing(_Session(api)) as session:
        found = session.fetch("GET", "/api/v1/namespaces?limit=1")
    return int(json.loads(found or "")["metadata"]["resourceVersion"])


def run_test(api: Api, number: int) -> None:
    """Run one test, and wait until its objects are gone. Raises BenchFailed and OSError."""
    name = f"churn-{number}"
    group = f"{name}.example.com"
    namespace, definition = f"/api/v1/namespaces/{name}", f"{DEFINITIONS}/widgets.{group}"
    deployments = f"/apis/apps/v1/namespaces/{name}/deployments"
    with closing(_Session(api)) as session:
        session.fetch("POST", "/api/v1/namespaces", {"metadata": {"name": name}})
        session.fetch("POST", DEFINITIONS, _definition(group, number))
        session.fetch("POST", deployments, _deployment())
        session.wait(f"/apis/{group}/v1", lambda found: found is not None)
        for path in ("/apis", "/openapi/v3", f"/openapi/v3/apis/{group}/v1", "/openapi/v2"):
            session.fetch("GET", path)
        widgets = f"/apis/{group}/v1/namespaces/{name}/widgets"
        for index in range(OBJECTS):
            _reconcile(session, widgets, namespace, _widget(group, index))
        session.fetch("GET", f"{widgets}?labelSelector=app%3Dwidget")
        session.wait(f"{deployments}/web", lambda found: "readyReplicas" in found["status"])
        session.fetch("DELETE", definition)
        session.fetch("DELETE", namespace)
        for path in (definition, namespace):
            session.wait(path, lambda found: found is None)


def _reconcile(session: _Session, widgets: str, namespace: str, widget: dict[str, Any]) -> None:
    """Apply a custom object, and do what its operator would."""
    name = widget["metadata"]["name"]
    path = f"{widgets}/{name}"
    made = json.loads(session.fetch("PATCH", f"{path}?fieldManager=test", widget, APPLY) or "")
    owner = {key: widget[key] for key in ("apiVersion", "kind")}
    owner |= {"name": name, "uid": made["metadata"]["uid"]}
    metadata = {"name": name, "ownerReferences": [owner]}
    settings = {"metadata": metadata, "data": {"settings": f"{name} = on\n" * 150}}
    session.fetch("POST", f"{namespace}/configmaps", settings)
    for step in (1, 2):
        session.fetch("PATCH", path, {"spec": {"replicas": step + 1}}, MERGE)
        session.fetch("PATCH", f"{path}/status", {"status": {"step": step}}, MERGE)
        change = {"data": {"step": str(step)}}
        session.fetch("PATCH", f"{namespace}/configmaps/{name}", change, MERGE)


def _definition(group: str, number: int) -> dict[str, Any]:
    text = f"A setting of {group}, with a description as long as those of real operators. " * 2
    field = {"type": "string", "maxLength": 63, "description": text}
    section = {"type": "object", "properties": {f"field{n}": field for n in range(FIELDS)}}
    spec = {
        "type": "object",
        "properties": {
            "replicas": {"type": "integer", "default": 1},
            **{f"section{n}": section for n in range(SECTIONS)},
        },
        "x-kubernetes-validations": [{"rule": f"self.replicas <= {100 + number}"}],
    }
    status = {"type": "object", "properties": {"step": {"type": "integer"}}}
    schema = {"type": "object", "properties": {"spec": spec, "status": status}}
    version = {"name": "v1", "served": True, "storage": True, "subresources": {"status": {}}}
    return {
        "metadata": {"name": f"widgets.{group}"},
        "spec": {
            "group": group,
            "scope": "Namespaced",
            "names": {"plural": "widgets", "kind": "Widget"},
            "versions": [{**version, "schema": {"openAPIV3Schema": schema}}],
        },
    }


def _widget(group: str, index: int) -> dict[str, Any]:
    section = {f"field{n}": f"value {n} of widget {index}" for n in range(FIELDS)}
    return {
        "apiVersion": f"{group}/v1",
        "kind": "Widget",
        "metadata": {"name": f"widget-{index}", "labels": {"app": "widget"}},
        "spec": {f"section{n}": section for n in range(3)},
    }


def _deployment() -> dict[str, Any]:
    labels = {"app": "web"}
    pod = {"terminationGracePeriodSeconds": 1, "containers": [{"name": "web", "image": "web"}]}
    template = {"metadata": {"labels": labels}, "spec": pod}
    spec = {"replicas": 2, "selector": {"matchLabels": labels}, "template": template}
    return {"metadata": {"name": "web"}, "spec": spec}
