"""A small PyTorchJob operator that uses the official Python client (pip install kubernetes).

    kubectl apply -f definition.yaml && python pytorch_operator.py

It reconciles all jobs twice a second, so you can restart it at any time. Pod names are derived
from the job and the rank, so no pod is created twice. A job owns its objects, so they are deleted
with it.
"""

from __future__ import annotations

import time
from typing import Any

from kubernetes import client, config
from kubernetes.client.exceptions import ApiException

GROUP, VERSION, PLURAL = "ml.example.com", "v1", "pytorchjobs"
LABEL = f"{GROUP}/job"
PORT = 23456
LOOK_SECONDS = 0.5
CONFLICT = 409
Object = dict[str, Any]


def owned(job: Object, name: str) -> Object:
    """The metadata of an object that belongs to the job."""
    own = job["metadata"]
    owner = {
        "apiVersion": job["apiVersion"],
        "kind": job["kind"],
        "name": own["name"],
        "uid": own["uid"],
        "controller": True,
        "blockOwnerDeletion": True,
    }
    return {"name": name, "labels": {LABEL: own["name"]}, "ownerReferences": [owner]}


def service_of(job: Object) -> Object:
    """Return the Service through which the workers find the master."""
    name = job["metadata"]["name"]
    spec = {"clusterIP": "None", "selector": {LABEL: name}, "publishNotReadyAddresses": True}
    return {"metadata": owned(job, name), "spec": spec}


def pod_of(job: Object, rank: int) -> Object:
    """The pod of one rank; 0 is the master."""
    name = job["metadata"]["name"]
    own = f"{name}-{rank}"
    environment = {
        "MASTER_ADDR": f"{name}-0.{name}",
        "MASTER_PORT": str(PORT),
        "WORLD_SIZE": str(job["spec"]["workers"] + 1),
        "RANK": str(rank),
    }
    spec = {**job["spec"]["template"]["spec"], "restartPolicy": "OnFailure"}
    spec |= {"hostname": own, "subdomain": name}
    given = [{"name": key, "value": value} for key, value in environment.items()]
    spec["containers"] = [{**c, "env": [*c.get("env", ()), *given]} for c in spec["containers"]]
    return {"metadata": owned(job, own), "spec": spec}


def status_of(job: Object, phases: list[str]) -> Object:
    """A job succeeds when all of its pods succeed, and fails when any of them fails."""
    size = job["spec"]["workers"] + 1
    ended = phases.count("Succeeded")
    state = "Pending"
    if "Failed" in phases:
        state = "Failed"
    elif ended == size:
        state = "Succeeded"
    elif "Running" in phases or ended:
        state = "Running"
    return {"state": state, "ended": f"{ended}/{size}"}


def create(call: Any, namespace: str, body: Object) -> None:
    """Create an object unless it already exists."""
    try:
        call(namespace, body)
    except ApiException as error:
        if error.status != CONFLICT:
            raise


def reconcile(job: Object, core: Any, jobs: Any) -> None:
    """Reconcile one job."""
    name, namespace = job["metadata"]["name"], job["metadata"]["namespace"]
    before = job.get("status", {})
    if before.get("state") in ("Succeeded", "Failed") or "deletionTimestamp" in job["metadata"]:
        return
    pods = core.list_namespaced_pod(namespace, label_selector=f"{LABEL}={name}").items
    there = [pod.metadata.name for pod in pods]
    create(core.create_namespaced_service, namespace, service_of(job))
    for rank in range(job["spec"]["workers"] + 1):
        if f"{name}-{rank}" not in there:
            create(core.create_namespaced_pod, namespace, pod_of(job, rank))
    status = status_of(job, [pod.status.phase for pod in pods])
    if status != before:
        body = {"status": status}
        jobs.patch_namespaced_custom_object_status(GROUP, VERSION, namespace, PLURAL, name, body)


def main() -> None:
    config.load_kube_config()
    core, jobs = client.CoreV1Api(), client.CustomObjectsApi()
    while True:
        for job in jobs.list_cluster_custom_object(GROUP, VERSION, PLURAL)["items"]:
            try:
                reconcile(job, core, jobs)
            except ApiException as error:  # the next poll tries again
                print(f"{job['metadata']['name']}: {error.status} {error.reason}", flush=True)
        time.sleep(LOOK_SECONDS)


if __name__ == "__main__":
    main()
