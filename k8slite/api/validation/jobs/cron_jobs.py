"""Validates CronJobs and their schedules."""

from __future__ import annotations

import re
from zoneinfo import ZoneInfo, ZoneInfoNotFoundError

from k8slite.api.meta import Obj
from k8slite.api.status import FieldError, invalid_value, not_supported, quote, required
from k8slite.api.validation.common import Errors, not_negative
from k8slite.api.validation.jobs.spec import job_spec
from k8slite.api.values.duration import parse_nanoseconds

NAME_MAX = 52
"""Names of Jobs have at most 63 characters, and a CronJob adds 11 to its own."""


def validate_cron_job(o: Obj) -> list[FieldError]:
    errors: Errors = []
    name = o["metadata"].get("name", "")
    _cron_job_spec(o.get("spec") or {}, None, errors)
    if len(name) > NAME_MAX:
        detail = f"must be no more than {NAME_MAX} characters"
        errors.append(invalid_value("metadata.name", name, detail))
    return errors


def _cron_job_spec(spec: Obj, was: Obj | None, errors: Errors) -> None:
    """Validate a CronJob spec. Invalid values may stay if the old spec, `was`, had them."""
    schedule = spec.get("schedule", "")
    zone = spec.get("timeZone")
    if not schedule:
        errors.append(required("spec.schedule"))
    else:
        _schedule(schedule, zone, "TZ" in ((was or {}).get("schedule") or ""), errors)
    not_negative(spec.get("startingDeadlineSeconds"), "spec.startingDeadlineSeconds", errors)
    if zone is not None and (was is None or was.get("timeZone") != zone):
        for problem in _zone_problems(zone):
            errors.append(invalid_value("spec.timeZone", zone, problem))
    policy = spec.get("concurrencyPolicy", "")
    if policy not in ("Allow", "Forbid", "Replace"):
        at = "spec.concurrencyPolicy"
        known = ("Allow", "Forbid", "Replace")
        errors.append(not_supported(at, policy, known) if policy else required(at))
    _job_template((spec.get("jobTemplate") or {}).get("spec") or {}, errors)
    not_negative(spec.get("successfulJobsHistoryLimit"), "spec.successfulJobsHistoryLimit", errors)
    not_negative(spec.get("failedJobsHistoryLimit"), "spec.failedJobsHistoryLimit", errors)


def _job_template(spec: Obj, errors: Errors) -> None:
    path = "spec.jobTemplate.spec"
    job_spec(spec, path, errors)
    if spec.get("selector") is not None:
        detail = "`selector` will be auto-generated"
        errors.append(invalid_value(f"{path}.selector", spec["selector"], detail))
    if spec.get("manualSelector"):
        errors.append(not_supported(f"{path}.manualSelector", True, ("nil", "false")))


def _schedule(schedule: str, zone: str | None, zone_may_stay: bool, errors: Errors) -> None:
    problem = cron_error(schedule)
    if problem:
        errors.append(invalid_value("spec.schedule", schedule, problem))
    if "TZ" not in schedule:
        return
    if not zone_may_stay:
        detail = "cannot use TZ or CRON_TZ in schedule, use timeZone field instead"
        errors.append(invalid_value("spec.schedule", schedule, detail))
    elif zone is not None:
        detail = "cannot use both timeZone field and TZ or CRON_TZ in schedule"
        errors.append(invalid_value("spec.schedule", schedule, detail))


_ZONE_PART = re.compile(r"(?!-|\.\.?\Z)[A-Za-z._0-9+-]{1,14}", re.ASCII)


def _zone_problems(zone: str) -> list[str]:
    if not zone:
        return ["timeZone must be nil or non-empty string"]
    if not all(_ZONE_PART.fullmatch(part) for part in zone.split("/")):
        return [f"unknown time zone {zone}"]
    if zone.lower() == "local":
        detail = "timeZone must be an explicit time zone as defined in "
        detail += "https://www.iana.org/time-zones"
        return [detail] if zone == "Local" else [detail, f"unknown time zone {zone}"]
    return [] if _is_zone(zone) else [f"unknown time zone {zone}"]


