"""The loads of `bench api`.

Runs as a separate process (`raftkv.bench.children`). Each line of standard input names a method of
`Load` and its arguments, and is answered by a line with its results.
"""

from __future__ import annotations

import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import orjson

from k8slite.bench.api_watchers import Watcher, follow
from k8slite.bench.connections import JSON, Client, Target, closed_loop, open_clients
from raftkv.bench.children import tell

Results = dict[str, Any]


class Load:
    """The available runs. Each works on the pods of `default`, until `enter` names another."""

    def __init__(self, target: Target) -> None:
        self._target = target
        self._pods = "/api/v1/namespaces/default/pods"

    def _post(self, path: str, body: bytes) -> Results:
        request = self._target.request("POST", path, body)
        return closed_loop(self._target, 1, lambda _, n: None if n else request)

    def _create(self, name: str, mode: str = "production") -> bytes:
        return self._target.request("POST", self._pods, pod(name, mode))

    def enter(self, namespace: str) -> Results:
        """Create a namespace in which pods can be created without any controller."""
        path = f"/api/v1/namespaces/{namespace}"
        self._pods = f"{path}/pods"
        self._post("/api/v1/namespaces", orjson.dumps({"metadata": {"name": namespace}}))
        return self._post(f"{path}/serviceaccounts", b'{"metadata":{"name":"default"}}')

    def create(self, clients: int, seconds: float, distinct: bool = False) -> Results:
        """Create pods with the same spec, as a controller does, or with `distinct` ones."""

        def following(_: Client, number: int) -> bytes:
            return self._create(f"p-{number}", f"mode-{number if distinct else 0}")

        return closed_loop(self._target, clients, following, seconds)

    def fill(self, count: int) -> Results:
        """Create exactly `count` pods."""
        return closed_loop(
            self._target, 32, lambda _, n: self._create(f"p-{n}") if n < count else None
        )

    def get(self, clients: int, seconds: float, count: int) -> Results:
        requests = [self._target.request("GET", f"{self._pods}/p-{n}") for n in range(count)]
        return closed_loop(self._target, clients, lambda _, n: requests[n % count], seconds)

    def get_put(self, clients: int, seconds: float) -> Results:
        """Each client repeatedly reads its own pod, changes a label, and writes it."""
        own: dict[Client, int] = {}

        def turn(client: Client, number: int) -> bytes:
            path = f"{self._pods}/p-{own.setdefault(client, number)}"
            if client.requests % 2 == 0:
                return self._target.request("GET", path)
            obj = orjson.loads(client.body())
            obj["metadata"].setdefault("labels", {})["turn"] = str(number)
            return self._target.request("PUT", path, orjson.dumps(obj))

        found = closed_loop(self._target, clients, turn, seconds)
        return {**found, "per_second": found["per_second"] / 2, "requests": found["requests"] // 2}

    def lists(self, clients: int, seconds: float, accept: str = JSON) -> Results:
        request = self._target.request("GET", f"{self._pods}?resourceVersion=0", accept=accept)
        return closed_loop(self._target, clients, lambda *_: request, seconds)

    def write(self, writers: int, seconds: float) -> Results:
        """Create pods for `watch`. The name of each contains the time of its request."""
        found = closed_loop(
            self._target,
            writers,
            lambda _, n: self._create(f"w-{n}-{time.monotonic_ns()}"),
            seconds,
        )
        self._post(self._pods, pod(f"w-end-{found['requests']}"))
        return found

    def write_at(self, rate: float, seconds: float) -> Results:
        """Like `write`, on a schedule. The name of each pod contains the time when it was due."""
        began = time.monotonic()
        count = max(round(rate * seconds), 1)

        def following(_: Client, number: int) -> bytes | None:
            if number >= count:
                return None
            due = began + number / rate
            time.sleep(max(due - time.monotonic(), 0))
            return self._create(f"w-{number}-{int(due * 1e9)}")

        found = closed_loop(self._target, 1, following)
        self._post(self._pods, pod(f"w-end-{count}"))
        return found

    def watch(self, namespace: str, watchers: int) -> Results:
        """Watch the pods of another process's `write`. Reports once when all watches have begun."""
        path = f"/api/v1/namespaces/{namespace}/pods?watch=1&resourceVersion=0"
        with self._watching([path] * watchers) as begun:
            tell({"watchers": watchers})
            return follow(begun)

    def create_beside(self, nodes: int, clients: int, seconds: float) -> Results:
        """Like `create`, while nodes watch for their own pods, as kubelets do."""
        path = "/api/v1/pods?watch=1&resourceVersion=0&fieldSelector=spec.nodeName%3Dnode-"
        with self._watching([f"{path}{number}" for number in range(nodes)]):
            return self.create(clients, seconds)

    @contextmanager
    def _watching(self, paths: list[str]) -> Iterator[dict[Client, Watcher]]:
        with open_clients(self._target, len(paths)) as clients:
            begun = {each: Watcher() for each in clients}
            for path, (client, watcher) in zip(paths, begun.items(), strict=True):
                client.send(self._target.request("GET", path))
                while not watcher.begun:
                    watcher.take(client.read(), 0)
            yield begun


def pod(name: str, mode: str = "production") -> bytes:
    """A typical small pod, which the scheduler of a cluster leaves alone."""
    resources = {"requests": {"cpu": "100m", "memory": "64Mi"}, "limits": {"memory": "128Mi"}}
    container = {
        "name": "main",
        "image": "registry.example.org/team/app:1.2.3",
        "ports": [{"containerPort": 8080}],
        "env": [{"name": "MODE", "value": mode}],
        "resources": resources,
    }
    return orjson.dumps(
        {
            "apiVersion": "v1",
            "kind": "Pod",
            "metadata": {"name": name, "labels": {"app": "bench", "tier": "web"}},
            "spec": {"containers": [container], "schedulerName": "none"},
        }
    )


def main() -> int:
    """Serve runs until the input ends."""
    load = Load(Target(*orjson.loads(sys.argv[1])))
    for line in sys.stdin:
        name, arguments = orjson.loads(line)
        found = getattr(load, name)(**arguments)
        if "errors" in found:
            found = {"failed": f"{name}: statuses {found['errors']}: {found['last_error']}"}
        tell(found)
    return 0


if __name__ == "__main__":
    sys.exit(main())
