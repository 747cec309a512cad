"""Finds the objects that a pod refers to. Pure."""

from __future__ import annotations

from collections.abc import Iterator

from k8slite.api.meta import Obj

CONTAINERS = ("initContainers", "containers", "ephemeralContainers")


def references_of(pod: Obj) -> Iterator[tuple[str, str]]:
    """Yields (plural, name): secrets, configmaps, persistentvolumeclaims, serviceaccounts and
    resourceclaims in the pod's namespace, and clustertrustbundles. May contain duplicates.
    """
    spec = pod["spec"]
    status = pod.get("status") or {}
    if spec.get("serviceAccountName"):
        yield "serviceaccounts", spec["serviceAccountName"]
    for secret in spec.get("imagePullSecrets") or ():
        yield "secrets", secret.get("name", "")
    for kind in CONTAINERS:
        for container in spec.get(kind) or ():
            yield from _of_container(container)
    for volume in spec.get("volumes") or ():
        yield from _of_volume(volume, pod["metadata"].get("name", ""))
    for claim in spec.get("resourceClaims") or ():
        if claim.get("resourceClaimName"):
            yield "resourceclaims", claim["resourceClaimName"]
    extended = status.get("extendedResourceClaimStatus") or {}
    for claim in (*(status.get("resourceClaimStatuses") or ()), extended):
        if claim.get("resourceClaimName"):
            yield "resourceclaims", claim["resourceClaimName"]


def used_volumes(spec: Obj) -> list[Obj]:
    """Returns the volumes that some container uses. As upstream, the kubelet ignores the others."""
    names = set()
    for container in (container for kind in CONTAINERS for container in spec.get(kind) or ()):
        for field in ("volumeMounts", "volumeDevices"):
            names |= {entry["name"] for entry in container.get(field) or ()}
        for variable in container.get("env") or ():
            if file := (variable.get("valueFrom") or {}).get("fileKeyRef"):
                names.add(file["volumeName"])
    return [volume for volume in spec.get("volumes") or () if volume["name"] in names]


def _of_container(container: Obj) -> Iterator[tuple[str, str]]:
    for source in container.get("envFrom") or ():
        yield from _keyed(source, "secretRef", "configMapRef")
    for variable in container.get("env") or ():
        yield from _keyed(variable.get("valueFrom") or {}, "secretKeyRef", "configMapKeyRef")


def _keyed(source: Obj, secret: str, config_map: str) -> Iterator[tuple[str, str]]:
    if source.get(secret):
        yield "secrets", source[secret].get("name", "")
    if source.get(config_map):
        yield "configmaps", source[config_map].get("name", "")


def _of_volume(volume: Obj, pod_name: str) -> Iterator[tuple[str, str]]:
    if volume.get("secret"):
        yield "secrets", volume["secret"].get("secretName", "")
    if volume.get("configMap"):
        yield "configmaps", volume["configMap"].get("name", "")
    if volume.get("persistentVolumeClaim"):
        yield "persistentvolumeclaims", volume["persistentVolumeClaim"]["claimName"]
    if volume.get("ephemeral"):
        yield "persistentvolumeclaims", f"{pod_name}-{volume['name']}"
    for source in (volume.get("projected") or {}).get("sources") or ():
        yield from _keyed(source, "secret", "configMap")
        if source.get("clusterTrustBundle"):
            yield "clustertrustbundles", source["clusterTrustBundle"].get("name", "")
    for source in volume.values():
        if isinstance(source, dict):  # a driver's credentials
            for field in ("secretRef", "nodePublishSecretRef"):
                if source.get(field):
                    yield "secrets", source[field].get("name", "")
    if (volume.get("azureFile") or {}).get("secretName"):
        yield "secrets", volume["azureFile"]["secretName"]
