"""Pods: their initial status, and conversion of older annotations and label keys."""

from __future__ import annotations

from k8slite.api.helpers.qos import qos_class
from k8slite.api.meta import Obj, copy

_APP_ARMOR = "container.apparmor.security.beta.kubernetes.io/"
_PROFILES = {"runtime/default": "RuntimeDefault", "unconfined": "Unconfined"}


def _app_armor(pod: Obj) -> None:
    """Copy old AppArmor annotations to the fields that replaced them."""
    notes = pod["metadata"].get("annotations") or {}
    spec = pod["spec"]
    if not any(key.startswith(_APP_ARMOR) for key in notes):
        return
    if (spec.get("os") or {}).get("name") == "windows":
        return
    general = (spec.get("securityContext") or {}).get("appArmorProfile")
    for container in [*(spec.get("initContainers") or ()), *(spec.get("containers") or ())]:
        text = notes.get(_APP_ARMOR + container.get("name", ""), "")
        profile = {"type": _PROFILES[text]} if text in _PROFILES else None
        if text.startswith("localhost/") and text != "localhost/":
            profile = {"type": "Localhost", "localhostProfile": text.removeprefix("localhost/")}
        context = container.get("securityContext") or {}
        if profile and profile != general and not context.get("appArmorProfile"):
            container["securityContext"] = {**context, "appArmorProfile": profile}


def _merge_label_keys(pod: Obj) -> None:
    """Apply `matchLabelKeys`: add the pod's own label values to its selectors."""
    labels = pod["metadata"].get("labels") or {}
    spec = pod["spec"]
    terms = list(spec.get("topologySpreadConstraints") or ())
    for field in ("podAffinity", "podAntiAffinity"):
        affinity = (spec.get("affinity") or {}).get(field) or {}
        terms += affinity.get("requiredDuringSchedulingIgnoredDuringExecution") or ()
        preferred = affinity.get("preferredDuringSchedulingIgnoredDuringExecution") or ()
        terms += [term.get("podAffinityTerm") or {} for term in preferred]
    for term in terms:
        selector = term.get("labelSelector")
        if selector is None:
            continue
        for keys, operator in (("matchLabelKeys", "In"), ("mismatchLabelKeys", "NotIn")):
            for key in term.get(keys) or ():
                if key in labels and len(labels[key]) <= 63:  # not yet validated, and copied
                    only = {"key": key, "operator": operator, "values": [labels[key]]}
                    selector.setdefault("matchExpressions", []).append(only)


def create_pod(pod: Obj) -> None:
    spec = pod["spec"]
    _merge_label_keys(pod)
    _app_armor(pod)
    pod["status"] = {"phase": "Pending", "qosClass": qos_class(pod)}
    if spec.get("schedulingGates"):
        pod["status"]["conditions"] = [
            {
                "type": "PodScheduled",
                "status": "False",
                "lastProbeTime": None,
                "lastTransitionTime": pod["metadata"].get("creationTimestamp"),
                "reason": "SchedulingGated",
                "message": "Scheduling is blocked due to non-empty scheduling gates",
            }
        ]


def update_pod(new: Obj, old: Obj) -> None:
    new["status"]["qosClass"] = (old.get("status") or {}).get("qosClass") or qos_class(new)


_KEPT_IF_UNTOLD = (
    "qosClass",
    "observedGeneration",
    "resourceClaimStatuses",
    "extendedResourceClaimStatus",
)
"""Status fields that older kubelets do not know."""


def update_pod_status(status: Obj, was: Obj) -> None:
    for field in _KEPT_IF_UNTOLD:
        if field in was:
            status.setdefault(field, copy(was[field]))
    first = status.get("podIP")
    all_ = status.get("podIPs")
    if first and (not all_ or all_[0].get("ip") != first):
        status["podIPs"] = [{"ip": first}]
    elif all_:
        status["podIP"] = all_[0].get("ip", "")
