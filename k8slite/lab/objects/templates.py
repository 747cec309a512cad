"""Finds the pod templates of workloads, and what their pods may do. Pure."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence
from typing import Final

import attrs

from k8slite.api import meta
from k8slite.api.kinds import by_gvk
from k8slite.api.meta import Obj

REPLICATED: Final = ("Deployment", "StatefulSet", "ReplicaSet", "ReplicationController")
AUTOSCALER: Final = "HorizontalPodAutoscaler"
WRITING_ROLES: Final = ("cluster-admin", "admin", "edit")


@attrs.frozen
class Template:
    """The pods of a built-in workload, or a bare pod."""

    owner: Obj
    labels: dict[str, str]
    spec: Obj
    replicas: int
    """How many pods start with the deployment: none for a CronJob, and one for a DaemonSet."""

    @property
    def namespace(self) -> str:
        return meta.namespace(self.owner)

    @property
    def account(self) -> str:
        return str(self.spec.get("serviceAccountName") or "default")

    @property
    def containers(self) -> list[Obj]:
        return [*(self.spec.get("initContainers") or ()), *self.spec["containers"]]

    def is_behind(self, service: Obj) -> bool:
        selector = service["spec"].get("selector") or {}
        is_near = meta.namespace(service) == self.namespace
        return bool(is_near and selector and selector.items() <= self.labels.items())


def of_kind(objects: Iterable[Obj], *kinds: str) -> list[Obj]:
    """Select the objects of built-in kinds. A custom kind may have the same name."""
    return [o for o in objects if o["kind"] in kinds and by_gvk(o["apiVersion"], o["kind"])]


def templates_in(objects: Sequence[Obj]) -> list[Template]:
    """Return the templates of the workloads among valid objects."""
    found = []
    autoscalers = of_kind(objects, AUTOSCALER)
    for obj in of_kind(objects, *REPLICATED, "DaemonSet", "Job", "CronJob", "Pod"):
        spec = obj["spec"].get("jobTemplate", obj)["spec"]
        pod = spec.get("template", obj)
        is_idle = obj["kind"] == "CronJob" or spec.get("suspend")
        replicas = 0 if is_idle else wanted_replicas(obj, autoscalers)
        labels = (pod.get("metadata") or {}).get("labels") or {}
        found.append(Template(obj, labels, pod["spec"], replicas))
    return found


def wanted_replicas(workload: Obj, autoscalers: Iterable[Obj]) -> int:
    """Return a workload's replicas once its autoscaler has brought them into its range."""
    replicas: int = workload["spec"].get("replicas", 1)
    for autoscaler in autoscalers if replicas else ():  # zero replicas switch autoscaling off
        spec = autoscaler["spec"]
        target = spec["scaleTargetRef"]
        key = meta.make_key(meta.namespace(autoscaler), target["name"])
        if (target["kind"], key) == (workload["kind"], meta.key(workload)):
            return int(min(max(replicas, spec.get("minReplicas", 1)), spec["maxReplicas"]))
    return replicas


def startup_seconds(templates: Iterable[Template]) -> float:
    """Return how long the probes of the slowest workload allow its pods to start."""

    def allowed(container: Obj) -> float:
        startup = container.get("startupProbe") or {}
        readiness = container.get("readinessProbe") or {}
        return float(
            startup.get("initialDelaySeconds", 0)
            + startup.get("failureThreshold", 0) * startup.get("periodSeconds", 0)
            + readiness.get("initialDelaySeconds", 0)
            + readiness.get("successThreshold", 0) * readiness.get("periodSeconds", 0)
        )

    def of(template: Template) -> float:
        spec = template.owner["spec"]
        turns = template.replicas if spec.get("podManagementPolicy") == "OrderedReady" else 1
        return turns * (
            sum(map(allowed, template.containers)) + int(spec.get("minReadySeconds", 0))
        )

    return max(map(of, templates), default=0.0)


def creators_of(resources: Collection[str], objects: Sequence[Obj]) -> list[Template]:
    """Return the workloads that RBAC allows to write one of these resources, such as operators."""
    roles = {("ClusterRole", name) for name in WRITING_ROLES}
    for role in of_kind(objects, "Role", "ClusterRole"):
        if role.get("aggregationRule") or any(
            {"*", *resources} & set(rule.get("resources") or ())
            and {"*", "create", "update", "patch"} & set(rule["verbs"])
            for rule in role.get("rules") or ()
        ):
            roles.add((role["kind"], meta.name(role)))
    subjects = set()
    for binding in of_kind(objects, "RoleBinding", "ClusterRoleBinding"):
        if (binding["roleRef"]["kind"], binding["roleRef"]["name"]) in roles:
            for subject in binding.get("subjects") or ():
                prefix = ""
                if subject["kind"] == "ServiceAccount":
                    namespace = subject.get("namespace") or meta.namespace(binding)
                    prefix = f"system:serviceaccount:{namespace}:"
                subjects.add(prefix + subject["name"])
    return [template for template in templates_in(objects) if subjects & _identities(template)]


def _identities(template: Template) -> set[str]:
    return {
        f"system:serviceaccount:{template.namespace}:{template.account}",
        f"system:serviceaccounts:{template.namespace}",
        "system:serviceaccounts",
        "system:authenticated",
    }
