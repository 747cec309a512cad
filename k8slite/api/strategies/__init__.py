"""Changes that the server makes to every object before it validates and stores it.

`prepare_for_create` and `prepare_for_update` correspond to the strategies of kube-apiserver:
generation, quality-of-service class, and a status that is reset on create and kept on update. They
change objects in place, after decoding, defaults and admission, and before validation. For updates
of a subresource, the server first restores what the subresource may not change.
"""

from __future__ import annotations

from collections.abc import Callable

from k8slite.api.defaults import apply_defaults
from k8slite.api.equality import json_equal
from k8slite.api.kinds import KIND, Kind
from k8slite.api.meta import Obj, copy
from k8slite.api.schema import type_of
from k8slite.api.strategies.pods import create_pod, update_pod, update_pod_status
from k8slite.api.strategies.services import create_service, update_service
from k8slite.api.values.numbers import int_or_none

WITH_GENERATION = frozenset(
    (
        "pods",
        "deviceclasses.resource.k8s.io",
        "resourceslices.resource.k8s.io",
        "replicationcontrollers",
        "deployments.apps",
        "replicasets.apps",
        "daemonsets.apps",
        "statefulsets.apps",
        "jobs.batch",
        "cronjobs.batch",
        "podtemplates",
        "poddisruptionbudgets.policy",
        "ingresses.networking.k8s.io",
        "ingressclasses.networking.k8s.io",
        "networkpolicies.networking.k8s.io",
        "endpointslices.discovery.k8s.io",
        "customresourcedefinitions.apiextensions.k8s.io",
        "flowschemas.flowcontrol.apiserver.k8s.io",
        "prioritylevelconfigurations.flowcontrol.apiserver.k8s.io",
        "priorityclasses.scheduling.k8s.io",
        "validatingwebhookconfigurations.admissionregistration.k8s.io",
        "mutatingwebhookconfigurations.admissionregistration.k8s.io",
        "validatingadmissionpolicies.admissionregistration.k8s.io",
        "mutatingadmissionpolicies.admissionregistration.k8s.io",
        "validatingadmissionpolicybindings.admissionregistration.k8s.io",
        "mutatingadmissionpolicybindings.admissionregistration.k8s.io",
    )
)
"""Kinds that count spec changes in metadata.generation."""

_COUNTS_UPDATES = (WITH_GENERATION - {"priorityclasses.scheduling.k8s.io"}) | {
    "csidrivers.storage.k8s.io"
}
"""The first starts counting with its first update, the second stays at 1."""

RETURNS_DELETED = frozenset(
    (
        "namespaces",
        "persistentvolumeclaims",
        "persistentvolumes",
        "pods",
        "podtemplates",
        "resourcequotas",
        "serviceaccounts",
        "services",
        *(name for name in KIND if name.endswith((".storage.k8s.io", ".resource.k8s.io"))),
    )
) - {"csistoragecapacities.storage.k8s.io"}
"""Kinds whose deletion is answered with the object instead of a Status."""

_NOT_DESIRED = frozenset(("metadata", "status", "kind", "apiVersion"))


def prepare_for_create(kind: Kind, obj: Obj) -> None:
    """Prepare a new object for validation: reset the status, set the generation to 1.

    The server has already set name, namespace, uid and creationTimestamp.
    """
    metadata = obj["metadata"]
    _one_owner_each(metadata)
    if kind.resource in WITH_GENERATION:
        metadata["generation"] = 1
    else:
        metadata.pop("generation", None)
    if "status" in kind.subresources and "status" in obj:
        _reset_status(kind, obj)
    prepare = _CREATE.get(kind.resource)
    if prepare is not None:
        prepare(obj)


def settle(kind: Kind, obj: Obj) -> None:
    """Apply defaults that depend on `prepare_for_create`. Called after validation."""
    if kind.resource == "jobs.batch":
        apply_defaults(kind, obj)


def _reset_status(kind: Kind, obj: Obj) -> None:
    if kind.resource in ("nodes", "pods"):  # a node keeps it, and `create_pod` makes another
        return
    type_ = type_of(kind)
    obj["status"] = {} if type_ is None else type_.fields["status"].zero()
    apply_defaults(kind, obj)


