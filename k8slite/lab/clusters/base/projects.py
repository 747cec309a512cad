"""Derives cluster requirements from an operator's manifests, such as Kubebuilder's (pure)."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import Final

from k8slite.api.meta import Obj, copy

__all__ = [
    "CONFIGURATIONS", "DEFINITION", "placeholder_definition", "prepared_setup", "webhook_namespace",
    "webhook_ports", "webhook_services", "without_placeholder_bundle",
]  # fmt: skip

DEFINITION: Final = "CustomResourceDefinition"
CONFIGURATIONS: Final = ("ValidatingWebhookConfiguration", "MutatingWebhookConfiguration")
WEBHOOK_PORT: Final = 9443
"""Where controller-runtime serves webhooks by default."""
ADD_ON_KINDS: Final = {
    "cert-manager.io": ("Certificate", "Issuer", "ClusterIssuer"),
    "monitoring.coreos.com": ("ServiceMonitor", "PodMonitor", "PrometheusRule"),
}
"""Kinds of add-ons that projects take for granted. Their plurals all end in one more `s`."""


def placeholder_definition(obj: Obj) -> Obj | None:
    """A definition without a schema, if the object is of cert-manager or Prometheus."""
    group, _, version = obj["apiVersion"].partition("/")
    kind = obj["kind"]
    if kind not in ADD_ON_KINDS.get(group, ()):
        return None
    schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    return {
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": DEFINITION,
        "metadata": {"name": f"{kind.lower()}s.{group}"},
        "spec": {
            "group": group,
            "scope": "Cluster" if kind.startswith("Cluster") else "Namespaced",
            "names": {"kind": kind, "plural": f"{kind.lower()}s"},
            "versions": [{"name": version, "served": True, "storage": True, "schema": schema}],
        },
    }


def without_placeholder_bundle(obj: Obj) -> Obj:
    """Remove the placeholder caBundle from a CRD's conversion webhook.

    Older projects set it to an empty line for cert-manager to replace. With that value, the CRD
    would never become established.
    """
    path = "spec", "conversion", "webhook", "clientConfig"
    if obj["kind"] == DEFINITION and _at(obj, *path).get("caBundle") == "Cg==":
        obj = copy(obj)
        del _at(obj, *path)["caBundle"]
    return obj


def _at(value: object, *path: str) -> Obj:
    """Look up a nested mapping. Anything else counts as empty, as manifests are unvalidated."""
    for key in path:
        value = value.get(key) if isinstance(value, dict) else None
    return value if isinstance(value, dict) else {}


def _each(obj: Obj, key: str) -> list[Obj]:
    items = obj.get(key)
    return [_at(item) for item in items] if isinstance(items, list) else []


def _key(obj: Obj) -> str:
    return f"{obj['metadata'].get('namespace') or 'default'}/{obj['metadata'].get('name')}"


def _references(objects: Iterable[Obj]) -> Iterator[tuple[str, int]]:
    """The Services that webhooks name, as NAMESPACE/NAME, with their ports."""
    for obj in objects:
        webhooks = _each(obj, "webhooks") if obj["kind"] in CONFIGURATIONS else []
        webhooks += [_at(obj, "spec", "conversion", "webhook")] if obj["kind"] == DEFINITION else []
        for webhook in webhooks:
            if service := _at(webhook, "clientConfig", "service"):
                yield f"{service.get('namespace')}/{service.get('name')}", service.get("port", 443)


def webhook_services(objects: Sequence[Obj]) -> list[str]:
    """Find the webhook Services, skipping any without a selector, which do not lead to pods."""
    services = (each for each in objects if each["kind"] == "Service")
    elsewhere = {_key(each) for each in services if not _at(each, "spec", "selector")}
    return sorted({name for name, _ in _references(objects)} - elsewhere)


def webhook_namespace(services: Sequence[str]) -> str:
    """The namespace in which the operator behind these Services is deployed."""
    return services[0].partition("/")[0] if services else "default"


def webhook_ports(objects: Sequence[Obj], services: Iterable[str]) -> dict[str, int]:
    """The port of the operator for each NAMESPACE/NAME:PORT at which these Services are called."""
    found = {}
    for name in services:
        service = next((o for o in objects if (o["kind"], _key(o)) == ("Service", name)), {})
        called = {port for each, port in _references(objects) if each == name} or {443}
        ports = _each(_at(service, "spec"), "ports")
        targets = {each.get("port"): each.get("targetPort") or each.get("port") for each in ports}
        named = {
            port.get("name"): port.get("containerPort")
            for deployment in _deployments_behind(service, objects)
            for container in _each(_at(deployment, "spec", "template", "spec"), "containers")
            for port in _each(container, "ports")
        }
        for port in called:
            target = targets.get(port)
            number = named.get(target) if isinstance(target, str) else target
            found[f"{name}:{port}"] = number or WEBHOOK_PORT
    return found


def _deployments_behind(service: Obj, objects: Iterable[Obj]) -> Iterator[Obj]:
    selector = _at(service, "spec", "selector")
    for obj in objects if selector else ():
        labels = _at(obj, "spec", "template", "metadata", "labels")
        is_beside = _key(obj).partition("/")[0] == _key(service).partition("/")[0]
        if obj["kind"] == "Deployment" and is_beside and selector.items() <= labels.items():
            yield obj


def prepared_setup(objects: Sequence[Obj]) -> list[Obj]:
    """The objects as they can be applied to an empty cluster, before their operator runs.

    Missing namespaces and definitions of add-ons are added. Webhook configurations come last, since
    nothing answers them yet. The operator's Deployment gets no pods, since a process replaces them.
    """
    services = webhook_services(objects)
    ours = (each for each in objects if each["kind"] == "Service" and _key(each) in services)
    replaced = [each for service in ours for each in _deployments_behind(service, objects)]
    namespaces = {key.partition("/")[0] for key in (*services, *map(_key, objects))}
    needed = [
        *filter(None, map(placeholder_definition, objects)),
        *(
            {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}}
            for name in sorted(namespaces)
            if name != "default" and not name.startswith("kube-")
        ),
    ]
    missing = {(each["kind"], _key(each)): each for each in needed}
    for obj in objects:
        missing.pop((obj["kind"], f"default/{obj['metadata'].get('name')}"), None)
    return [
        {**obj, "spec": {**obj["spec"], "replicas": 0}}
        if obj in replaced
        else without_placeholder_bundle(obj)
        for obj in sorted([*missing.values(), *objects], key=lambda o: o["kind"] in CONFIGURATIONS)
    ]
