"""Creates the owners, acts as scheduler and kubelet, and lists what the controllers have made."""

from __future__ import annotations

from pathlib import Path

import trio
import yaml

from k8slite.api import kinds
from k8slite.api.meta import format_time, name
from k8slite.controllers.execute import find
from tests.differential.statuses.recorder import NODES, keep_nodes_ready
from tests.waiting import until

NAMESPACE = "children"
LISTED = (
    "replicaset", "controllerrevision", "job", "pod", "pvc", "resourceclaim", "endpoints",
    "endpointslice", "serviceaccount",
)  # fmt: skip
CRON_SECONDS = 65
SETTLE_SECONDS = 10


def _marked(value, level):
    """Give each `metadata` its own marks, so that a child shows what it has inherited."""
    if isinstance(value, list):
        return [_marked(item, level) for item in value]
    if not isinstance(value, dict):
        return value
    marked = {key: _marked(item, key) for key, item in value.items()}
    if (metadata := marked.get("metadata")) is not None:
        mark = f"example.com/{level}"
        metadata.setdefault("labels", {})[mark] = "label"
        metadata.setdefault("annotations", {})[mark] = "annotation"
        metadata.setdefault("finalizers", [mark])
    return marked


async def record(api, host, address) -> list[dict]:
    async with trio.open_nursery() as nursery:
        await nursery.start(keep_nodes_ready, api, host)
        await api.create(kinds.NAMESPACES, {"metadata": {"name": NAMESPACE}})
        await until(lambda: find(api, kinds.SERVICE_ACCOUNTS, NAMESPACE, "default"))
        for owner in yaml.safe_load(Path(__file__).with_name("owners.yaml").read_text()):
            kind = kinds.by_name(owner.pop("kind").lower())
            await api.create(kind, _marked(owner, "owner"), namespace=NAMESPACE)
        await trio.sleep(CRON_SECONDS)
        for pod in (await api.list(kinds.PODS, NAMESPACE)).items:
            await _start(api, name(pod), format_time(host.now()))
        await trio.sleep(SETTLE_SECONDS)
        nursery.cancel_scope.cancel()
    return [
        {**obj, "kind": kind.kind, "apiVersion": kind.api_version}
        for kind in map(kinds.by_name, LISTED)
        for obj in (await api.list(kind, NAMESPACE)).items
    ]


async def _start(api, pod, now):
    """Bind a pod that was unschedulable at first, and report it as ready."""

    async def report(**status):
        await api.patch(kinds.PODS, pod, NAMESPACE, {"status": status}, subresource="status")

    refusal = {"status": "False", "reason": "Unschedulable", "message": "no room"}
    await report(conditions=[{"type": "PodScheduled", **refusal}])
    binding = {"apiVersion": "v1", "kind": "Binding", "target": {"name": NODES[0]}}
    binding["metadata"] = {"name": pod, "namespace": NAMESPACE}
    await api.create(kinds.PODS, binding, name=pod, subresource="binding")
    conditions = (await api.get(kinds.PODS, pod, NAMESPACE))["status"]["conditions"]
    conditions.append({"type": "Ready", "status": "True", "lastTransitionTime": now})
    await report(phase="Running", podIP="192.0.2.9", conditions=conditions)
