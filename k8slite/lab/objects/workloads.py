"""Recognizes the built-in kinds that lead to pods (pure)."""

from __future__ import annotations

from typing import Final

from k8slite.api.meta import Obj

WITH_PODS: Final = {
    "v1": ("Pod", "ReplicationController"),
    "apps/v1": ("Deployment", "StatefulSet", "DaemonSet", "ReplicaSet"),
    "batch/v1": ("Job", "CronJob"),
}


def has_pods(obj: Obj) -> bool:
    """Whether the object is a pod, or a workload that creates pods."""
    return obj.get("kind") in WITH_PODS.get(obj.get("apiVersion", ""), ())
