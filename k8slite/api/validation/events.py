"""Validates Events. core/v1 is lenient for historical reasons; events.k8s.io is strict.

Errors of both groups name the fields as core/v1 does.
"""

from __future__ import annotations

from typing import Any

from k8slite.api.encoding.internal_types import internal
from k8slite.api.meta import Obj
from k8slite.api.status import invalid_value, required
from k8slite.api.validation.common import Errors, check_all
from k8slite.api.validation.objectmeta import IMMUTABLE
from k8slite.api.values import names

_DEPRECATED = {
    "firstTimestamp": "deprecatedFirstTimestamp",
    "lastTimestamp": "deprecatedLastTimestamp",
    "count": "deprecatedCount",
    "source": "deprecatedSource",
}
_RENAMED = {"involvedObject": "regarding", "message": "note", **_DEPRECATED}
_IMMUTABLE: dict[str, Any] = {
    "involvedObject": {}, "reason": "", "message": "", "source": {}, "firstTimestamp": None,
    "lastTimestamp": None, "count": 0, "type": "", "eventTime": None, "action": "",
    "related": None, "reportingController": "", "reportingInstance": "",
}  # fmt: skip
"""With their zero values."""
_LONGEST = {"reportingInstance": 128, "action": 128, "reason": 128, "message": 1024}


def _get(o: Obj, field: str) -> Any:
    return o.get(field) or o.get(_RENAMED.get(field, field), _IMMUTABLE.get(field, ""))


def validate_core_event(o: Obj, reporter: str = "reportingComponent") -> Errors:
    """Apply the rules common to both Event groups, which are stricter with an `eventTime`."""
    errors: Errors = []
    space = _get(o, "involvedObject").get("namespace", "")
    own = o["metadata"].get("namespace", "")
    timed = bool(o.get("eventTime"))
    if space:
        matches = timed or space == own
    else:  # about a cluster-scoped object
        matches = own == "default" or (timed and own == "kube-system")
    if not matches:
        detail = "does not match event.namespace"
        errors.append(invalid_value("involvedObject.namespace", space, detail))
    if not timed:
        return errors
    who = _get(o, reporter)
    if not who:
        errors.append(required(reporter))
    check_all(names.check_qualified_name(who), reporter, who, errors)
    for field, longest in _LONGEST.items():
        if not _get(o, field) and field != "message":
            errors.append(required(field))
        elif len(_get(o, field).encode()) > longest:
            errors.append(invalid_value(field, "", f"can have at most {longest} characters"))
    return errors


def validate_event(o: Obj) -> Errors:
    errors = validate_core_event(o, "reportingController")
    _series(o.get("series"), errors)
    if not o.get("eventTime"):
        errors.append(required("eventTime"))
    if o.get("type") not in ("Normal", "Warning"):
        errors.append(invalid_value("type", "", f"has invalid value: {_get(o, 'type')}"))
    return errors + [invalid_value(f, "", "needs to be unset") for f in _DEPRECATED if _get(o, f)]


def validate_event_update(new: Obj, old: Obj) -> Errors:
    errors = validate_core_event(new, "reportingController")
    if new.get("series") != old.get("series"):
        _series(new.get("series"), errors)
    for field in _IMMUTABLE:
        value = _get(new, field)
        if value != _get(old, field):
            if isinstance(value, dict):
                value = internal("EventSource" if field == "source" else "ObjectReference", value)
            errors.append(invalid_value(field, value, IMMUTABLE))
    return errors


def _series(series: Obj | None, errors: Errors) -> None:
    if series is None:
        return
    if series.get("count", 0) < 2:
        errors.append(invalid_value("series.count", "", "should be at least 2"))
    if not series.get("lastObservedTime"):
        errors.append(required("series.lastObservedTime"))
