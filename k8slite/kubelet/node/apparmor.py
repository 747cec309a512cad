"""AppArmor: the profile for a container, and whether this host supports profiles."""

from __future__ import annotations

from pathlib import Path
from typing import Final

from k8slite.api.meta import Obj
from k8slite.kubelet.pods import all_containers

ENABLED: Final = Path("/sys/module/apparmor/parameters/enabled")


def is_enabled() -> bool:
    """Return whether the kernel has AppArmor enabled."""
    try:
        return ENABLED.read_text().startswith("Y")
    except OSError:
        return False


def profile_of(pod: Obj, container: Obj) -> str:
    """Return the name of a loaded profile, `runtime` for the runtime's own, or "" for none.

    Pure.
    """
    of_pod = (pod["spec"].get("securityContext") or {}).get("appArmorProfile")
    given = (container.get("securityContext") or {}).get("appArmorProfile") or of_pod or {}
    if given.get("type") == "Localhost":
        return str(given["localhostProfile"])
    return "runtime" if given.get("type") == "RuntimeDefault" else ""


def wants_profile(pod: Obj) -> bool:
    """Return whether any of a pod's containers asks for an AppArmor profile."""
    return any(profile_of(pod, container) for container in all_containers(pod))
