"""Defaults of storage classes, CSI drivers and claims of devices."""

from __future__ import annotations

from k8slite.api.meta import Obj


def default_storage_class(o: Obj) -> None:
    o.setdefault("reclaimPolicy", "Delete")
    o.setdefault("volumeBindingMode", "Immediate")


def default_csi_driver(o: Obj) -> None:
    spec = o.setdefault("spec", {})
    spec.pop("preventPodSchedulingIfMissing", None)  # alpha, disabled by default
    spec.setdefault("attachRequired", True)
    spec.setdefault("podInfoOnMount", False)
    spec.setdefault("storageCapacity", False)
    spec.setdefault("fsGroupPolicy", "ReadWriteOnceWithFSType")
    spec.setdefault("requiresRepublish", False)
    spec.setdefault("seLinuxMount", False)
    if not spec.get("volumeLifecycleModes"):
        spec["volumeLifecycleModes"] = ["Persistent"]


def default_resource_claim(o: Obj) -> None:
    _device_requests(o.setdefault("spec", {}))
    allocation = (o.get("status") or {}).get("allocation") or {}
    for result in (allocation.get("devices") or {}).get("results") or ():
        for toleration in result.get("tolerations") or ():
            toleration.setdefault("operator", "Equal")


def default_resource_claim_template(o: Obj) -> None:
    _device_requests(o.setdefault("spec", {}).setdefault("spec", {}))


def _device_requests(spec: Obj) -> None:
    """Set defaults for a claim's device requests, including a count of one device."""
    for request in spec.setdefault("devices", {}).get("requests") or ():
        for wanted in (request.get("exactly"), *(request.get("firstAvailable") or ())):
            if wanted is None:
                continue
            if wanted.setdefault("allocationMode", "ExactCount") == "ExactCount":
                wanted.setdefault("count", 1)
            for toleration in wanted.get("tolerations") or ():
                toleration.setdefault("operator", "Equal")
