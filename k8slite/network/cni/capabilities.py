"""The arguments that plugins ask for in `capabilities`, and get in `runtimeConfig`. Pure.

Their names and spelling are containerd's, which capitalizes fields unlike CNI's conventions. Like
containerd, k8slite passes no `ipRanges`.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from k8slite.api.meta import Obj
from k8slite.api.values import quantity

ANNOTATIONS: Final = "io.kubernetes.cri.pod-annotations"
RATE_MIN: Final = 10**3
RATE_MAX: Final = 10**15
BURST: Final = 2**32 - 1


def capabilities_of(pod: Obj, cgroup: str) -> Obj:
    """Return a pod's arguments. `pod` is as `SandboxConfig.described`.

    Raises ValueError for an invalid bandwidth annotation, even if no plugin would apply it.
    """
    annotations = pod.get("annotations") or {}
    ports = [
        {name[0].upper() + name[1:]: value for name, value in port.items()}
        for port in pod.get("ports") or ()
    ]
    optional = {
        "portMappings": ports,
        "bandwidth": _bandwidth(annotations),
        "dns": {name.capitalize(): words or None for name, words in pod.get("dns", {}).items()},
        "cgroupPath": cgroup,
    }
    return {ANNOTATIONS: annotations} | {name: value for name, value in optional.items() if value}


def _bandwidth(annotations: Mapping[str, str]) -> dict[str, int]:
    limits = {}
    for direction in ("Ingress", "Egress"):
        name = f"kubernetes.io/{direction.lower()}-bandwidth"
        rate = _rate(name, annotations[name]) if name in annotations else 0
        limits[f"{direction}Rate"] = rate
        limits[f"{direction}Burst"] = BURST if rate else 0
    return limits if any(limits.values()) else {}


def _rate(name: str, text: str) -> int:
    try:
        rate = quantity.value(text)
    except ValueError:
        rate = 0
    if not RATE_MIN <= rate <= RATE_MAX:
        raise ValueError(f"annotation {name}: {text!r} must be bits a second, from 1k to 1P")
    return rate
