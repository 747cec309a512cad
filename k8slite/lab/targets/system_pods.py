"""Recognizes the mirror pods that only represent k8slite's own processes. Pure."""

from __future__ import annotations

from typing import Final

from k8slite.api.meta import Obj

MIRROR: Final = "kubernetes.io/config.mirror"
ALTERNATIVES: Final = {
    "kube-dns": "use the fault fail-dns on the pods that look up names",
    "kube-proxy": "use a target such as proxy-1 or proxy-all",
    "kindnet": "use a target such as proxy-1, or partition the node",
    "etcd": "use a target such as raftkv-1 or raft-leader",
    "kube-apiserver": "use a target such as apiserver-1 or apiserver-all",
    "kube-controller-manager": "use a target such as controller-manager-leader",
    "kube-scheduler": "use a target such as scheduler-leader",
}


def why_no_target(pod: Obj) -> str:
    """Explain why no fault can affect this pod, and what to do. Returns "" for a real pod."""
    if MIRROR not in (pod["metadata"].get("annotations") or ()):
        return ""
    container = pod["spec"]["containers"][0]
    name = container["name"]
    if name not in ALTERNATIVES or not container["image"].startswith(f"k8slite/{name}:"):
        return ""
    return (
        f"pod faults cannot affect {name} pods, which only represent a k8slite process: "
        + (ALTERNATIVES[name])
    )
