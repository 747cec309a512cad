"""Validates updates of a Job's status, also for Jobs of external controllers.

Most rules apply only to changed fields. So a status that became invalid, for instance by a change
of the spec, can still be updated.
"""

from __future__ import annotations

from contextlib import suppress

from k8slite.api.meta import Obj, parse_time
from k8slite.api.status import OMITTED, FieldError, duplicate, invalid_value, required
from k8slite.api.validation.common import Errors, not_negative
from k8slite.api.validation.jobs.policies import intervals

_CONDITIONS = "status.conditions"


def condition_is(job: Obj, type_: str, status: str = "True") -> bool:
    conditions = (job.get("status") or {}).get("conditions") or ()
    return any(c.get("type") == type_ and c.get("status") == status for c in conditions)


def _finished(job: Obj) -> bool:
    return condition_is(job, "Complete") or condition_is(job, "Failed")


def validate_job_status(new: Obj, old: Obj) -> list[FieldError]:
    errors: Errors = []
    now = new.get("status") or {}
    was = old.get("status") or {}
    for field in ("active", "succeeded", "failed", "ready", "terminating"):
        not_negative(now.get(field), f"status.{field}", errors)
    _uncounted(now.get("uncountedTerminatedPods") or {}, errors)
    changed = {f for f in {*now, *was} if now.get(f) != was.get(f)}
    turned = {
        type_
        for type_ in ("Complete", "Failed", "FailureTarget", "SuccessCriteriaMet")
        if condition_is(new, type_) != condition_is(old, type_)
    }
    _ends(new, changed, turned, errors)
    _finished_job(new, old, changed, errors)
    _indexes(new, changed, errors)
    ready = now.get("ready")
    if changed & {"ready", "active"} and ready is not None and ready > (now.get("active") or 0):
        detail = "cannot set more ready pods than active"
        errors.append(invalid_value("status.ready", ready, detail))
    _success(new, errors)
    _transition(new, old, changed, errors)
    return errors


def _refuse(detail: str, errors: Errors) -> None:
    errors.append(FieldError("Invalid value", _CONDITIONS, OMITTED, detail))


def _uncounted(pods: Obj, errors: Errors) -> None:
    seen: set[str] = set()
    for field in ("succeeded", "failed"):
        for i, uid in enumerate(pods.get(field) or ()):
            at = f"status.uncountedTerminatedPods.{field}[{i}]"
            if not uid:
                errors.append(invalid_value(at, uid, "must not be empty"))
            elif uid in seen:
                errors.append(duplicate(at, uid))
            seen.add(uid)


def _ends(new: Obj, changed: set[str], turned: set[str], errors: Errors) -> None:
    """Check conditions that exclude or require each other, and the completion time."""
    status = new.get("status") or {}
    complete = condition_is(new, "Complete")
    failed = condition_is(new, "Failed")
    if turned & {"Complete", "Failed"} and complete and failed:
        _refuse("cannot set Complete=True and Failed=true conditions", errors)
    if turned & {"Complete", "FailureTarget"} and complete and condition_is(new, "FailureTarget"):
        _refuse("cannot set Complete=True and FailureTarget=true conditions", errors)
    ended = status.get("completionTime")
    at = "status.completionTime"
    if "Complete" in turned or "completionTime" in changed:
        if ended and not complete:
            detail = "cannot set completionTime when there is no Complete=True condition"
            errors.append(invalid_value(at, ended, detail))
        if complete and not ended:
            errors.append(required(at, "completionTime is required for Complete jobs"))
    began = status.get("startTime")
    timed = bool(changed & {"startTime", "completionTime"})
    if timed and began and ended and parse_time(ended) < parse_time(began):
        detail = "must be equal to or after `startTime`"
        errors.append(invalid_value(at, ended, detail))
    failed &= "Failed" in turned or "failedIndexes" in changed
    if failed and not condition_is(new, "FailureTarget"):
        detail = "cannot set Failed=True condition without the FailureTarget=true condition"
        _refuse(detail, errors)
    complete &= bool(turned & {"Complete", "SuccessCriteriaMet"})
    if complete and not condition_is(new, "SuccessCriteriaMet"):
        detail = "cannot set Complete=True condition without the SuccessCriteriaMet=true condition"
        _refuse(detail, errors)


def _finished_job(new: Obj, old: Obj, changed: set[str], errors: Errors) -> None:
    """Check that a finished Job has a start time and no active pods."""
    status = new.get("status") or {}
    spec = new.get("spec") or {}
    if not _finished(new):
        return
    ends = not _finished(old)
    active = status.get("active") or 0
    if (ends or "active" in changed) and active > 0:
        detail = "active>0 is invalid for finished job"
        errors.append(invalid_value("status.active", active, detail))
    never_begins = spec.get("suspend") is True and spec.get("completions") == 0
    if (ends or "startTime" in changed) and not never_begins and not status.get("startTime"):
        errors.append(required("status.startTime", "startTime is required for finished job"))
    pods = status.get("uncountedTerminatedPods") or {}
    left = pods.get("succeeded") or pods.get("failed")
    if (ends or "uncountedTerminatedPods" in changed) and left:
        shown = {"Succeeded": pods.get("succeeded"), "Failed": pods.get("failed")}
        detail = "must be empty for finished job"
        errors.append(invalid_value("status.uncountedTerminatedPods", shown, detail))
    terminating = status.get("terminating") or 0
    if (ends or "terminating" in changed) and terminating > 0:
        detail = "terminating>0 is invalid for finished job"
        errors.append(invalid_value("status.terminating", terminating, detail))


