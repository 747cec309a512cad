"""Defaults of HorizontalPodAutoscalers."""

from __future__ import annotations

from k8slite.api.meta import Obj

CPU_UTILIZATION = 80
"""The target of autoscalers without metrics, in percent of the request."""
METRICS_OF_V2 = "autoscaling.alpha.kubernetes.io/metrics"
"""An annotation of autoscaling/v1 for metrics that it has no fields for."""


def default_autoscaler_v1(o: Obj) -> None:
    spec = o.setdefault("spec", {})
    spec.setdefault("minReplicas", 1)
    if METRICS_OF_V2 not in ((o.get("metadata") or {}).get("annotations") or {}):
        spec.setdefault("targetCPUUtilizationPercentage", CPU_UTILIZATION)
    status = o.setdefault("status", {})
    status.setdefault("currentReplicas", 0)
    status.setdefault("desiredReplicas", 0)


UP_POLICIES: tuple[Obj, ...] = (
    {"type": "Pods", "value": 4, "periodSeconds": 15},
    {"type": "Percent", "value": 100, "periodSeconds": 15},
)
DOWN_POLICIES: tuple[Obj, ...] = ({"type": "Percent", "value": 100, "periodSeconds": 15},)


def default_autoscaler_v2(o: Obj) -> None:
    spec = o.setdefault("spec", {})
    spec.setdefault("minReplicas", 1)
    if not spec.get("metrics"):
        target = {"type": "Utilization", "averageUtilization": CPU_UTILIZATION}
        spec["metrics"] = [{"type": "Resource", "resource": {"name": "cpu", "target": target}}]
    behavior = spec.get("behavior")
    if behavior is not None:
        up = behavior.setdefault("scaleUp", {})
        up.setdefault("stabilizationWindowSeconds", 0)
        up.setdefault("selectPolicy", "Max")
        up.setdefault("policies", [dict(p) for p in UP_POLICIES])
        down = behavior.setdefault("scaleDown", {})
        down.setdefault("selectPolicy", "Max")
        down.setdefault("policies", [dict(p) for p in DOWN_POLICIES])
    status = o.setdefault("status", {})
    status.setdefault("desiredReplicas", 0)
    status.setdefault("currentMetrics", None)