def _is_zone(name: str) -> bool:
    try:
        ZoneInfo(name)
    except (ZoneInfoNotFoundError, ValueError, OSError):
        return False
    return True


def validate_cron_job_update(new: Obj, old: Obj) -> list[FieldError]:
    errors: Errors = []
    _cron_job_spec(new.get("spec") or {}, old.get("spec") or {}, errors)
    return errors


_CRON_FIELDS = (
    (0, 59, ()),
    (0, 23, ()),
    (1, 31, ()),
    (1, 12, ("jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec")),
    (0, 6, ("sun", "mon", "tue", "wed", "thu", "fri", "sat")),
)


_CRON_WORDS = ("@yearly", "@annually", "@monthly", "@weekly", "@daily", "@midnight", "@hourly")


def cron_error(schedule: str) -> str:
    """Return the error of robfig/cron for a standard schedule, or "" if it is valid."""
    if schedule.startswith(("TZ=", "CRON_TZ=")):
        zone, blank, schedule = schedule.partition(" ")
        if not blank:  # the original panics and recovers
            return "invalid schedule format: runtime error: slice bounds out of range [:-1]"
        name = zone.partition("=")[2]
        if name not in ("", "Local") and not _is_zone(name):
            return f"provided bad location {name}: unknown time zone {name}"
        schedule = schedule.strip()
    if schedule.startswith("@"):
        return _word_error(schedule)
    fields = schedule.split()
    if len(fields) != 5:
        return f"expected exactly 5 fields, found {len(fields)}: [{' '.join(fields)}]"
    try:
        for text, (low, high, words) in zip(fields, _CRON_FIELDS, strict=True):
            for part in filter(None, text.split(",")):
                _check_part(part, low, high, words)
    except ValueError as error:
        return str(error)
    return ""


def _word_error(schedule: str) -> str:
    if schedule in _CRON_WORDS:
        return ""
    if not schedule.startswith("@every "):
        return f"unrecognized descriptor: {schedule}"
    try:
        parse_nanoseconds(schedule.removeprefix("@every "))
    except ValueError as error:
        return f"failed to parse duration {schedule}: {error}"
    return ""


def _check_part(part: str, low: int, high: int, words: tuple[str, ...]) -> None:
    """Validate one term of a cron field, such as `5`, `1-5`, `*/2` or `mon-fri`.

    Raises ValueError with the same messages as robfig/cron.
    """

    def number(text: str) -> int:
        return words.index(text.lower()) + low if text.lower() in words else _cron_number(text)

    span, *steps = part.split("/")
    first, *others = span.split("-")
    if first in ("*", "?"):
        start, end = low, high
    else:
        start = end = number(first)
        if len(others) > 1:
            raise ValueError(f"too many hyphens: {part}")
        if others:
            end = number(others[0])
    step = 1
    if len(steps) > 1:
        raise ValueError(f"too many slashes: {part}")
    if steps:
        step = _cron_number(steps[0])
        end = end if others else high
    if start < low:
        raise ValueError(f"beginning of range ({start}) below minimum ({low}): {part}")
    if end > high:
        raise ValueError(f"end of range ({end}) above maximum ({high}): {part}")
    if start > end:
        raise ValueError(f"beginning of range ({start}) beyond end of range ({end}): {part}")
    if step == 0:
        raise ValueError(f"step of range should be a positive number: {part}")


def _cron_number(text: str) -> int:
    if not re.fullmatch(r"[+-]?[0-9]+", text):
        detail = f"strconv.Atoi: parsing {quote(text)}: invalid syntax"
        raise ValueError(f"failed to parse int from {text}: {detail}")
    return int(text)
