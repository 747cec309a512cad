"""Weaknesses of kopf itself, which no operator that is written with it can avoid.

They have no fixed release yet, so failing for them would make every kopf operator fail. A plan that
meets one gives a note, and goes on to judge the operator's own code.
"""

from __future__ import annotations

import re
from typing import Final

from k8slite.lab.explorer.history import ref_of
from k8slite.lab.explorer.judged import JudgedRun
from k8slite.lab.explorer.trial import slowness
from k8slite.lab.faults.api_requests import ApiRequest

__all__ = ["LOSES_STATUS", "excuse_lost_status", "wake_if_stalled"]

LOSES_STATUS: Final = (
    "kopf marks a change as handled before it writes the handler's status, and a crash in between "
    "loses that status. No handler of changes can avoid it, so it is not counted as a bug; a "
    "handler of @kopf.on.resume can write the status again."
)
STALLS: Final = (
    "when the reply to the patch that adds its finalizer is lost, kopf ignores the object until "
    "its next change. No handler can avoid it, so it is not counted as a bug."
)
_RECORD: Final = re.compile(r"metadata\.annotations\.(kopf\..*|.*/last-handled-configuration)")
_TOUCH: Final = "kopf.zalando.org/touch-dummy"
"""An annotation by which kopf causes events for itself. It is no change of the object."""
_UNPROCESSABLE: Final = 422


def excuse_lost_status(run: JudgedRun, crashed_at: ApiRequest) -> bool:
    """If kopf has crashed just after it wrote its records, do not compare that object's status."""
    if not any(map(_RECORD.fullmatch, crashed_at.changes)):
        return False
    ref = ref_of(crashed_at)
    run.counts = lambda each: not (each.key[:3] == ref[:3] and each.path.startswith("status."))
    return True


def wake_if_stalled(run: JudgedRun, trigger: int, step: int) -> None:
    """Cause an event if kopf has stalled after the lost reply to the request at this index."""
    trial, reference = run.trial, run.reference
    lost, *later = trial.history.requests[trigger:]
    ref = ref_of(lost)
    finalizers = trial.history.objects.get(ref, {}).get("metadata", {}).get("finalizers", ())
    changes = (
        path for requests in reference.requests(step) for r in requests for path in r.changes
    )
    is_kopf = "kopf" in "".join(finalizers) or any(map(_RECORD.fullmatch, changes))
    is_refused = any(ref_of(each) == ref and each.status == _UNPROCESSABLE for each in later)
    if is_kopf and is_refused and "metadata.finalizers" in lost.changes:
        count = len(trial.history.requests)
        if not run.wait_until(lambda: trial.history.writes(count), reference.quiet * slowness()):
            run.note = STALLS
            trial.mark(ref, "annotations", _TOUCH)
