"""Orders the output of `helm template` as `helm install` would apply it. Pure."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from typing import Final

import attrs

from k8slite.api import meta
from k8slite.api.meta import Obj
from k8slite.lab.objects.templates import of_kind

PRE_INSTALL: Final = "pre-install"
POST_INSTALL: Final = "post-install"
TESTS: Final = frozenset(("test", "test-success", "test-failure"))
DELETION: Final = frozenset(("pre-delete", "post-delete"))
RELEASES: Final = frozenset(("pre-upgrade", "post-upgrade", "pre-rollback", "post-rollback"))
KIND_ORDER: Final = (
    "PriorityClass", "NetworkPolicy", "ResourceQuota", "LimitRange", "PodDisruptionBudget",
    "ServiceAccount", "Secret", "ConfigMap", "StorageClass", "PersistentVolume",
    "PersistentVolumeClaim", "ClusterRole", "ClusterRoleBinding", "Role", "RoleBinding", "Service",
    "DaemonSet", "Pod", "ReplicationController", "ReplicaSet", "Deployment",
    "HorizontalPodAutoscaler", "StatefulSet", "Job", "CronJob", "IngressClass", "Ingress",
    "APIService",
)  # fmt: skip
DISPOSABLE: Final = (
    "Job", "Pod", "ConfigMap", "Secret", "ServiceAccount", "Role", "RoleBinding", "ClusterRole",
    "ClusterRoleBinding", "NetworkPolicy", "Service",
)  # fmt: skip
"""The kinds of hooks that are deleted. Deleting others could take the user's data along."""


@attrs.frozen
class Installation:
    """The objects of a release, in the order of these fields. Other hooks are `skipped`."""

    definitions: Sequence[Obj]
    """Namespaces and CRDs, which Helm creates before any hook."""
    pre_install: Sequence[Obj]
    resources: Sequence[Obj]
    post_install: Sequence[Obj]
    skipped: Sequence[Obj]


def installation_of(objects: Sequence[Obj]) -> Installation:
    definitions: list[Obj] = []
    others: list[Obj] = []
    for obj in filter(is_installed, objects):
        is_definition = of_kind([obj], "Namespace", "CustomResourceDefinition")
        (definitions if is_definition else others).append(obj)
    hooks = sorted(filter(events_of, others), key=_rank)
    return Installation(
        definitions=definitions,
        pre_install=[hook for hook in hooks if PRE_INSTALL in events_of(hook)],
        resources=[obj for obj in others if not events_of(obj)],
        post_install=[hook for hook in hooks if POST_INSTALL in events_of(hook)],
        skipped=[obj for obj in objects if not is_installed(obj)],
    )


def events_of(obj: Obj) -> set[str]:
    """Return the events for which an object is a hook. Helm 2's `crd-install` is none."""
    return _words(obj, "helm.sh/hook") & {PRE_INSTALL, POST_INSTALL, *TESTS, *DELETION, *RELEASES}


def is_installed(obj: Obj) -> bool:
    events = events_of(obj)
    return not events or bool(events & {PRE_INSTALL, POST_INSTALL})


def is_deleted_after(event: str, hook: Obj) -> bool:
    """Whether a hook is deleted when all hooks of an event have succeeded."""
    runs_again = event == PRE_INSTALL and POST_INSTALL in events_of(hook) and is_task(hook)
    is_asked = "hook-succeeded" in _words(hook, "helm.sh/hook-delete-policy")
    return runs_again or (is_asked and bool(of_kind([hook], *DISPOSABLE)))


def replaces(hook: Obj, earlier: Obj) -> bool:
    """Whether a Job or Pod must be deleted first, by Helm's default `before-hook-creation`."""
    policies = _words(hook, "helm.sh/hook-delete-policy") - {""} or {"before-hook-creation"}
    return is_task(hook) and "before-hook-creation" in policies and _key(hook) == _key(earlier)


def is_recreated(hook: Obj) -> bool:
    """Whether `helm upgrade` deletes this object and creates it again."""
    return bool(events_of(hook) & {"pre-upgrade", "post-upgrade"})


def upgrade_caveat(workloads: Sequence[Obj]) -> str:
    """Name a workload that `helm upgrade` would not roll, or return ""."""
    for workload in workloads:
        if events_of(workload):
            outcome = (
                "deletes and recreates it" if is_recreated(workload) else "leaves it unchanged"
            )
            return (
                f"the {workload['kind']} {meta.name(workload)} is a Helm hook, so `helm upgrade` "
                f"{outcome} instead of rolling it: remove its helm.sh/hook annotation"
            )
    return ""


def _key(obj: Obj) -> tuple[str, str, str | None]:
    return obj["kind"], meta.namespace(obj) or "default", obj["metadata"].get("name")


def is_task(hook: Obj) -> bool:
    """Whether the next hook waits until this hook has ended."""
    return bool(of_kind([hook], "Job", "Pod"))


def has_succeeded(task: Obj) -> bool:
    return meta.condition_is(task, "Complete") or _phase(task) == "Succeeded"


def has_failed(task: Obj) -> bool:
    return meta.condition_is(task, "Failed") or _phase(task) == "Failed"


def _phase(task: Obj) -> object:
    return (task.get("status") or {}).get("phase")


def _rank(hook: Obj) -> tuple[int, str, int, str]:
    weight = _annotation(hook, "helm.sh/hook-weight")
    kind = hook["kind"]
    return (
        int(weight) if re.fullmatch(r"[-+]?[0-9]{1,18}", weight) else 0,
        hook["metadata"].get("name") or "",
        KIND_ORDER.index(kind) if kind in KIND_ORDER else len(KIND_ORDER),
        kind,
    )


def _annotation(obj: Obj, key: str) -> str:
    annotations = obj["metadata"].get("annotations")
    return str(annotations.get(key, "")) if isinstance(annotations, Mapping) else ""


def _words(obj: Obj, key: str) -> set[str]:
    return {word.strip() for word in _annotation(obj, key).lower().split(",")}
