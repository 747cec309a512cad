"""The names that k8slite creates in the subdirectories of a cluster (pure).

`down` deletes only these, each with all its contents. Users keep files there too, such as a backup
in `data` or an archive in `images`. So add every new file here, and keep the former names.
"""

from __future__ import annotations

import re
from typing import Final

_COMPONENT: Final = r"(raftkv|apiserver|scheduler|controller-manager|kubelet|proxy|fleet)-\d+"
_AUDIT_LOG: Final = r"apiserver-\d+-audit(-\d{4}-[-\dT.]+)?\.log"
_RANDOM: Final = "[a-z0-9_]{8}"
"""The ending of a name from `tempfile`."""
_IDENTITY: Final = (
    r"((store-|front-proxy-)?ca|(store|front-proxy|apiserver-kubelet)-client|service-accounts"
    r"|admin|apiserver|scheduler|controller-manager|proxy|cloud|(raftkv|node)-\d+)"
)
_NAMES: Final = {
    "data": (
        r"raftkv-\d+(\.old)?", "agents", r"cloud\.json", "config", "etcd", "kind-name", "store",
        "store-unclaimed", r"(snapshot|before-change)\.db", r"trash\.key",
        rf"{_COMPONENT}\.version",
        r"\.etcdctl-[0-9a-f]+", rf"\.(snapshot|restore)-{_RANDOM}",
    ),
    "images": ("cache", "images", "layers", "locks", "pulls", "temporary", "used"),
    "logs": (
        rf"({_COMPONENT}|supervisor|zygote|cluster)\.(log|records)", _AUDIT_LOG, r"runbook\.txt",
        r"\.runbook-step", rf"(operator|port-forward)-{_RANDOM}\.out",
    ),
    "nodes": (r"node-\d+",),
    "pki": (rf"{_IDENTITY}\.(crt|key|pub|kubeconfig)", "volume-plugins"),
    "run": (
        r"(supervisor|operation|no-back-off)\.lock", r".*\.sock", rf"{_COMPONENT}\.config",
        _AUDIT_LOG,
        r"(audit-policy|cluster|code|pod-faults)(\.json|\.tmp)", "audit-pods", "creations",
        "kubectl", "no-trash", "restoring", "starvation", "stopping", "tmp", "webhooks",
        r"(blocked-egress|resolved-names)\.jsonl",
        rf"(credentials-|kubeconfig-|operator-|tmp){_RANDOM}",
    ),
    "volumes": (
        r"(pvc-(restored-)?[-0-9a-f]+|snapshot-[0-9a-f]{8}(-[0-9a-f]+){4})(\.new)?",
        r"\.(disks|trash|trial(\.new)?)",
    ),
}  # fmt: skip
DIRECTORIES: Final = tuple(_NAMES)


def is_own(directory: str, name: str) -> bool:
    """Whether k8slite creates this name in the subdirectory, also as a draft or a rotated log."""
    names = "|".join(_NAMES[directory])
    pattern = rf"(?:{names})|\.+(?:{names})(\.[0-9a-f]+)*|(?=.*\.log\.)(?:{names})\.\d{{1,2}}"
    return re.fullmatch(pattern, name) is not None