def prepare_for_update(kind: Kind, new: Obj, old: Obj) -> None:
    """Prepare an update through the main path: keep the status, and increase the generation if the
    spec has changed.
    """
    _one_owner_each(new["metadata"])
    if "status" in kind.subresources:
        if "status" in old:
            new["status"] = copy(old["status"])
        else:
            new.pop("status", None)
    prepare = _UPDATE.get(kind.resource)
    if prepare is not None:
        prepare(new, old)
    set_generation(kind, new, old)


def set_generation(kind: Kind, new: Obj, old: Obj) -> None:
    was = old["metadata"].get("generation")
    changed = desired_changed(new, old)
    if kind.resource == "deployments.apps":  # they are copied to ReplicaSets
        mine, theirs = (o["metadata"].get("annotations") or {} for o in (new, old))
        changed = changed or mine != theirs
    if kind.resource in _COUNTS_UPDATES and changed:
        new["metadata"]["generation"] = (was or 0) + 1
    elif was is not None:
        new["metadata"]["generation"] = was
    else:
        new["metadata"].pop("generation", None)


def desired_changed(new: Obj, old: Obj) -> bool:
    """Return whether anything except for metadata and status differs."""
    keys = (new.keys() | old.keys()) - _NOT_DESIRED
    return not all(json_equal(new.get(k), old.get(k)) for k in keys)


_ALL_META = (
    "deletionTimestamp",
    "generation",
    "labels",
    "annotations",
    "finalizers",
    "ownerReferences",
)
_META_KEPT: dict[str, tuple[str, ...]] = {
    "pods": ("ownerReferences",),
    "deployments.apps": ("labels",),
    "apiservices.apiregistration.k8s.io": _ALL_META,
    "servicecidrs.networking.k8s.io": _ALL_META,
    "validatingadmissionpolicies.admissionregistration.k8s.io": _ALL_META,
    "resourceclaims.resource.k8s.io": _ALL_META,
    "volumeattachments.storage.k8s.io": _ALL_META,
    "flowschemas.flowcontrol.apiserver.k8s.io": _ALL_META,
    "prioritylevelconfigurations.flowcontrol.apiserver.k8s.io": _ALL_META,
}
"""Metadata that updates of /status cannot change, by kind."""


def prepare_for_status_update(kind: Kind, new: Obj, old: Obj) -> None:
    """Prepare an update of /status: restore everything else, and protected metadata."""
    for field in _META_KEPT.get(kind.resource, ()):
        if field in old["metadata"]:
            new["metadata"][field] = copy(old["metadata"][field])
        else:
            new["metadata"].pop(field, None)
    for key in [k for k in new if k not in _NOT_DESIRED]:
        del new[key]
    for key, value in old.items():
        if key not in _NOT_DESIRED:
            new[key] = copy(value)
    was = old["metadata"].get("generation")
    if was is not None:
        new["metadata"]["generation"] = was
    if kind.resource == "nodes":
        new["status"].pop("config", None)  # of the dynamic kubelet configuration, which is gone
    elif kind.resource == "pods":
        update_pod_status(new.setdefault("status", {}), old.get("status") or {})


def _one_owner_each(metadata: Obj) -> None:
    owners = metadata.get("ownerReferences")
    if owners and len(owners) > 1:
        metadata["ownerReferences"] = list({o.get("uid"): o for o in reversed(owners)}.values())[
            ::-1
        ]


def _create_job(o: Obj) -> None:
    """Generate a Job's selector and pod labels from its UID, unless `manualSelector` is set."""
    spec = o["spec"]
    if spec.get("manualSelector"):
        return
    name = o["metadata"].get("name", "")
    uid = o["metadata"].get("uid", "")
    labels = spec["template"].setdefault("metadata", {}).setdefault("labels", {})
    for prefix in ("", "batch.kubernetes.io/"):  # existing labels are validated later
        labels.setdefault(f"{prefix}controller-uid", uid)
        labels.setdefault(f"{prefix}job-name", name)
    selector = spec.setdefault("selector", {})
    selector.setdefault("matchLabels", {}).setdefault("batch.kubernetes.io/controller-uid", uid)


def _update_daemon_set(new: Obj, old: Obj) -> None:
    """Count changes of the template in an annotation, which was a field in extensions/v1beta1."""
    key = "deprecated.daemonset.template.generation"
    count = int_or_none((old["metadata"].get("annotations") or {}).get(key, "0")) or 0
    if new["spec"].get("template") != old["spec"].get("template"):
        count += 1
    new["metadata"].setdefault("annotations", {})[key] = str(count)


