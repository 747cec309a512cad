"""A container's resources and security context in the runtime's format. Pure."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping

from k8slite.api.meta import Obj
from k8slite.api.values.quantity import milli_value, value
from k8slite.kubelet.inputs.fields import cpu_shares
from k8slite.kubelet.node.apparmor import profile_of
from k8slite.kubelet.paths import KUBELET_DIRECTORY
from k8slite.kubelet.runtime.interface import Resources, Security

PERIOD_US = 100_000
QUOTA_US_MIN = 1000
OOM_BY_CLASS = {"Guaranteed": -997, "BestEffort": 1000}


def resources_of(pod: Obj, container: Obj, *, pids_max: int, memory_total: int) -> Resources:
    """Converts requests and limits to kernel limits, like the kubelet."""
    given = container.get("resources") or {}
    requests = given.get("requests") or {}
    limits = given.get("limits") or {}
    request = requests.get("cpu", limits.get("cpu"))
    quota = 0
    if limits.get("cpu"):
        quota = max(QUOTA_US_MIN, milli_value(str(limits["cpu"])) * PERIOD_US // 1000)
    memory = value(str(limits["memory"])) if limits.get("memory") else 0
    wanted = requests.get("memory", limits.get("memory"))
    quality = (pod.get("status") or {}).get("qosClass", "")
    return Resources(
        cpu_shares=cpu_shares(milli_value(str(request)) if request else 0),
        cpu_quota_us=quota,
        cpu_period_us=PERIOD_US,
        memory_bytes=memory,
        pids_max=pids_max,
        oom_score_adj=OOM_BY_CLASS.get(
            quality, _burstable(value(str(wanted)) if wanted else 0, memory_total)
        ),
    )


def memory_of(capacity: Mapping[str, str]) -> int:
    """Return the node's memory capacity in bytes."""
    return value(str(capacity["memory"]))


def _burstable(memory: int, total: int) -> int:
    """Return the oom_score_adj of a Burstable pod: the larger its memory request, the lower."""
    share = 1000 - 1000 * memory // max(total, 1)
    return max(3, min(999, share))


def security_of(
    pod: Obj,
    container: Obj,
    resolve: Callable[[str], str] = str,
    *,
    groups: Iterable[int] = (),
) -> Security:
    """Return the container's security context, with the pod's as default.

    `resolve` finds a seccomp profile by its path on the node. `groups` holds additional groups for
    the container's devices.
    """
    of_pod = pod["spec"].get("securityContext") or {}
    own = container.get("securityContext") or {}
    capabilities = own.get("capabilities") or {}
    groups = [*(of_pod.get("supplementalGroups") or ()), *groups]
    if of_pod.get("fsGroup") is not None:
        groups.append(of_pod["fsGroup"])
    return Security(
        user=own.get("runAsUser", of_pod.get("runAsUser")),
        group=own.get("runAsGroup", of_pod.get("runAsGroup")),
        supplemental_groups=tuple(groups),
        run_as_non_root=bool(own.get("runAsNonRoot", of_pod.get("runAsNonRoot"))),
        privileged=bool(own.get("privileged")),
        read_only_root=bool(own.get("readOnlyRootFilesystem")),
        no_new_privileges=own.get("allowPrivilegeEscalation") is False,
        strict_groups=of_pod.get("supplementalGroupsPolicy") == "Strict",
        seccomp=_seccomp(own.get("seccompProfile") or of_pod.get("seccompProfile") or {}, resolve),
        apparmor=profile_of(pod, container),
        unmasked_proc=own.get("procMount") == "Unmasked",
        add_capabilities=tuple(capabilities.get("add") or ()),
        drop_capabilities=tuple(capabilities.get("drop") or ()),
    )


def _seccomp(profile: Obj, resolve: Callable[[str], str]) -> str:
    if profile.get("type") == "Localhost":
        return resolve(f"{KUBELET_DIRECTORY}/seccomp/{profile['localhostProfile']}")
    return "runtime" if profile.get("type") == "RuntimeDefault" else ""