def _indexes(new: Obj, changed: set[str], errors: Errors) -> None:
    status = new.get("status") or {}
    spec = new.get("spec") or {}
    completions = spec.get("completions")
    done = status.get("completedIndexes", "")
    failed = status.get("failedIndexes")
    limited = spec.get("backoffLimitPerIndex") is not None
    at_done, at_failed = "status.completedIndexes", "status.failedIndexes"
    for field, text, judged in (
        ("completedIndexes", done, True),
        ("failedIndexes", failed, limited),
    ):
        if completions is None or text is None or field not in changed or not judged:
            continue
        try:
            intervals(text, completions)
        except ValueError as error:
            detail = f"error parsing {field}: {error}"
            errors.append(invalid_value(f"status.{field}", text, detail))
    if "completedIndexes" in changed and done and spec.get("completionMode") != "Indexed":
        detail = "cannot set non-empty completedIndexes when non-indexed completion mode"
        errors.append(invalid_value(at_done, done, detail))
    if "failedIndexes" in changed and failed is not None and not limited:
        detail = "cannot set non-null failedIndexes when backoffLimitPerIndex is null"
        errors.append(invalid_value(at_failed, failed, detail))
    if changed & {"failedIndexes", "completedIndexes"} and completions is not None:
        bad = _readable(failed or "", completions)
        for first, last in _readable(done, completions):
            common = [max(first, f) for f, to in bad if first <= to and f <= last]
            if common:
                detail = f"failedIndexes and completedIndexes overlap at index: {common[0]}"
                errors.append(invalid_value(at_failed, failed, detail))
                break


def _readable(text: str, completions: int) -> list[tuple[int, int]]:
    """Return the valid intervals of a list, which may also contain invalid ones."""
    found: list[tuple[int, int]] = []
    for part in text.split(","):
        with suppress(ValueError):
            found += intervals(part, completions)
    return found


def _success(new: Obj, errors: Errors) -> None:
    met = condition_is(new, "SuccessCriteriaMet")
    if met and condition_is(new, "Failed"):
        _refuse("cannot set SuccessCriteriaMet=True and Failed=true conditions", errors)
    if met and condition_is(new, "FailureTarget"):
        _refuse("cannot set SuccessCriteriaMet=True and FailureTarget=true conditions", errors)
    policy = (new.get("spec") or {}).get("successPolicy")
    if policy is not None and not met and condition_is(new, "Complete"):
        detail = (
            "cannot set Complete=True for Job with SuccessPolicy unless SuccessCriteriaMet=True"
        )
        _refuse(detail, errors)


def _transition(new: Obj, old: Obj, changed: set[str], errors: Errors) -> None:
    """Check that no terminal condition is removed and no counter decreases."""
    now = new.get("status") or {}
    was = old.get("status") or {}
    spec = new.get("spec") or {}
    for type_ in ("Failed", "Complete", "FailureTarget"):
        if condition_is(old, type_) and not condition_is(new, type_):
            _refuse(f"cannot disable the terminal {type_}=True condition", errors)
    elastic = spec.get("completionMode") == "Indexed" and spec.get("completions") == spec.get(
        "parallelism"
    )
    for field, may_shrink in (("failed", False), ("succeeded", elastic)):
        count = now.get(field) or 0
        if count < (was.get(field) or 0) and not may_shrink:
            detail = f"cannot decrease the {field} counter"
            errors.append(invalid_value(f"status.{field}", count, detail))
    ended = now.get("completionTime")
    if ended and was.get("completionTime") and "completionTime" in changed:
        errors.append(invalid_value("status.completionTime", ended, "field is immutable"))
    resumes = condition_is(old, "Suspended") and condition_is(new, "Suspended", "False")
    if "startTime" in changed and was.get("startTime") and not spec.get("suspend") and not resumes:
        detail = "field is immutable for unsuspended job once set"
        errors.append(invalid_value("status.startTime", now.get("startTime"), detail))
    if condition_is(old, "SuccessCriteriaMet"):
        if not condition_is(new, "SuccessCriteriaMet"):
            _refuse("cannot disable the SuccessCriteriaMet=True condition", errors)
    elif condition_is(old, "Complete") and condition_is(new, "SuccessCriteriaMet"):
        detail = "cannot set SuccessCriteriaMet=True for Job already has Complete=true conditions"
        _refuse(detail, errors)