def _create_definition(o: Obj) -> None:
    stored = [v.get("name") for v in o["spec"].get("versions") or () if v.get("storage")]
    o["status"] = {
        "conditions": None,
        "acceptedNames": {"plural": "", "kind": ""},
        "storedVersions": stored or None,
    }


def _update_definition(new: Obj, _old: Obj) -> None:
    stored = [v.get("name") for v in new["spec"].get("versions") or () if v.get("storage")]
    status = new.setdefault("status", {})
    known = status.get("storedVersions") or []
    status["storedVersions"] = known + [v for v in stored if v not in known]


def _create_node(o: Obj) -> None:
    o["status"].pop("config", None)
    _clean_node(o)


def _clean_node(o: Obj) -> None:
    spec = o["spec"]
    spec.pop("configSource", None)
    if spec.get("podCIDRs"):
        spec["podCIDR"] = spec["podCIDRs"][0]
    elif spec.get("podCIDR"):
        spec["podCIDRs"] = [spec["podCIDR"]]


def _update_node(new: Obj, _old: Obj) -> None:
    _clean_node(new)


def _create_claim(o: Obj) -> None:
    _data_source(o["spec"])


def _create_volume(o: Obj) -> None:
    o["status"]["lastPhaseTransitionTime"] = o["metadata"].get("creationTimestamp")


def _data_source(spec: Obj) -> None:
    """Restrict dataSource to claims and snapshots, and keep it consistent with dataSourceRef."""
    source = spec.get("dataSource")
    reference = spec.get("dataSourceRef")
    if reference is not None and reference.get("namespace"):
        spec.pop("dataSourceRef")
        reference = None
    if source is not None and reference is None and not _may_be_source(source):
        spec.pop("dataSource")
        source = None
    if source is not None and reference is None:
        spec["dataSourceRef"] = dict(source)
    elif reference is not None and source is None:
        spec["dataSource"] = dict(reference)


def _may_be_source(source: Obj) -> bool:
    group = source.get("apiGroup") or ""
    kind = source.get("kind")
    return (group, kind) in (
        ("", "PersistentVolumeClaim"),
        ("snapshot.storage.k8s.io", "VolumeSnapshot"),
    )


def _create_service_account(o: Obj) -> None:
    for reference in o.get("secrets") or ():
        for field in [f for f in reference if f != "name"]:
            del reference[field]


def _update_service_account(new: Obj, _old: Obj) -> None:
    _create_service_account(new)


LOCAL: Obj = {
    "type": "Available",
    "status": "True",
    "reason": "Local",
    "message": "Local APIServices are always available",
}


def _create_api_service(o: Obj) -> None:
    if not (o.get("spec") or {}).get("service"):
        now = o["metadata"].get("creationTimestamp")
        o["status"] = {"conditions": [{**LOCAL, "lastTransitionTime": now}]}


def _create_namespace(o: Obj) -> None:
    finalizers = o["spec"].setdefault("finalizers", [])
    if "kubernetes" not in finalizers:
        finalizers.append("kubernetes")


def _drop_topology(endpoint_slice: Obj, _old: Obj | None = None) -> None:
    """Drop `deprecatedTopology`, which only the v1beta1 API could write."""
    for endpoint in endpoint_slice.get("endpoints") or ():
        endpoint.pop("deprecatedTopology", None)


def _update_namespace(new: Obj, old: Obj) -> None:
    new.setdefault("spec", {})["finalizers"] = (old.get("spec") or {}).get("finalizers") or []


_CREATE: dict[str, Callable[[Obj], None]] = {
    "services": create_service,
    "jobs.batch": _create_job,
    "customresourcedefinitions.apiextensions.k8s.io": _create_definition,
    "nodes": _create_node,
    "persistentvolumeclaims": _create_claim,
    "persistentvolumes": _create_volume,
    "serviceaccounts": _create_service_account,
    "pods": create_pod,
    "apiservices.apiregistration.k8s.io": _create_api_service,
    "namespaces": _create_namespace,
    "endpointslices.discovery.k8s.io": _drop_topology,
}
_UPDATE: dict[str, Callable[[Obj, Obj], None]] = {
    "services": update_service,
    "daemonsets.apps": _update_daemon_set,
    "customresourcedefinitions.apiextensions.k8s.io": _update_definition,
    "nodes": _update_node,
    "serviceaccounts": _update_service_account,
    "pods": update_pod,
    "namespaces": _update_namespace,
    "endpointslices.discovery.k8s.io": _drop_topology,
}
