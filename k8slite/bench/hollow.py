"""Nodes without kubelets, for benchmarks of the control plane.

Pods that are bound to such a node become ready at once, and are deleted without delay. Its Lease is
renewed, so that the node stays healthy. All this uses the same requests as a kubelet.
"""

from __future__ import annotations

import http.client
import json
import queue
import threading
from datetime import UTC, datetime
from types import TracebackType
from typing import Any

from k8slite.bench.clusters import Api
from k8slite.cluster.settings.timings import FAST

WORKERS = 4
RENEW_SECONDS = FAST.node_lease_renew
JSON, PATCH = "application/json", "application/strategic-merge-patch+json"
LEASES = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases"
Request = tuple[str, str, Any, str]


class HollowNodes:
    """A context manager that simulates the nodes. `present`: the current number of pods."""

    def __init__(self, api: Api, nodes: list[str]) -> None:
        self.present = 0
        self._api = api
        self._nodes = nodes
        self._requests: queue.SimpleQueue[Request | None] = queue.SimpleQueue()
        self._done = threading.Event()
        self._threads = [threading.Thread(target=self._work, daemon=True) for _ in range(WORKERS)]
        self._threads.append(threading.Thread(target=self._renew, daemon=True))

    def __enter__(self) -> HollowNodes:
        version = self._api.one("GET", "/api/v1/pods?limit=1")["metadata"]["resourceVersion"]
        connection = self._api.connect()
        connection.request("GET", f"/api/v1/pods?watch=1&resourceVersion={version}")
        watch = threading.Thread(target=self._follow, args=(connection.getresponse(),), daemon=True)
        for thread in (*self._threads, watch):  # the watch ends with the cluster
            thread.start()
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        self._done.set()
        for _ in range(WORKERS):
            self._requests.put(None)
        for thread in self._threads:
            thread.join()

    def _follow(self, events: http.client.HTTPResponse) -> None:
        known: dict[str, str] = {}
        for line in events:
            event = json.loads(line)
            pod = event["object"]
            metadata, uid = pod["metadata"], pod["metadata"]["uid"]
            if event["type"] == "DELETED":
                known.pop(uid, None)
            else:
                state = "waits"
                if pod["spec"].get("nodeName"):
                    state = "goes" if "deletionTimestamp" in metadata else "runs"
                if known.get(uid) != state:
                    known[uid] = state
                    path = f"/api/v1/namespaces/{metadata['namespace']}/pods/{metadata['name']}"
                    if state == "runs":
                        self._requests.put(("PATCH", f"{path}/status", running(pod), PATCH))
                    elif state == "goes":
                        self._requests.put(("DELETE", path, {"gracePeriodSeconds": 0}, JSON))
            self.present = len(known)

    def _work(self) -> None:
        connection = self._api.connect()
        while (request := self._requests.get()) is not None:
            _send(connection, *request)

    def _renew(self) -> None:
        connection = self._api.connect()  # so that no renewal waits behind the pods
        for own in self._nodes:
            _send(connection, "POST", LEASES, lease(own), JSON)
        while not self._done.wait(RENEW_SECONDS):
            for own in self._nodes:
                _send(connection, "PATCH", f"{LEASES}/{own}", lease(own), PATCH)


def _send(
    connection: http.client.HTTPConnection, method: str, path: str, body: Any, kind: str
) -> None:
    connection.request(method, path, json.dumps(body), {"Content-Type": kind})
    connection.getresponse().read()  # 404: the pod was deleted meanwhile


def lease(own: str) -> Any:
    now = datetime.now(UTC).strftime("%Y-%m-%dT%H:%M:%S.%fZ")
    spec = {"holderIdentity": own, "leaseDurationSeconds": 40, "renewTime": now}
    return {"metadata": {"name": own}, "spec": spec}


def running(pod: Any) -> Any:
    """The status that a kubelet would write for a running pod."""
    now = datetime.now(UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
    kinds = ("Initialized", "PodReadyToStartContainers", "ContainersReady", "Ready")
    conditions = [{"type": k, "status": "True", "lastTransitionTime": now} for k in kinds]
    containers = [
        {
            "name": container["name"],
            "image": container["image"],
            "imageID": "",
            "ready": True,
            "started": True,
            "restartCount": 0,
            "state": {"running": {"startedAt": now}},
        }
        for container in pod["spec"]["containers"]
    ]
    return {
        "status": {
            "phase": "Running",
            "startTime": now,
            "conditions": conditions,
            "containerStatuses": containers,
        }
    }
