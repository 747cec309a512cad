"""A correct operator on the official client, with all that makes runs differ from each other.

It elects a leader by a Lease, reports Events and conditions, counts a heartbeat in the status, and
keeps a Deployment, a Service, a random password and a ConfigMap with a generated name.
With MISTAKE=two-writers, it never notices that it has lost the Lease.
"""

import datetime
import os
import queue
import secrets
import threading
import time
import uuid

from kubernetes import client, config, watch

config.load_kube_config()
core, apps, custom = client.CoreV1Api(), client.AppsV1Api(), client.CustomObjectsApi()
leases = client.CoordinationV1Api()
WIDGETS = "example.com", "v1", "default", "widgets"
ME, LEASE_SECONDS = str(uuid.uuid4()), 4
names = queue.Queue()


def now():
    return datetime.datetime.now(datetime.UTC)


def unless(code, function, *arguments, **options):
    try:
        return function(*arguments, **options)
    except client.ApiException as error:
        if error.status != code:
            raise
        return None


def leads():
    spec = client.V1LeaseSpec(
        holder_identity=ME, lease_duration_seconds=LEASE_SECONDS, renew_time=now()
    )
    lease = unless(404, leases.read_namespaced_lease, "widgets", "default")
    if lease is None:
        lease = client.V1Lease(metadata=client.V1ObjectMeta(name="widgets"), spec=spec)
        return unless(409, leases.create_namespaced_lease, "default", lease)
    age = (now() - lease.spec.renew_time).total_seconds()
    if lease.spec.holder_identity != ME and age < LEASE_SECONDS:
        return False
    lease.spec = spec
    return unless(409, leases.replace_namespaced_lease, "widgets", "default", lease)


def renew():
    while leads() or os.environ.get("MISTAKE") == "two-writers":
        time.sleep(1)
    os._exit(1)


def follow(function, *arguments):
    while True:
        try:
            for event in watch.Watch().stream(function, *arguments):
                names.put(event["raw_object"]["metadata"]["name"])
        except Exception as error:
            print("watch:", error)
            time.sleep(0.5)


def tick():
    while True:
        time.sleep(1)
        names.put(None)


def reconcile(name):
    widget = unless(404, custom.get_namespaced_custom_object, *WIDGETS, name)
    if widget is None:
        return
    uid, color, labels = widget["metadata"]["uid"], widget["spec"]["color"], {"widget": name}
    owner = {"apiVersion": "example.com/v1", "kind": "Widget", "name": name, "uid": uid}
    metadata = {"labels": labels, "ownerReferences": [owner]}
    named = {"metadata": {**metadata, "name": name}}
    password = {**named, "stringData": {"password": secrets.token_hex()}}
    unless(409, core.create_namespaced_secret, "default", password)
    service = {**named, "spec": {"selector": labels, "ports": [{"port": 80}]}}
    unless(409, core.create_namespaced_service, "default", service)
    pod = {"containers": [{"name": "web", "image": f"web:{color}"}]}
    template = {"metadata": {"labels": labels}, "spec": pod}
    wanted = {**named, "spec": {"selector": {"matchLabels": labels}, "template": template}}
    deployment = unless(404, apps.patch_namespaced_deployment, name, "default", wanted)
    deployment = deployment or apps.create_namespaced_deployment("default", wanted)
    maps = core.list_namespaced_config_map("default", label_selector=f"widget={name}").items
    if not maps:
        body = {"metadata": {**metadata, "generateName": f"{name}-"}, "data": {"owner": uid}}
        maps = [core.create_namespaced_config_map("default", body)]
        event = {"metadata": {"generateName": name}, "involvedObject": {"namespace": "default"}}
        core.create_namespaced_event("default", {**event, "reason": "Created"})
    is_ready = str(bool(deployment.status.ready_replicas))
    status = {
        "observedGeneration": widget["metadata"]["generation"],
        "configMap": maps[0].metadata.name,
        "conditions": [{"type": "Ready", "status": is_ready, "lastProbeTime": now().isoformat()}],
    }
    custom.patch_namespaced_custom_object_status(*WIDGETS, name, {"status": status})


def beat(name):
    widget = unless(404, custom.get_namespaced_custom_object, *WIDGETS, name)
    if widget is not None:
        status = {"beats": widget.get("status", {}).get("beats", 0) + 1}
        custom.patch_namespaced_custom_object_status(*WIDGETS, name, {"status": status})


def follow_specs():
    """Its own writes of the status are no reason to reconcile."""
    generations = {}
    while True:
        try:
            for event in watch.Watch().stream(custom.list_namespaced_custom_object, *WIDGETS):
                metadata = event["object"]["metadata"]
                if generations.get(metadata["uid"]) != metadata["generation"]:
                    generations[metadata["uid"]] = metadata["generation"]
                    names.put(metadata["name"])
        except Exception as error:
            print("watch:", error)
            time.sleep(0.5)


def main():
    while not leads():
        time.sleep(0.5)
    for target, *arguments in (
        (renew,),
        (tick,),
        (follow_specs,),
        (follow, apps.list_namespaced_deployment, "default"),
    ):
        threading.Thread(target=target, args=arguments, daemon=True).start()
    known = set()
    while True:
        name = names.get()
        try:
            if name is None:
                for each in known:
                    beat(each)
            else:
                known.add(name)
                reconcile(name)
        except Exception as error:
            print("reconcile:", error)
            threading.Timer(0.5, names.put, [name]).start()


if __name__ == "__main__":
    main()
