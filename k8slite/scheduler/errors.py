"""Shows the unexpected errors of plugins and of the scheduler in the log and as a metric."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from k8slite.api.meta import Obj
from k8slite.client.events import EventRecorder
from k8slite.client.item_errors import report_item_error
from k8slite.client.metrics import Counter
from k8slite.scheduler.cache.pod_info import PodInfo
from k8slite.scheduler.extension_points import Plugin
from k8slite.scheduler.framework import Factory, Handle
from k8slite.scheduler.guard import GuardedPlugin, PluginFailed


class PodErrors:
    """The errors during one leadership."""

    def __init__(self, recorder: EventRecorder, count: Counter) -> None:
        self._recorder = recorder
        self._count = count

    def guard(self, factory: Factory | None) -> Factory | None:
        """Return a factory for the same plugin, whose errors fail only one pod."""
        if factory is None:
            return None

        def guarded(args: Mapping[str, Any], handle: Handle) -> Plugin:
            return GuardedPlugin(factory(args, handle), self.warn)

        return guarded

    def report(self, pod: PodInfo, error: Exception) -> str:
        """Log and count an error. Returns the message for the pod's Event and status."""
        if not isinstance(error, PluginFailed):
            self._count.add("", "", pod.scheduler_name)
            return report_item_error("the scheduler", pod.key, error)
        self._count.add(error.point, error.plugin, pod.scheduler_name)
        report_item_error(f"{error.point} plugin {error.plugin}", pod.key, error.error)
        return str(error)

    def warn(self, pod: PodInfo, error: PluginFailed) -> None:
        """Report an error that does not change the pod's status."""
        self._recorder.event(pod.pod, "Warning", "InternalError", self.report(pod, error))

    def show_handler_error(self, informer: str, obj: Obj, message: str) -> None:
        self._count.add(informer, "", "")
        self._recorder.event(obj, "Warning", "InternalError", message)
