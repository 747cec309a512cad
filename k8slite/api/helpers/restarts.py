"""Decides whether a terminated container restarts: by its rules, its own policy, or the pod's.
Pure.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from k8slite.api.meta import Obj

RESTART_ALL: Final = "RestartAllContainers"
"""The rule action that restarts all containers of the pod, including init containers."""


def restart_policy(spec: Obj, container: Mapping[str, Any] | None = None) -> str:
    own = (container or {}).get("restartPolicy")
    policy: str = own or spec.get("restartPolicy", "Always")
    return policy


def rule_of(container: Obj, exit_code: int) -> str:
    """Return the action of the first matching rule, or ""."""
    for rule in container.get("restartPolicyRules") or ():
        codes = rule.get("exitCodes") or {}
        if (exit_code in (codes.get("values") or ())) == (codes.get("operator") == "In"):
            action: str = rule["action"]
            return action
    return ""


def should_restart(spec: Obj, container: Obj, exit_code: int) -> bool:
    if rule_of(container, exit_code):
        return True
    policy = restart_policy(spec, container)
    return policy == "Always" or (policy == "OnFailure" and exit_code != 0)


def may_restart_all(spec: Obj) -> bool:
    return any(
        rule.get("action") == RESTART_ALL
        for field in ("initContainers", "containers")
        for container in spec.get(field) or ()
        for rule in container.get("restartPolicyRules") or ()
    )
