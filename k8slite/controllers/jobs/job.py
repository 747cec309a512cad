"""The Job controller's loop. The decisions are in `job_plan`."""

from __future__ import annotations

from k8slite.api.kinds import JOBS
from k8slite.api.meta import deleting, uid
from k8slite.controllers.actions import Note, Update
from k8slite.controllers.context import Context
from k8slite.controllers.execute import carry_out
from k8slite.controllers.jobs.job_backoff import Backoff
from k8slite.controllers.jobs.job_counting import TRACKING, is_tracked, release_tracking
from k8slite.controllers.jobs.job_plan import plan
from k8slite.controllers.jobs.job_policies import is_ours
from k8slite.controllers.ownership import controller_key
from k8slite.controllers.workloads.pod_fleet import PodFleet

__all__ = ["run_job_controller"]


async def run_job_controller(context: Context) -> None:
    """Reconcile Jobs until cancelled."""
    recorder = context.recorder("job-controller")
    fleet = PodFleet(context, JOBS, recorder, finalizer=TRACKING)
    backoffs: dict[str, Backoff] = {}
    uids: dict[str, str] = {}

    async def reconcile(where: str) -> float | None:
        job = fleet.owners.get(where)
        if job is None or deleting(job):
            # Nothing is counted any more, so remove our finalizer from the remaining pods.
            orphans = [p for p in fleet.pods.list() if controller_key(p, JOBS) == where]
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
    await context.run_workers("job", fleet.queue, reconcile)
