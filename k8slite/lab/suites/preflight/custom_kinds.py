"""Knows which controller a custom kind needs, and whether skipping it can change a verdict."""

from __future__ import annotations

import difflib
from collections.abc import Iterator, Sequence
from typing import Any, Final

from k8slite.api import meta
from k8slite.api.kinds import KINDS, by_gvk
from k8slite.api.meta import Obj
from k8slite.lab.engines.operators import OPERATORS
from k8slite.lab.objects.templates import creators_of, of_kind
from k8slite.lab.suites.preflight.findings import title_of

TRAFFIC: Final = "its retries, timeouts, routes or access rules do not apply"
SCALING: Final = "it does not scale the workload"
PODS: Final = "its pods do not run"
UNKNOWN: Final = "whatever it does in production is missing"
CONTROLLERS: Final = {
    "Rollout.argoproj.io": ("Argo Rollouts", PODS),
    "serving.knative.dev": ("Knative Serving", PODS),
    "apps.openshift.io": ("OpenShift", PODS),
    "apps.kruise.io": ("OpenKruise", PODS),
    **{group: (operator.title, PODS) for group, operator in OPERATORS.items()},
    "Kafka.kafka.strimzi.io": ("Strimzi", PODS),
    "k8s.elastic.co": ("Elastic Cloud on Kubernetes", PODS),
    "helm.toolkit.fluxcd.io": ("Flux", PODS),
    "Application.argoproj.io": ("Argo CD", PODS),
    "flagger.app": ("Flagger", "it does not control the rollout"),
    "keda.sh": ("KEDA", SCALING),
    "autoscaling.k8s.io": ("the Vertical Pod Autoscaler", SCALING),
    "istio.io": ("Istio", TRAFFIC),
    "linkerd.io": ("Linkerd", TRAFFIC),
    "consul.hashicorp.com": ("Consul", TRAFFIC),
    "cilium.io": ("Cilium", TRAFFIC),
    "projectcalico.org": ("Calico", TRAFFIC),
    "traefik.io": ("Traefik", TRAFFIC),
    "gateway.networking.k8s.io": ("a Gateway API controller", TRAFFIC),
    "monitoring.coreos.com": ("the Prometheus operator", ""),
    "monitoring.googleapis.com": ("Google's managed Prometheus", ""),
    "grafana.integreatly.org": ("the Grafana operator", ""),
    "image.toolkit.fluxcd.io": ("Flux", ""),
    "cert-manager.io": ("cert-manager", ""),
    "ManagedCertificate.networking.gke.io": ("GKE", ""),
    "external-secrets.io": ("the External Secrets operator", ""),
    "secrets-store.csi.x-k8s.io": ("the Secrets Store CSI driver", ""),
    "SealedSecret.bitnami.com": ("the Sealed Secrets controller", ""),
}
"""By the end of KIND.GROUP: the controller, and what a test lacks without it."""
MISSPELT_FROM: Final = 0.85


def group_of(obj: Obj) -> str:
    return str(obj["apiVersion"].rpartition("/")[0])


def defined_kinds(objects: Sequence[Obj]) -> set[tuple[str, str]]:
    """Return the group and kind that each CRD defines. An APIService may serve any kind, "*"."""
    return {
        (obj["spec"].get("group", ""), obj["spec"].get("names", {}).get("kind", "*"))
        for obj in of_kind(objects, "CustomResourceDefinition", "APIService")
        if obj["kind"] != "APIService" or obj["spec"].get("service")
    }


def is_unknown(obj: Obj, defined: set[tuple[str, str]]) -> bool:
    is_defined = defined & {(group_of(obj), obj["kind"]), (group_of(obj), "*")}
    return not (is_defined or by_gvk(obj["apiVersion"], obj["kind"]))


def intended_version(obj: Obj) -> str:
    """Return the right apiVersion if the object is a built-in kind with a misspelt group."""
    group = group_of(obj)
    for kind in (kind for kind in KINDS if kind.kind == obj["kind"]):
        spellings = [kind.group, f"{kind.group.partition('.')[0] or 'core'}.k8s.io"]
        if difflib.get_close_matches(group, spellings, cutoff=MISSPELT_FROM):
            return kind.api_version
    return ""


def _entry(obj: Obj) -> tuple[str, str]:
    name = f".{obj['kind']}.{group_of(obj)}"
    known = (entry for suffix, entry in CONTROLLERS.items() if name.endswith(f".{suffix}"))
    has_pods = any({"containers", "image"} & part.keys() for part in _parts(obj.get("spec")))
    return next(known, (f"the controller of {group_of(obj)}", PODS if has_pods else UNKNOWN))


def controller_of(obj: Obj) -> str:
    return _entry(obj)[0]


def is_workload(obj: Obj) -> bool:
    return _entry(obj)[1] is PODS


def is_add_on(obj: Obj) -> bool:
    """Whether an object is known to run no pods of the user's, as a ServiceMonitor does not."""
    return _entry(obj)[1] not in (PODS, UNKNOWN)


def may_be_defined_later(obj: Obj, objects: Sequence[Obj]) -> bool:
    """Whether a workload may create the CRD of this object as it starts, and then manage it.

    Operators also get rights to the kinds of well-known add-ons, which they do not define.
    """
    if is_add_on(obj) or intended_version(obj):
        return False
    rules = (r for role in of_kind(objects, "Role", "ClusterRole") for r in role.get("rules") or ())
    groups = {group for rule in rules for group in rule.get("apiGroups") or ()}
    bindings = of_kind(objects, "ClusterRoleBinding")
    has_admin = any(binding["roleRef"]["name"] == "cluster-admin" for binding in bindings)
    is_named = has_admin or not groups.isdisjoint(["*", group_of(obj)])
    return is_named and bool(creators_of(["customresourcedefinitions"], objects))


def warning_about(obj: Obj) -> str:
    """Say how skipping an object could change the verdict, or return "" if it cannot."""
    controller, loss = _entry(obj)
    return loss and f"{title_of(obj)} needs {controller}, so {loss}. This could change the verdict"


def has_pods_behind(obj: Obj, service: Obj) -> bool:
    """Whether a custom workload has a pod template that the Service selects."""
    selector = service["spec"].get("selector")
    found = (part.get("labels") for part in _parts(obj.get("spec")))
    return bool(selector and meta.namespace(obj) == meta.namespace(service)) and any(
        isinstance(labels, dict) and selector.items() <= labels.items() for labels in found
    )


def produces_secret(obj: Obj, key: str) -> bool:
    """Whether an object, such as a SealedSecret or a Certificate, stands for this Secret."""
    namespace, name = meta.split_key(key)
    is_producer = "Secret" in obj["kind"] or obj["kind"] == "Certificate"
    names = (part.get(field) for part in _parts(obj) for field in ("name", "secretName"))
    return is_producer and meta.namespace(obj) == namespace and name in names


def _parts(value: Any) -> Iterator[Obj]:
    """Yield all mappings within a value whose schema is unknown."""
    if isinstance(value, dict):
        yield value
        value = list(value.values())
    for inner in value if isinstance(value, list) else ():
        yield from _parts(inner)
