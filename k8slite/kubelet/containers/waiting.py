"""Events for containers that wait to be started."""

from __future__ import annotations

from collections.abc import Mapping

from k8slite.api.meta import Obj
from k8slite.kubelet.context import Context
from k8slite.kubelet.plan import Waiting
from k8slite.kubelet.pods import full_name


def record_waiting(
    context: Context, pod: Obj, before: Mapping[str, Waiting], now: Mapping[str, Waiting]
) -> None:
    """Record an event for each container with a new reason to wait; both arguments are by name."""
    for name, why in now.items():
        if before.get(name) == why or why.trying:
            continue
        if why.reason == "CrashLoopBackOff":
            text = f"Back-off restarting failed container {name} in pod {full_name(pod)}"
            context.event(pod, "Warning", "BackOff", text, name)
        elif why.reason == "ImagePullBackOff":
            text = why.message.partition(": ErrImagePull")[0]
            context.event(pod, "Normal", "BackOff", text, name)
            context.event(pod, "Warning", "Failed", "Error: ImagePullBackOff", name)
