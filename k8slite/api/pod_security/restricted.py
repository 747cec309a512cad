"""The additional checks of the level "restricted"."""

from __future__ import annotations

from k8slite.api.pod_security import baseline
from k8slite.api.pod_security.checks import Check, Found, Pod, containers, plural, quoted, setters

_VOLUMES = frozenset(
    (
        "configMap",
        "csi",
        "downwardAPI",
        "emptyDir",
        "ephemeral",
        "image",
        "persistentVolumeClaim",
        "projected",
        "secret",
    )
)


def _escalation(pod: Pod) -> Found | None:
    contexts = pod.contexts()
    bad = [name for name, own in contexts if own.get("allowPrivilegeEscalation") is not False]
    if not bad or pod.is_windows():
        return None
    text = f"{containers(bad)} must set securityContext.allowPrivilegeEscalation=false"
    return Found("allowPrivilegeEscalation != false", text)


def _capabilities(pod: Pod) -> Found | None:
    if pod.is_windows():
        return None
    keeping = [
        name
        for name, context in pod.contexts()
        if "ALL" not in ((context.get("capabilities") or {}).get("drop") or ())
    ]
    violations = []
    if keeping:
        violations.append(
            f'{containers(keeping)} must set securityContext.capabilities.drop=["ALL"]'
        )
    if more := baseline.added(pod, frozenset(("NET_BIND_SERVICE",))):
        violations.append(more)
    return Found("unrestricted capabilities", "; ".join(violations)) if violations else None


def _volumes(pod: Pod) -> Found | None:
    bad = [
        (volume.get("name", ""), next((key for key in volume if key != "name"), "unknown"))
        for volume in pod.spec.get("volumes") or ()
        if not _VOLUMES & volume.keys()
    ]
    if not bad:
        return None
    kinds = sorted({kind for _, kind in bad})
    names = [name for name, _ in bad]
    return Found(
        "restricted volume types",
        f"{plural('volume', names)} {quoted(names)} {plural('uses', names, 'use')} "
        f"restricted volume {plural('type', kinds)} {quoted(kinds)}",
    )


def _non_root(pod: Pod) -> Found | None:
    if pod.has_own_users():
        return None
    reason = "runAsNonRoot != true"
    if who := setters(pod, lambda context: context.get("runAsNonRoot") is False):
        return Found(reason, f"{who} must not set securityContext.runAsNonRoot=false")
    silent = _silent(pod, "runAsNonRoot")
    text = f"pod or {containers(silent)} must set securityContext.runAsNonRoot=true"
    return Found(reason, text) if silent else None


def _silent(pod: Pod, field: str) -> list[str]:
    """Return the containers for which neither they nor the pod set the field."""
    if pod.context().get(field):
        return []
    return [name for name, context in pod.contexts() if not context.get(field)]


def _user(pod: Pod) -> Found | None:
    if pod.has_own_users():
        return None
    who = setters(pod, lambda context: context.get("runAsUser") == 0)
    return Found("runAsUser=0", f"{who} must not set runAsUser=0") if who else None


def _seccomp(pod: Pod) -> Found | None:
    if pod.is_windows():
        return None
    if found := baseline.seccomp(pod):
        return found
    silent = _silent(pod, "seccompProfile")
    kinds = '"RuntimeDefault" or "Localhost"'
    text = f"pod or {containers(silent)} must set securityContext.seccompProfile.type to {kinds}"
    return Found("seccompProfile", text) if silent else None


RESTRICTED: tuple[tuple[int, Check], ...] = (
    (8, _escalation),
    (22, _capabilities),
    (0, _volumes),
    (0, _non_root),
    (23, _user),
    (19, _seccomp),
)
"""The first minor version with the check, and the check, in output order."""

OVERRIDDEN = {"capabilities_baseline": 22, "seccompProfile_baseline": 19, "hostPathVolumes": 0}
"""Checks of "baseline" that these replace, and since which minor version."""
