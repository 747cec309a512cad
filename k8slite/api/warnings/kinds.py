"""Warnings about kinds without pods."""

from __future__ import annotations

from collections.abc import Iterator

from k8slite.api.custom.formats import is_known
from k8slite.api.meta import Obj
from k8slite.api.status import quote
from k8slite.api.validation.definitions.structural import inner_schemas
from k8slite.api.warnings.fields import (
    OUTDATED_LABELS,
    address_warnings,
    claim_spec_warnings,
    range_warnings,
    term_warnings,
)

Warnings = Iterator[str]
_CLASS = "volume.beta.kubernetes.io/storage-class"
_MOUNT_OPTIONS = "volume.beta.kubernetes.io/mount-options"
_INGRESS_CLASS = "kubernetes.io/ingress.class"
_HINTS = "service.kubernetes.io/topology-aware-hints"
_MOUNTABLE = "kubernetes.io/enforce-mountable-secrets"


def _annotations(obj: Obj | None) -> Obj:
    return ((obj or {}).get("metadata") or {}).get("annotations") or {}


def service_warnings(new: Obj, old: Obj | None) -> Warnings:
    if _HINTS in _annotations(new):
        instead = "service.kubernetes.io/topology-mode"
        yield f"annotation {_HINTS} is deprecated, please use {instead} instead"
    spec = new["spec"]
    type_ = spec.get("type")
    external = spec.get("externalIPs") or ()
    headless = type_ == "ClusterIP" and spec.get("clusterIP") == "None"
    if headless:
        fields = {
            "loadBalancerIP": spec.get("loadBalancerIP"),
            "externalIPs": external,
            "SessionAffinity": spec.get("sessionAffinity") == "ClientIP",
        }
        for field in (name for name, value in fields.items() if value):
            yield f"spec.{field} is ignored for headless services"
    else:
        for i, address in enumerate(spec.get("clusterIPs") or ()):
            yield from address_warnings(address, f"spec.clusterIPs[{i}]")
    for i, address in enumerate(external):
        yield from address_warnings(address, f"spec.externalIPs[{i}]")
    if external and not headless and type_ != "ExternalName":
        yield "spec.externalIPs is deprecated and may no longer be implemented in some clusters"
    yield from address_warnings(spec.get("loadBalancerIP", ""), "spec.loadBalancerIP")
    for i, source in enumerate(spec.get("loadBalancerSourceRanges") or ()):
        yield from range_warnings(source, f"spec.loadBalancerSourceRanges[{i}]")
    if type_ == "ExternalName" and external:
        yield 'spec.externalIPs is ignored when spec.type is "ExternalName"'
    if type_ != "ExternalName" and spec.get("externalName"):
        yield 'spec.externalName is ignored when spec.type is not "ExternalName"'
    if spec.get("trafficDistribution") == "PreferClose":
        yield 'spec.trafficDistribution: "PreferClose" is deprecated; use "PreferSameZone"'


def service_account_warnings(new: Obj, old: Obj | None) -> Warnings:
    if _MOUNTABLE in _annotations(new) and _MOUNTABLE not in _annotations(old):
        yield (
            f"metadata.annotations[{_MOUNTABLE}]: deprecated in v1.32+; prefer separate "
            "namespaces to isolate access to mounted secrets"
        )


def node_warnings(new: Obj, old: Obj | None) -> Warnings:
    if (new.get("spec") or {}).get("externalID"):
        yield "spec.externalID: this field is deprecated, and is unused by Kubernetes"


def volume_warnings(new: Obj, old: Obj | None) -> Warnings:
    instead = {
        _CLASS: 'deprecated since v1.8; use "storageClassName" attribute instead',
        _MOUNT_OPTIONS: 'deprecated since v1.31; use "mountOptions" attribute instead',
    }
    for key in instead.keys() & _annotations(new).keys():
        yield f"metadata.annotations[{key}]: {instead[key]}"
    spec = new["spec"]
    if spec.get("persistentVolumeReclaimPolicy") == "Recycle":
        yield (
            "spec.persistentVolumeReclaimPolicy: The Recycle reclaim policy is deprecated. "
            "Instead, the recommended approach is to use dynamic provisioning."
        )
    required = (spec.get("nodeAffinity") or {}).get("required") or {}
    for i, term in enumerate(required.get("nodeSelectorTerms") or ()):
        yield from term_warnings(term, f"spec.nodeAffinity.required.nodeSelectorTerms[{i}]")


def claim_warnings(new: Obj, old: Obj | None) -> Warnings:
    if _CLASS in _annotations(new):
        instead = 'deprecated since v1.8; use "storageClassName" attribute instead'
        yield f"metadata.annotations[{_CLASS}]: {instead}"
    yield from claim_spec_warnings(new["spec"], "spec")


def ingress_warnings(new: Obj, old: Obj | None) -> Warnings:
    named = (new.get("spec") or {}).get("ingressClassName")
    if old is None and _INGRESS_CLASS in _annotations(new) and not named:
        yield (
            f"annotation {quote(_INGRESS_CLASS)} is deprecated, please use "
            "'spec.ingressClassName' instead"
        )


def policy_warnings(new: Obj, old: Obj | None) -> Warnings:
    spec = new.get("spec") or {}
    for field, peers in (("ingress", "from"), ("egress", "to")):
        for i, rule in enumerate(spec.get(field) or ()):
            for j, peer in enumerate(rule.get(peers) or ()):
                block = peer.get("ipBlock") or {}
                at = f"spec.{field}[{i}].{peers}[{j}].ipBlock"
                yield from range_warnings(block.get("cidr", ""), f"{at}.cidr")
                for k, hole in enumerate(block.get("except") or ()):
                    yield from range_warnings(hole, f"{at}.except[{k}]")


def storage_class_warnings(new: Obj, old: Obj | None) -> Warnings:
    for i, term in enumerate(new.get("allowedTopologies") or ()):
        for j, expression in enumerate(term.get("matchLabelExpressions") or ()):
            key = expression.get("key", "")
            if key in OUTDATED_LABELS:
                at = f"allowedTopologies[{i}].matchLabelExpressions[{j}].key"
                yield f"{at}: {OUTDATED_LABELS[key]}"


def runtime_class_warnings(new: Obj, old: Obj | None) -> Warnings:
    for key in sorted((new.get("scheduling") or {}).get("nodeSelector") or ()):
        if key in OUTDATED_LABELS:
            yield f"scheduling.nodeSelector: {OUTDATED_LABELS[key]}"


def _unknown_formats(definition: Obj | None) -> list[str]:
    versions = ((definition or {}).get("spec") or {}).get("versions") or ()
    found = []
    pending = [(version.get("schema") or {}).get("openAPIV3Schema") or {} for version in versions]
    while pending:
        schema = pending.pop(0)
        form = schema.get("format")
        if form and schema.get("type") == "string" and not is_known(form):
            found.append(form)
        pending = [*inner_schemas(schema), *pending]
    return found


def definition_warnings(new: Obj, old: Obj | None) -> Warnings:
    before = _unknown_formats(old)
    for form in dict.fromkeys(_unknown_formats(new)):
        if form not in before:
            yield f"unrecognized format {quote(form)}"
