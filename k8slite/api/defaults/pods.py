"""Defaults of pods and pod templates, as in k8s.io/kubernetes/pkg/apis/core/v1/defaults.go.

Objects are changed in place. `normalise` has already dropped zeros that mean "not set" in Go, so
`setdefault` is sufficient.
"""

from __future__ import annotations

import re

from k8slite.api.caches import memoised
from k8slite.api.helpers.quota import container_total
from k8slite.api.meta import Obj

SERVICE_ACCOUNT_TOKEN_SECONDS = 3600
_DOMAIN = r"(?:[a-zA-Z0-9-]+(?:\.[a-zA-Z0-9-]+)*|\[[a-fA-F0-9:]+\])(?::[0-9]+)?"
_PART = r"[a-z0-9]+(?:(?:[._]|__|-+)[a-z0-9]+)*"
_REFERENCE = re.compile(
    rf"((?:{_DOMAIN}/)?{_PART}(?:/{_PART})*)(?::([\w][\w.-]{{0,127}}))?(@[A-Za-z0-9+._-]+:[0-9a-fA-F]{{32,}})?"
)
FILE_MODE = 0o644


def default_pod(pod: Obj) -> None:
    spec = pod.setdefault("spec", {})
    for field in ("containers", "initContainers"):
        for container in spec.get(field) or ():
            _requests_from_limits(container)
            if spec.get("hostNetwork"):
                _default_host_ports(container)
    spec.setdefault("enableServiceLinks", True)
    default_pod_spec(spec)
    if spec["terminationGracePeriodSeconds"] < 0:
        spec["terminationGracePeriodSeconds"] = 1
    if spec.get("resources"):
        _default_pod_level_requests(spec)
    pod.setdefault("status", {})


def default_pod_template(template: Obj) -> None:
    template.setdefault("metadata", {})
    default_pod_spec(template.setdefault("spec", {}))


def default_pod_spec(spec: Obj) -> None:
    spec.setdefault("dnsPolicy", "ClusterFirst")
    spec.setdefault("restartPolicy", "Always")
    spec.setdefault("securityContext", {})
    spec.setdefault("terminationGracePeriodSeconds", 30)
    spec.setdefault("schedulerName", "default-scheduler")
    spec.pop("schedulingGroup", None)  # alpha, disabled by default
    for field in ("containers", "initContainers", "ephemeralContainers"):
        for container in spec.get(field) or ():
            default_container(container)
    for volume in spec.get("volumes") or ():
        default_volume(volume)
    account = spec.get("serviceAccountName") or spec.get("serviceAccount")
    if account:
        spec["serviceAccountName"] = spec["serviceAccount"] = account


def _pull_policy(image: str) -> str:
    return "Always" if image_tag(image) == "latest" else "IfNotPresent"


def _default_host_ports(container: Obj) -> None:
    for port in container.get("ports") or ():
        if "containerPort" in port:
            port.setdefault("hostPort", port["containerPort"])


def default_container(container: Obj) -> None:
    container.setdefault("resources", {})
    container.setdefault("terminationMessagePath", "/dev/termination-log")
    container.setdefault("terminationMessagePolicy", "File")
    if "imagePullPolicy" not in container:
        container["imagePullPolicy"] = _pull_policy(container.get("image", ""))
    for port in container.get("ports") or ():
        port.setdefault("protocol", "TCP")
    for field in ("livenessProbe", "readinessProbe", "startupProbe"):
        if field in container:
            default_probe(container[field])
    if "lifecycle" in container:
        _default_lifecycle(container)
    for variable in container.get("env") or ():
        source = variable.get("valueFrom")
        if source:
            _default_field_reference(source)
            if "fileKeyRef" in source:
                source["fileKeyRef"].setdefault("optional", False)


def _default_lifecycle(container: Obj) -> None:
    lifecycle = container["lifecycle"]
    if lifecycle.pop("stopSignal", None) is not None and not lifecycle:  # alpha, disabled
        del container["lifecycle"]
    for handler in lifecycle.values():
        if "httpGet" in handler:
            _default_http_get(handler["httpGet"])


