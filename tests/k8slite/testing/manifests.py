"""Small objects for the tests of light clusters."""

WIDGETS = """
    apiVersion: apiextensions.k8s.io/v1
    kind: CustomResourceDefinition
    metadata: {name: widgets.example.com}
    spec:
      group: example.com
      scope: Namespaced
      names: {plural: widgets, kind: Widget, shortNames: [wi]}
      versions:
      - name: v1
        served: true
        storage: true
        subresources: {status: {}}
        schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}
"""


def obj(kind, name, api_version="v1", metadata=None, **fields):
    metadata = {"name": name, **(metadata or {})}
    return {"apiVersion": api_version, "kind": kind, "metadata": metadata, **fields}


def template(restart="Always", **script):
    annotations = {f"fake.k8slite.io/{k.replace('_', '-')}": str(v) for k, v in script.items()}
    return {
        "metadata": {"labels": {"app": "web"}, "annotations": annotations},
        "spec": {"restartPolicy": restart, "containers": [{"name": "main", "image": "web"}]},
    }


def pod(name, restart="Always", **script):
    return obj("Pod", name, **template(restart, **script))


def deployment(name, replicas):
    spec = {"replicas": replicas, "selector": {"matchLabels": {"app": "web"}}}
    return obj("Deployment", name, "apps/v1", spec={**spec, "template": template()})


def cron_job(name, schedule):
    job = {"spec": {"template": template("Never", run_seconds=5)}}
    spec = {"schedule": schedule, "successfulJobsHistoryLimit": 100, "jobTemplate": job}
    return obj("CronJob", name, "batch/v1", spec=spec)
