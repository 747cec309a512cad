"""Recognizes mirror pods: those of static pods, and those of k8slite's own processes. Pure."""

from __future__ import annotations

import re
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


def is_static(pod: Obj) -> bool:
    """Whether a kubelet runs this pod from a file, so that the API has only its mirror."""
    return MIRROR in (pod["metadata"].get("annotations") or ())


def uid_on_node(pod: Obj) -> str:
    """Return the UID that names a pod's containers and files. A mirror pod has another one."""
    metadata = pod.get("metadata", {})
    mirrored = (metadata.get("annotations") or {}).get(MIRROR, "")
    # Anybody can write an annotation, and the UID becomes part of paths.
    return str(mirrored if re.fullmatch(r"[\w-]{1,64}", mirrored) else metadata.get("uid", ""))


def as_on_node(pod: Obj) -> Obj:
    """Return a pod with the UID by which its kubelet knows it."""
    if not is_static(pod):
        return pod
    return {**pod, "metadata": {**pod["metadata"], "uid": uid_on_node(pod)}}


def why_no_target(pod: Obj) -> str:
    """Explain why no fault can affect this pod, and what to do. Returns "" for a real pod."""
    if not is_static(pod):
        return ""
    container = pod["spec"]["containers"][0]
    name = container["name"]
    if name not in ALTERNATIVES or not container["image"].startswith(f"k8slite/{name}:"):
        return ""
    return (
        f"pod faults cannot affect {name} pods, which only represent a k8slite process: "
        + (ALTERNATIVES[name])
    )
