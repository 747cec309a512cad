"""An ordinary kopf operator: a Website gets a Deployment, and a CronJob for its backups.

    kopf run website_operator.py --all-namespaces --standalone

It knows nothing of k8slite.
"""

import kopf
import lightkube
from lightkube import codecs
from lightkube.generic_resource import create_namespaced_resource
from lightkube.types import PatchType

Website = create_namespaced_resource("example.com", "v1", "Website", "websites")
LABEL = "example.com/website"
client = lightkube.Client(field_manager="website-operator")


@kopf.on.login()
def login(**arguments):
    return kopf.login_with_service_account(**arguments) or kopf.login_with_kubeconfig(**arguments)


@kopf.on.startup()
def configure(settings, **_):
    # By default kopf also keeps its progress in the status, for which the CRD has no field.
    settings.persistence.progress_storage = kopf.AnnotationsProgressStorage()


@kopf.on.resume("websites")
@kopf.on.create("websites")
@kopf.on.update("websites")
def reconcile(name, spec, **_):
    """Apply the children. Their names are fixed, so doing it twice does no harm."""
    for child in (deployment(name, spec), backups(name, spec)):
        kopf.adopt(child)  # the garbage collector deletes it with the Website
        client.apply(codecs.from_dict(child), force=True)


@kopf.on.event("apps", "deployments", labels={LABEL: kopf.PRESENT})
def report(name, namespace, status, **_):
    """Copy the number of ready pods to the Website."""
    ready = {"status": {"readyReplicas": status.get("readyReplicas", 0)}}
    try:
        client.patch(Website.Status, name, ready, namespace=namespace, patch_type=PatchType.MERGE)
    except lightkube.ApiError as error:
        if error.status.code != 404:
            raise


def deployment(name, spec):
    labels = {LABEL: name}
    server = {"name": "server", "image": spec["image"], "command": ["httpd", "-f", "-p", "8080"]}
    return {
        "apiVersion": "apps/v1",
        "kind": "Deployment",
        "metadata": {"name": name, "labels": labels},
        "spec": {
            "replicas": spec["replicas"],
            "selector": {"matchLabels": labels},
            "template": {"metadata": {"labels": labels}, "spec": {"containers": [server]}},
        },
    }


def backups(name, spec):
    backup = {"name": "backup", "image": spec["image"], "command": ["sleep", "30"]}
    pod = {"spec": {"restartPolicy": "Never", "containers": [backup]}}
    return {
        "apiVersion": "batch/v1",
        "kind": "CronJob",
        "metadata": {"name": f"{name}-backup"},
        "spec": {"schedule": spec["backupSchedule"], "jobTemplate": {"spec": {"template": pod}}},
    }