@memoised
def image_tag(image: str) -> str:
    """Return the tag of an image reference; "latest" without tag and digest."""
    match = _REFERENCE.fullmatch(image)
    if match is None or len(match[1]) > 255:
        return ""
    return match[2] or ("" if match[3] else "latest")


def _requests_from_limits(container: Obj) -> None:
    resources = container.get("resources")
    if resources and resources.get("limits"):
        requests = resources.setdefault("requests", {})
        for name, amount in resources["limits"].items():
            requests.setdefault(name, amount)


def _default_pod_level_requests(spec: Obj) -> None:
    """Default the pod-level requests of a pod that has pod-level limits.

    Each request defaults to the sum of the containers' requests, or else to the limit.
    """
    resources = spec["resources"]
    limits = resources.get("limits")
    if not limits:
        return
    requests = resources.setdefault("requests", {})
    for name, amount in container_total(spec, "requests").items():
        if name in ("cpu", "memory"):
            requests.setdefault(name, amount)
    for name, amount in limits.items():
        requests.setdefault(name, amount)


def default_probe(probe: Obj) -> None:
    probe.setdefault("timeoutSeconds", 1)
    probe.setdefault("periodSeconds", 10)
    probe.setdefault("successThreshold", 1)
    probe.setdefault("failureThreshold", 3)
    if "httpGet" in probe:
        _default_http_get(probe["httpGet"])
    if "grpc" in probe:
        probe["grpc"].setdefault("service", "")


def _default_http_get(action: Obj) -> None:
    action.setdefault("path", "/")
    action.setdefault("scheme", "HTTP")


def _default_field_reference(source: Obj) -> None:
    if "fieldRef" in source:
        source["fieldRef"].setdefault("apiVersion", "v1")
    if "resourceFieldRef" in source:
        source["resourceFieldRef"].setdefault("divisor", "0")


def default_volume(volume: Obj) -> None:
    if volume.keys() <= {"name"}:
        volume["emptyDir"] = {}
        return
    for field in ("secret", "configMap", "downwardAPI"):
        if field in volume:
            volume[field].setdefault("defaultMode", FILE_MODE)
            for item in volume[field].get("items") or ():
                _default_field_reference(item)
    if "projected" in volume:
        _default_projected(volume["projected"])
    if "hostPath" in volume:
        volume["hostPath"].setdefault("type", "")
    if "image" in volume:
        image = volume["image"]
        image.setdefault("pullPolicy", _pull_policy(image.get("reference", "")))
    if "ephemeral" in volume:
        template = volume["ephemeral"].get("volumeClaimTemplate")
        if template is not None:
            template.setdefault("metadata", {})
            template.setdefault("spec", {}).setdefault("volumeMode", "Filesystem")
            template["spec"].setdefault("resources", {})
    default_legacy_volume(volume)


def _default_projected(projected: Obj) -> None:
    projected.setdefault("defaultMode", FILE_MODE)
    projected.setdefault("sources", None)
    for source in projected.get("sources") or ():
        for gated in ("clusterTrustBundle", "podCertificate"):  # beta, disabled by default
            source.pop(gated, None)
        if "serviceAccountToken" in source:
            source["serviceAccountToken"].setdefault(
                "expirationSeconds", SERVICE_ACCOUNT_TOKEN_SECONDS
            )
        for item in (source.get("downwardAPI") or {}).get("items") or ():
            _default_field_reference(item)


def default_legacy_volume(volume: Obj) -> None:
    """Set defaults for the legacy volume plugins that pods and PersistentVolumes share."""
    if "iscsi" in volume:
        volume["iscsi"].setdefault("iscsiInterface", "default")
    if "rbd" in volume:
        rbd = volume["rbd"]
        rbd.setdefault("pool", "rbd")
        rbd.setdefault("user", "admin")
        rbd.setdefault("keyring", "/etc/ceph/keyring")
    if "azureDisk" in volume:
        disk = volume["azureDisk"]
        disk.setdefault("cachingMode", "ReadWrite")
        disk.setdefault("kind", "Shared")
        disk.setdefault("fsType", "ext4")
        disk.setdefault("readOnly", False)
    if "scaleIO" in volume:
        volume["scaleIO"].setdefault("storageMode", "ThinProvisioned")
        volume["scaleIO"].setdefault("fsType", "xfs")
