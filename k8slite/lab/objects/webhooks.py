"""Tells which admission webhooks an object must pass when it is applied. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import Final

import attrs

from k8slite.api import meta
from k8slite.api.kinds import PODS, Kind
from k8slite.api.meta import Obj
from k8slite.api.selectors import from_object
from k8slite.lab.objects.templates import of_kind

CONFIGURATIONS: Final = ("MutatingWebhookConfiguration", "ValidatingWebhookConfiguration")
RESOURCES: Final = tuple(f"{kind.lower()}s" for kind in CONFIGURATIONS)


@attrs.frozen
class Webhook:
    """One entry of a stored webhook configuration, which a Service of the cluster serves."""

    spec: Obj

    @property
    def name(self) -> str:
        return str(self.spec["name"])

    @property
    def fails_open(self) -> bool:
        return self.spec.get("failurePolicy") == "Ignore"

    @property
    def service(self) -> tuple[str, str, int]:
        """The namespace, name and port of its Service."""
        service = self.spec["clientConfig"]["service"]
        return service["namespace"], service["name"], service.get("port", 443)

    def admits(self, obj: Obj, kind: Kind, namespace_labels: Mapping[str, str]) -> bool:
        """Whether it is called for an object or its pods. Its `matchConditions` count as true."""
        if kind.namespaced and not self._selects("namespaceSelector", namespace_labels):
            return False
        created = [(kind, meta.labels(obj))]
        if (labels := pod_labels(obj)) is not None:
            created.append((PODS, labels))
        return any(self._covers(k) and self._selects("objectSelector", own) for k, own in created)

    def _selects(self, field: str, labels: Mapping[str, str]) -> bool:
        return from_object(self.spec.get(field) or {}).matches(labels)

    def _covers(self, kind: Kind) -> bool:
        return any(
            {"*", "CREATE"} & set(rule.get("operations") or ())
            and {"*", kind.group} & set(rule.get("apiGroups") or ())
            and {"*", "*/*", kind.plural} & set(rule.get("resources") or ())
            for rule in self.spec.get("rules") or ()
        )


def is_configuration(obj: Obj) -> bool:
    return bool(of_kind([obj], *CONFIGURATIONS))


def webhooks_in(configurations: Sequence[Obj]) -> Iterator[Webhook]:
    for configuration in configurations:
        specs = configuration.get("webhooks") or ()
        yield from (Webhook(spec) for spec in specs if spec["clientConfig"].get("service"))


def pod_labels(obj: Obj) -> dict[str, str] | None:
    """The labels of the pods that applying a manifest creates, or None if it creates none."""
    if of_kind([obj], "Pod"):
        return meta.labels(obj)
    if not of_kind([obj], "Deployment", "StatefulSet", "DaemonSet", "ReplicaSet", "Job"):
        return None
    match obj:
        case {"spec": {"template": {"metadata": {"labels": dict(labels)}}}}:
            return labels
    return {}


def with_final_configurations(objects: Sequence[Obj]) -> list[Obj]:
    """Put the last definition of each webhook configuration in the place of its first.

    A later file may add the CA bundle, without which the objects in between miss the webhook.
    """

    def key(obj: Obj) -> tuple[str, str]:
        return obj["kind"], meta.shown_name(obj)

    final = {key(obj): obj for obj in objects if is_configuration(obj)}
    replaced = (final.pop(key(obj), None) if is_configuration(obj) else obj for obj in objects)
    return [obj for obj in replaced if obj is not None]
