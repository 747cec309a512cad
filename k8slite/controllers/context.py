"""The context that controllers get from the manager, and helpers for their loops."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping
from math import inf
from typing import Any

import trio
from attrs import field, frozen

from k8slite.api.kinds import Kind
from k8slite.api.meta import Obj, key
from k8slite.client.api import Api
from k8slite.client.cache import Index
from k8slite.client.controller import run_workers
from k8slite.client.events import EventRecorder
from k8slite.client.informer import Informer, SharedInformers
from k8slite.client.item_errors import ItemErrors
from k8slite.client.metrics import Metrics
from k8slite.client.queue_metrics import watch_queue
from k8slite.client.workqueue import BACKOFF_SECONDS_MAX, K, WorkQueue
from k8slite.controllers.queue_names import UPSTREAM_NAMES
from k8slite.controllers.volume_provider import VolumeProvider
from raftkv.base.host import Host


@frozen(kw_only=True)
class ControllerTimings:
    """Timings in seconds. The defaults are those of Kubernetes 1.36."""

    node_monitor_period: float = 5.0
    node_monitor_grace: float = 50.0
    node_startup_grace: float = 60.0
    node_eviction_rate: float = 0.1
    """How many nodes per second can get a NoExecute taint in one zone; the first at once."""
    node_eviction_rate_secondary: float = 0.01
    """The rate in a large zone with many unreachable nodes. In a small one it is then 0."""
    unhealthy_zone_share: float = 0.55
    large_zone: int = 50
    """A zone with more nodes is large."""
    pod_gc_period: float = 20.0
    pod_gc_quarantine: float = 40.0
    """How long a node must be missing before its pods are deleted."""
    terminated_pods_max: int = 12_500
    namespace_retry: float = 1.0
    job_backoff: float = 10.0
    """The delay after a Job's first failed pod, doubled with each further one."""
    collector_delay: float = 0.0
    """How long the garbage collector lets the other controllers start first."""
    quota_resync: float = 300.0
    """How often usage is recounted without any change."""
    autoscaler_period: float = 15.0
    autoscaler_downscale_window: float = 300.0
    """The stabilization window for scaling down."""
    endpoints_mirror_max: int = 1000
    legacy_token_period: float = 365 * 24 * 3600.0
    """Secrets with tokens are marked after this time without use, and deleted after another."""
    legacy_token_sync: float = 24 * 3600.0
    coalesce: float = 0.05
    """Changes within this time are handled in one pass."""
    pod_rate: float = inf
    """How many pods each workload controller may create or delete per second, after a burst."""
    workload_retry_max: float = BACKOFF_SECONDS_MAX
    """The longest delay before a workload controller repeats a failed pass."""


KUBERNETES_TIMINGS = ControllerTimings()


@frozen
class Signing:
    """Certificate and private key of a CA (PEM)."""

    certificate: bytes
    key: bytes


@frozen
class Context:
    """The API, the shared informers, and the tasks of the current leadership."""

    api: Api
    host: Host
    informers: SharedInformers
    nursery: trio.Nursery
    timings: ControllerTimings = KUBERNETES_TIMINGS
    root_ca: str = ""
    """The cluster's CA certificate (PEM), published in every namespace."""
    workers: int = 5
    signing: Signing | None = None
    volumes: VolumeProvider | None = None
    metrics: Metrics = field(factory=Metrics)
    zonal_volumes: bool = field(default=False, kw_only=True)
    queues: dict[str, WorkQueue[Any]] = field(factory=dict)
    """All work queues by name, for metrics."""
    errors: ItemErrors = field(kw_only=True)

    @errors.default
    def _new_errors(self) -> ItemErrors:
        return ItemErrors(self.api, self.host, self.nursery, self.metrics)

    async def run_workers(
        self,
        name: str,
        queue: WorkQueue[K],
        reconcile: Callable[[K], Awaitable[float | None]],
        *,
        object_of: Callable[[K], Obj | None] | None = None,
    ) -> None:
        """Handle keys with this controller's number of workers until cancelled.

        `object_of` finds the object of a key, which gets an Event if `reconcile` has a bug.
        """

        def on_error(failed: K, message: str) -> None:
            self.errors.show(name, None if object_of is None else object_of(failed), message)

        watch_queue(self.metrics, self.queues, UPSTREAM_NAMES.get(name, name), queue)
        await run_workers(name, queue, reconcile, self.workers, on_error=on_error)

    def informer(self, kind: Kind, **indexes: Index) -> Informer:
        return self.informers.of(kind, indexes)

    def recorder(self, component: str) -> EventRecorder:
        """Return a recorder for Events of this component, such as "deployment-controller"."""
        recorder = EventRecorder(self.api, self.host, component)
        self.nursery.start_soon(recorder.run, name=f"events {component}")
        return recorder


Controller = Callable[[Context], Awaitable[None]]
"""Runs until cancelled."""


def enqueue_to(queue: WorkQueue[str]) -> Callable[[Obj | None, Obj | None], None]:
    """Return an informer's handler that puts the key of each changed object into the queue."""

    def handler(old: Obj | None, new: Obj | None) -> None:
        obj = new or old
        assert obj is not None
        queue.add(key(obj))

    return handler


def object_among(informers: Mapping[str, Informer]) -> Callable[[tuple[str, str]], Obj | None]:
    """Return the `object_of` for a queue whose keys are an informer's name and an object's key."""
    return lambda item: informers[item[0]].get(item[1])
