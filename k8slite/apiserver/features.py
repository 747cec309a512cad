"""Feature gates: behaviour that Kubernetes 1.36 disables by default, and that can be enabled."""

from __future__ import annotations

MAX_UNAVAILABLE_STATEFUL_SET = "MaxUnavailableStatefulSet"
GATES = (MAX_UNAVAILABLE_STATEFUL_SET,)


def enabled_by(flag: str) -> frozenset[str]:
    """Return the gates that `--feature-gates A=true,B=false` enables. Raises ValueError."""
    values: dict[str, str] = {}
    for setting in filter(None, flag.replace(" ", "").split(",")):
        gate, _, value = setting.partition("=")
        if gate not in GATES:
            raise ValueError(f"feature gate {gate!r} cannot be set; these can: {', '.join(GATES)}")
        if value not in ("true", "false"):
            raise ValueError(f"{setting!r} must be {gate}=true or {gate}=false")
        values[gate] = value
    return frozenset(gate for gate, value in values.items() if value == "true")
