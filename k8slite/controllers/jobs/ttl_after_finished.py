"""Deletes finished Jobs after `ttlSecondsAfterFinished`."""

from __future__ import annotations

from k8slite.api.kinds import JOBS
from k8slite.api.meta import Obj, deleting, get_condition, name, namespace, parse_time, uid
from k8slite.client.workqueue import WorkQueue
from k8slite.controllers.actions import delete
from k8slite.controllers.context import Context, enqueue_to
from k8slite.controllers.execute import carry_out, find


def expires_in(job: Obj, now: float) -> float | None:
    """Return the seconds until a finished Job should be deleted, or None for never (pure)."""
    seconds = job["spec"].get("ttlSecondsAfterFinished")
    if seconds is None or deleting(job):
        return None
    for kind in ("Complete", "Failed"):
        condition = get_condition(job, kind)
        if condition is not None and condition["status"] == "True":
            ended = condition.get("lastTransitionTime")
            return max(0.0, parse_time(ended) + float(seconds) - now) if ended else None
    return None


async def run_ttl_after_finished_controller(context: Context) -> None:
    """Delete finished Jobs when their TTL expires, until cancelled."""
    queue: WorkQueue[str] = WorkQueue()
    recorder = context.recorder("ttl-after-finished-controller")
    jobs = context.informer(JOBS)

    async def reconcile(where: str) -> float | None:
        job = jobs.get(where)
        left = None if job is None else expires_in(job, context.host.now())
        if job is None or left is None or left > 0:
            return left
        # The TTL may have been extended meanwhile, so read the Job from the API server.
        live = await find(context.api, JOBS, namespace(job), name(job))
        if live is None or uid(live) != uid(job):
            return None
        left = expires_in(live, context.host.now())
        if left == 0.0:
            await carry_out(context.api, recorder, [delete(JOBS, live, propagation="Background")])
            return None
        return left

    jobs.add_handler(enqueue_to(queue))
    await jobs.wait_synced()
    await context.run_workers("ttl-after-finished", queue, reconcile, object_of=jobs.get)
