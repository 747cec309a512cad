"""The loop shared by Endpoints and EndpointSlices: maps changes of pods to keys of Services."""

from __future__ import annotations

from collections.abc import Sequence

import trio

from k8slite.api.helpers.propagation import ENDPOINTS_DELAY, delay_of
from k8slite.api.kinds import NODES, PODS, SERVICES, Kind
from k8slite.api.meta import Obj, deleting, key, labels, make_key, namespace
from k8slite.api.status import CONFLICT, ApiError
from k8slite.client.events import EventRecorder
from k8slite.client.informer import Informer
from k8slite.client.workqueue import WorkQueue
from k8slite.controllers.actions import Action
from k8slite.controllers.context import Context, enqueue_to
from k8slite.controllers.execute import Done, carry_out, is_about_ending_namespace
from k8slite.controllers.services.service_pods import pod_selector, relevant, services_of
from k8slite.controllers.workloads.pods import is_ready


class ServiceLoop:
    """Informers and their handlers. A pod enqueues the Services that select it or did so before."""

    def __init__(self, context: Context, written: Kind, service_label: str = "") -> None:
        """Set up the work queue and the informers.

        `written` is the kind that the controller writes. Changes of such objects enqueue their
        Service, which is named by the label `service_label`, or else has the same name.
        """
        self.queue: WorkQueue[str] = WorkQueue(spacing_seconds=context.timings.coalesce)
        self.services: Informer = context.informer(SERVICES)
        self.pods: Informer = context.informer(PODS)
        self.results: Informer = context.informer(written)
        self._label = service_label
        self._api = context.api
        self._context = context
        self._nodes = context.informer(NODES)
        self._departed: dict[str, Obj] = {}
        """The last ready version of each pod whose removal its node's ENDPOINTS_DELAY postpones."""
        self.services.add_handler(enqueue_to(self.queue))
        self.pods.add_handler(self._on_pod)
        self.results.add_handler(self._on_result)

    async def wait_synced(self) -> None:
        for informer in (self.services, self.pods, self.results):
            await informer.wait_synced()

    async def carry_out(
        self,
        recorder: EventRecorder,
        about: Obj | None,
        actions: Sequence[Action],
        failed: tuple[str, str],
        done: Done | None = None,
    ) -> None:
        """Execute actions, and record API errors as Warning events on `about`.

        `failed` gives the event's reason and message prefix. See `execute.carry_out`.
        """
        try:
            await carry_out(self._api, recorder, actions, done)
        except ApiError as error:
            if is_about_ending_namespace(error):
                return
            if about is not None and error.code != CONFLICT:
                reason, message = failed
                recorder.event(about, "Warning", reason, f"{message}: {error}")
            raise

    def pods_near(self, service: Obj) -> list[Obj]:
        """Return the pods that the Service selects."""
        selector = pod_selector(service)
        pods = self.pods.select(namespace(service), selector)
        if not self._departed:
            return [*pods]
        departed = (pod for pod in self._departed.values() if namespace(pod) == namespace(service))
        late = [pod for pod in departed if selector.matches(labels(pod))]
        return [*(pod for pod in pods if key(pod) not in self._departed), *late]

    def _on_pod(self, old: Obj | None, new: Obj | None) -> None:
        if old is not None and new is not None and relevant(old) == relevant(new):
            return
        if old is not None and _serves(old) and not (new is not None and _serves(new)):
            node = self._nodes.get(old["spec"].get("nodeName", ""))
            if delay := delay_of(node, self._context.host.now(), ENDPOINTS_DELAY):
                self._departed[key(old)] = old
                self._context.nursery.start_soon(self._remove_later, old, delay)
        for pod in (old, new):
            if pod is not None:
                self.enqueue_services_of(pod)

    async def _remove_later(self, pod: Obj, delay: float) -> None:
        await trio.sleep(delay)
        self._departed.pop(key(pod), None)
        self.enqueue_services_of(pod)

    def enqueue_services_of(self, pod: Obj) -> None:
        for service in services_of(self.services, pod):
            self.queue.add(service)

    def _on_result(self, old: Obj | None, new: Obj | None) -> None:
        result = new or old
        assert result is not None
        if not self._label:
            self.queue.add(key(result))
        elif self._label in labels(result):
            self.queue.add(make_key(namespace(result), labels(result)[self._label]))


def _serves(pod: Obj) -> bool:
    return is_ready(pod) and not deleting(pod)
