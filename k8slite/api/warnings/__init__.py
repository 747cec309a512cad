"""Warnings about objects that are stored anyway: fields without effect, deprecated names.

`warnings_of` takes an object after validation; `old` is None if it is new.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator

from k8slite.api.kinds import KIND, Kind
from k8slite.api.meta import Obj
from k8slite.api.validation.objectmeta import is_known_finalizer
from k8slite.api.values import names
from k8slite.api.warnings.fields import claim_spec_warnings
from k8slite.api.warnings.kinds import (
    claim_warnings,
    definition_warnings,
    ingress_warnings,
    node_warnings,
    policy_warnings,
    runtime_class_warnings,
    service_account_warnings,
    service_warnings,
    storage_class_warnings,
    volume_warnings,
)
from k8slite.api.warnings.pods import pod_warnings

Warnings = Iterator[str]
_HOSTNAMES = "this is used in Pod names and hostnames"
_HOSTNAME = "this is used in the Pod's hostname"
_INDEXED = (
    "In Indexed Jobs with a number of completions higher than 10^5 and a parallelism higher than "
    "10^4, Kubernetes might not be able to track completedIndexes when a big number of indexes fail"
)


def _name(obj: Obj, use: str) -> Warnings:
    problems = names.check_dns_label(obj["metadata"].get("name", ""))
    if problems:
        why = "which can result in surprising behavior; a DNS label is recommended"
        yield f"metadata.name: {use}, {why}: [{' '.join(problems)}]"


def _pod(new: Obj, old: Obj | None) -> Warnings:
    if old is None:  # most updates are made by programs
        yield from _name(new, _HOSTNAME)
        yield from pod_warnings(new, "")


def _spec_changed(new: Obj, old: Obj | None) -> bool:
    return old is None or new["metadata"].get("generation") != old["metadata"].get("generation")


def _template_owner(new: Obj, old: Obj | None) -> Warnings:
    if old is None:
        yield from _name(new, _HOSTNAMES)
    if _spec_changed(new, old):
        yield from pod_warnings(new["spec"].get("template") or {}, "spec.template.")


def _daemon_set(new: Obj, old: Obj | None) -> Warnings:
    if _spec_changed(new, old):
        yield from pod_warnings(new["spec"]["template"], "spec.template.")


def _pod_template(new: Obj, old: Obj | None) -> Warnings:
    if _spec_changed(new, old):
        yield from pod_warnings(new.get("template") or {}, "template.")


def _stateful_set(new: Obj, old: Obj | None) -> Warnings:
    yield from _daemon_set(new, old)
    spec = new["spec"]
    for i, claim in enumerate(spec.get("volumeClaimTemplates") or ()):
        path = f"spec.volumeClaimTemplates[{i}]"
        if old is not None:
            path += ".Spec"
        yield from claim_spec_warnings(claim.get("spec") or {}, path)
    if spec.get("revisionHistoryLimit", 0) < 0:
        yield (
            "spec.revisionHistoryLimit: a negative value retains all historical revisions; "
            "a value >= 0 is recommended"
        )


def _job_spec(spec: Obj, path: str) -> Warnings:
    many = spec.get("completions", 0) > 100_000 and spec.get("parallelism", 0) > 10_000
    if many and spec.get("completionMode") == "Indexed":
        yield f"{path}: {_INDEXED}"
    yield from pod_warnings(spec["template"], f"{path}.template.")


def _job(new: Obj, old: Obj | None) -> Warnings:
    if old is None:
        yield from _name(new, _HOSTNAMES)
    if _spec_changed(new, old):
        yield from _job_spec(new["spec"], "spec")


def _cron_job(new: Obj, old: Obj | None) -> Warnings:
    if old is None:
        yield from _name(new, _HOSTNAMES)
    if _spec_changed(new, old):
        yield from _job_spec(new["spec"]["jobTemplate"]["spec"], "spec.jobTemplate.spec")


def _endpoint_slice(new: Obj, old: Obj | None) -> Warnings:
    if old is None and new.get("addressType") == "FQDN":
        yield "spec.addressType: FQDN endpoints are deprecated"


_NO_DOMAIN = (
    "prefer a domain-qualified finalizer name including a path (/) to avoid accidental conflicts "
    "with other finalizer writers"
)


def _custom(new: Obj, old: Obj | None) -> Warnings:
    """Warn about finalizers that would be errors in built-in kinds."""
    before = () if old is None else old["metadata"].get("finalizers") or ()
    for name in sorted({*(new["metadata"].get("finalizers") or ())} - {*before}):
        for problem in names.check_qualified_name(name):
            yield f'metadata.finalizers: "{name}": {problem}'
        if not is_known_finalizer(name):
            yield f'metadata.finalizers: "{name}": {_NO_DOMAIN}'


_BY_RESOURCE: dict[str, Callable[[Obj, Obj | None], Warnings]] = {
    "pods": _pod,
    "podtemplates": _pod_template,
    "replicationcontrollers": _template_owner,
    "deployments.apps": _template_owner,
    "replicasets.apps": _template_owner,
    "daemonsets.apps": _daemon_set,
    "statefulsets.apps": _stateful_set,
    "jobs.batch": _job,
    "cronjobs.batch": _cron_job,
    "services": service_warnings,
    "endpointslices.discovery.k8s.io": _endpoint_slice,
    "serviceaccounts": service_account_warnings,
    "nodes": node_warnings,
    "persistentvolumes": volume_warnings,
    "persistentvolumeclaims": claim_warnings,
    "ingresses.networking.k8s.io": ingress_warnings,
    "networkpolicies.networking.k8s.io": policy_warnings,
    "storageclasses.storage.k8s.io": storage_class_warnings,
    "runtimeclasses.node.k8s.io": runtime_class_warnings,
    "customresourcedefinitions.apiextensions.k8s.io": definition_warnings,
}


def warnings_of(kind: Kind, new: Obj, old: Obj | None) -> Warnings:
    """Return all warnings, in kube-apiserver's order."""
    find = _BY_RESOURCE.get(kind.resource, None if kind.resource in KIND else _custom)
    return find(new, old) if find is not None else iter(())
