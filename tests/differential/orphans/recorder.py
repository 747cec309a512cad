"""Orphans the children of each owner, creates the owner again, and lists the children."""

import json
from collections import Counter
from pathlib import Path

import trio
import yaml

from k8slite.api import kinds, meta
from k8slite.controllers.execute import find
from tests.differential.statuses.recorder import NODES, keep_nodes_ready
from tests.waiting import until

RECORDED = Path(__file__).with_name("recorded.json")
NAMESPACE = "orphans"
CHILDREN = ("replicaset", "controllerrevision", "job", "pod", "pvc", "endpoints", "endpointslice")
CALM_SECONDS = 6


def _manifest(entry, *, is_second):
    """Complete an entry of owners.yaml. An owner named `*-changed` returns with a new image."""
    kind, name = entry["kind"], entry["name"]
    labels = {"app": name}
    image = "new" if is_second and name.endswith("-changed") else "old"
    pod = {"containers": [{"name": "c", "image": image}], "automountServiceAccountToken": False}
    template = {"metadata": {"labels": labels}, "spec": pod}
    job = {"template": {**template, "spec": {**pod, "restartPolicy": "Never"}}}
    spec = {
        "ReplicationController": {"template": template},
        "Job": job,
        "CronJob": {"jobTemplate": {"metadata": {"labels": labels}, "spec": job}},
        "Pod": pod,
        "Service": {},
    }.get(kind, {"selector": {"matchLabels": labels}, "template": template})
    metadata = {"name": name, "labels": labels}
    if kind == "Endpoints":
        return {"metadata": metadata, "subsets": entry["subsets"]}
    return {"metadata": metadata, "spec": {**spec, **entry.get("spec", {})}}


async def _children(api):
    lists = {kind: await api.list(kinds.by_name(kind), NAMESPACE) for kind in CHILDREN}
    return [(kind, obj) for kind, page in lists.items() for obj in page.items]


def _describe(kind, obj, first_uids):
    labels = meta.labels(obj)
    words = [labels.get("app") or meta.name(obj), kind]
    words.append("first" if meta.uid(obj) in first_uids else "later")
    for owner in meta.owner_references(obj):
        words.append(f"of the {'first' if owner['uid'] in first_uids else 'later'} {owner['kind']}")
    if "revision" in obj:
        words.append(f"revision {obj['revision']}")
    if meta.deleting(obj):
        words.append("terminating")
    return " ".join([*words, *obj["metadata"].get("finalizers", ())])


async def _settled(api, first_uids):
    """Describe the children once they have stopped changing."""
    before = None
    while True:
        now = sorted(_describe(*child, first_uids) for child in await _children(api))
        if now == before:
            return now
        before = now
        await trio.sleep(CALM_SECONDS)


async def _create(api, entries, *, is_second):
    return [
        (kind, await api.create(kind, _manifest(entry, is_second=is_second), namespace=NAMESPACE))
        for entry in entries
        for kind in [kinds.by_name(entry["kind"].lower())]
    ]


async def _delete(api, owners, propagation):
    for kind, owner in reversed(owners):
        await api.delete(kind, meta.name(owner), NAMESPACE, propagation=propagation)
        await until(lambda: _is_gone(api, kind, owner))  # noqa: B023  # awaited at once


async def _is_gone(api, kind, obj):
    return await find(api, kind, NAMESPACE, meta.name(obj)) is None


async def _trigger(api, cron_job):
    """Start a Job as `kubectl create job --from` does."""
    job = cron_job["spec"]["jobTemplate"]
    owners = [meta.owner_reference(kinds.CRON_JOBS, cron_job)]
    metadata = {"name": "triggered", "labels": meta.labels(job), "ownerReferences": owners}
    await api.create(kinds.JOBS, {**job, "metadata": metadata}, namespace=NAMESPACE)


async def _add_backend(api):
    pod = _manifest({"kind": "Pod", "name": "backend"}, is_second=False)
    pod["spec"]["nodeName"] = NODES[0]
    await api.create(kinds.PODS, pod, namespace=NAMESPACE)
    ready = {"type": "Ready", "status": "True"}
    status = {"phase": "Running", "podIP": "192.0.2.8", "conditions": [ready]}
    await api.patch(kinds.PODS, "backend", NAMESPACE, {"status": status}, subresource="status")


async def record(api, host, address):
    """Return the children after each stage."""
    entries = yaml.safe_load(Path(__file__).with_name("owners.yaml").read_text())
    stages = {}
    async with trio.open_nursery() as nursery:
        await nursery.start(keep_nodes_ready, api, host)
        await api.create(kinds.NAMESPACES, {"metadata": {"name": NAMESPACE}})
        await until(lambda: find(api, kinds.SERVICE_ACCOUNTS, NAMESPACE, "default"))
        await _add_backend(api)
        owners = await _create(api, entries, is_second=False)
        await _trigger(api, await api.get(kinds.CRON_JOBS, "cronjob", NAMESPACE))
        await _settled(api, ())
        first_uids = {meta.uid(obj) for _, obj in [*owners, *await _children(api)]}
        await _delete(api, owners, "Orphan")
        stages["orphaned"] = await _settled(api, first_uids)
        owners = await _create(api, entries, is_second=True)
        stages["created again"] = await _settled(api, first_uids)
        for pod in (await api.list(kinds.PODS, NAMESPACE)).items:
            if (meta.controller_of(pod) or {}).get("kind") not in ("Job", None):
                await api.delete(kinds.PODS, meta.name(pod), NAMESPACE)
        stages["pods deleted"] = await _settled(api, first_uids)
        await _delete(api, owners, "Background")
        stages["deleted"] = await _settled(api, first_uids)
        nursery.cancel_scope.cancel()
    return stages


def differences(stages):
    """Return `-` lines for what only Kubernetes had, and `+` lines for what only k8slite has."""
    found = []
    for stage, lines in json.loads(RECORDED.read_text())["stages"].items():
        theirs, ours = Counter(lines), Counter(stages[stage])
        found += [f"- {stage}: {line}" for line in (theirs - ours).elements()]
        found += [f"+ {stage}: {line}" for line in (ours - theirs).elements()]
    return found
