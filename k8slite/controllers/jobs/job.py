"""The Job controller's loop. The decisions are in `job_plan`."""

from __future__ import annotations

import trio

from k8slite.api.kinds import JOBS
from k8slite.api.meta import Obj, controller_of, deleting, key, uid
from k8slite.client.events import EventRecorder
from k8slite.client.informer import Informer
from k8slite.client.workqueue import WorkQueue
from k8slite.controllers.actions import Note, Update
from k8slite.controllers.context import Context
from k8slite.controllers.execute import carry_out
from k8slite.controllers.jobs.job_backoff import Backoff
from k8slite.controllers.jobs.job_counting import TRACKING, is_tracked, release_tracking
from k8slite.controllers.jobs.job_plan import plan
from k8slite.controllers.jobs.job_policies import is_ours
from k8slite.controllers.ownership import controller_key, controller_name_index
from k8slite.controllers.workloads.pod_fleet import PodFleet

RETRY_SECONDS_MAX = 60.0
"""Kubernetes retries a Job sooner than other workloads."""


async def run_job_controller(context: Context) -> None:
    """Reconcile Jobs until cancelled."""
    recorder = context.recorder("job-controller")
    fleet = PodFleet(context, JOBS, recorder, finalizer=TRACKING, retry_max=RETRY_SECONDS_MAX)
    fleet.pods.add_index("controller_name", controller_name_index)
    backoffs: dict[str, Backoff] = {}
    uids: dict[str, str] = {}

    async def reconcile(where: str) -> float | None:
        job = fleet.owners.get(where)
        if job is None or deleting(job):
            # Nothing is counted any more, so remove our finalizer from the remaining pods.
            named = fleet.pods.by_index("controller_name", f"{JOBS.kind}/{where}")
            orphans = [pod for pod in named if controller_key(pod, JOBS) == where]
            released = [release_tracking(p) for p in orphans if is_tracked(p)]
            await carry_out(context.api, recorder, released)
        if job is None:
            fleet.forget(where)
            uids.pop(where, None)
            backoffs.pop(where, None)
            return None
        if (previous := uids.get(where, uid(job))) != uid(job):
            # The Job was deleted and recreated between two syncs, as Helm does with hooks.
            left = filter(is_tracked, fleet.pods.by_index("controller", previous))
            await carry_out(context.api, recorder, [release_tracking(p) for p in left])
            backoffs.pop(where, None)
        uids[where] = uid(job)
        if not is_ours(job):
            return None
        now = context.host.now()
        pods = await fleet.claimed(where, job, finished=True)
        backoff = backoffs[where] = backoffs.get(where, Backoff()).after(job, pods)
        planned = plan(job, pods, now, backoff, context.timings.job_backoff)
        if planned.status is not None:
            written = Update(JOBS, {**job, "status": planned.status}, "status")
            notes = [Note(job, *note) for note in planned.notes]
            await carry_out(context.api, recorder, [written, *notes])
        await carry_out(context.api, recorder, planned.released)
        if planned.pods:
            await fleet.change(where, job, planned.pods)
        return planned.again

    await fleet.wait_synced()
    async with trio.open_nursery() as nursery:
        nursery.start_soon(_release_orphans, context, recorder, fleet.pods)
        await context.run_workers("job", fleet.queue, reconcile, object_of=fleet.owners.get)


async def _release_orphans(context: Context, recorder: EventRecorder, pods: Informer) -> None:
    """Remove our finalizer from pods that no Job counts, as after `delete --cascade=orphan`."""
    queue: WorkQueue[str] = WorkQueue()

    def on_pod(old: Obj | None, new: Obj | None) -> None:
        if new is not None and _is_tracked_orphan(new):
            queue.add(key(new))

    async def release(where: str) -> None:
        pod = pods.get(where)
        if pod is not None and _is_tracked_orphan(pod):
            await carry_out(context.api, recorder, [release_tracking(pod)])

    await pods.add_handler_stepwise(on_pod)
    await context.run_workers("job_orphan_pod", queue, release, object_of=pods.get)


def _is_tracked_orphan(pod: Obj) -> bool:
    return is_tracked(pod) and controller_of(pod) is None
