"""Metadata of an object: names, labels, owners, conditions, times.

Assumes that `metadata` exists, as it does in every decoded object. Validation is in
`validation.objectmeta`.
"""

import calendar
import re
from datetime import UTC, datetime
from functools import lru_cache
from typing import TYPE_CHECKING, Any, TypeVar

if TYPE_CHECKING:
    from k8slite.api.kinds import Kind

Obj = dict[str, Any]
"""An object of the API, as a plain dict in the shape of its JSON."""
T = TypeVar("T")

_TIME = re.compile(
    r"(\d{4})-(\d\d)-(\d\d)T(\d\d):(\d\d):(\d\d)(?:\.(\d+))?(?:Z|([+-])(\d\d):(\d\d))",
    re.IGNORECASE,
)


def name(o: Obj) -> str:
    return o["metadata"].get("name", "")  # type: ignore[no-any-return]  # the shape is the API's


def shown_name(o: Obj) -> str:
    """Return the name for messages; the prefix, if the name is yet to be generated."""
    return str(o["metadata"].get("name") or o["metadata"].get("generateName", ""))


def namespace(o: Obj) -> str:
    return o["metadata"].get("namespace", "")  # type: ignore[no-any-return]  # the shape is the API's


def uid(o: Obj) -> str:
    return o["metadata"].get("uid", "")  # type: ignore[no-any-return]  # the shape is the API's


def resource_version(o: Obj) -> str:
    return o["metadata"].get("resourceVersion", "")  # type: ignore[no-any-return]  # the shape is the API's


def labels(o: Obj) -> dict[str, str]:
    return o["metadata"].get("labels") or {}


def annotations(o: Obj) -> dict[str, str]:
    return o["metadata"].get("annotations") or {}


def generation(o: Obj) -> int:
    return o["metadata"].get("generation", 0)  # type: ignore[no-any-return]  # the shape is the API's


def deleting(o: Obj) -> bool:
    """Return whether deletion was requested. Finalizers or a grace period may delay it."""
    return bool(o["metadata"].get("deletionTimestamp"))


def key(o: Obj) -> str:
    """Return the key for informers and work queues: "namespace/name", or "name" if
    cluster-scoped.
    """
    metadata = o["metadata"]
    space = metadata.get("namespace")
    return f"{space}/{metadata['name']}" if space else metadata["name"]


def make_key(namespace: str | None, name: str) -> str:
    return f"{namespace}/{name}" if namespace else name


def split_key(key: str) -> tuple[str, str]:
    """Return the (namespace, name) of a key. The namespace is "" for cluster-scoped objects."""
    space, _, own = key.rpartition("/")
    return space, own


def owner_references(o: Obj) -> list[Obj]:
    return o["metadata"].get("ownerReferences") or []


def controller_of(o: Obj) -> Obj | None:
    """Return the owner reference of the controller that manages o, or None.

    An object has at most one.
    """
    for reference in owner_references(o):
        if reference.get("controller"):
            return reference
    return None


def is_controlled_by(o: Obj, owner: Obj) -> bool:
    reference = controller_of(o)
    return reference is not None and reference["uid"] == uid(owner)


def owner_reference(
    kind: "Kind", owner: Obj, *, controller: bool = True, block: bool = True
) -> Obj:
    """Return an ownerReference to `owner`, which has this kind."""
    reference: Obj = {
        "apiVersion": kind.api_version,
        "kind": kind.kind,
        "name": name(owner),
        "uid": uid(owner),
    }
    if controller:
        reference["controller"] = True
    if block:
        reference["blockOwnerDeletion"] = True
    return reference


def copy(value: T) -> T:
    """Return a deep copy of JSON-shaped data (dicts, lists, scalars): much faster than
    copy.deepcopy.
    """
    return _copy(value)  # type: ignore[no-any-return]  # the copy has the shape of the original


def _copy(value: Any) -> Any:
    if type(value) is dict:
        return {k: _copy(v) if type(v) in _CONTAINERS else v for k, v in value.items()}
    if type(value) is list:
        return [_copy(v) if type(v) in _CONTAINERS else v for v in value]
    return value


_CONTAINERS = (dict, list)


ZERO_TIME = -62135596800.0
LAST_TIME = 253402300799.0
"""The end of the year 9999. A grace period or a timeout may reach beyond it."""


def format_time(epoch: float) -> str:
    """Format a Unix time as metav1.Time, such as "2026-01-02T03:04:05Z", rounding down."""
    return _format_seconds(int(epoch // 1))


@lru_cache(maxsize=256)
def _format_seconds(epoch: int) -> str:
    """Format whole seconds as RFC 3339. Cached, because the same few times recur."""
    return datetime.fromtimestamp(max(ZERO_TIME, min(epoch, LAST_TIME)), UTC).isoformat()[:19] + "Z"


def format_micro_time(epoch: float) -> str:
    """Format a Unix time as metav1.MicroTime, such as "2026-01-02T03:04:05.000000Z"."""
    micros = round(epoch * 1_000_000)
    seconds, micros = divmod(micros, 1_000_000)
    return datetime.fromtimestamp(seconds, UTC).isoformat()[:19] + f".{micros:06d}Z"


def parse_time(text: str) -> float:
    """Parse RFC 3339 text into seconds since 1970. Raises ValueError."""
    if len(text) == 20 and text[19] == "Z" and text[7] + text[10] == "-T":  # as most do
        return datetime.fromisoformat(text).timestamp()
    match = _TIME.fullmatch(text)
    if match is None:
        raise ValueError(f"not an RFC 3339 time: {text!r}")
    year, month, day, hour, minute, second = (int(g) for g in match.groups()[:6])
    datetime(year, month, day, hour, minute, min(second, 59))  # rejects dates such as 31 February
    seconds = float(calendar.timegm((year, month, day, hour, minute, second)))
    if match[7]:
        seconds += int(match[7][:6].ljust(6, "0")) / 1_000_000
    if match[8]:
        offset = int(match[9]) * 3600 + int(match[10]) * 60
        seconds -= offset if match[8] == "+" else -offset
    return seconds


def get_condition(o: Obj, type_: str) -> Obj | None:
    """Return the entry of status.conditions with this type, or None."""
    for condition in (o.get("status") or {}).get("conditions") or ():
        if condition.get("type") == type_:
            return condition  # type: ignore[no-any-return]  # the shape is the API's
    return None


def time_of(condition: Obj, field: str = "lastTransitionTime") -> float:
    """Return the time in seconds since 1970; the year 1 if it is missing, as in Go."""
    told = condition.get(field)
    return parse_time(told) if told else ZERO_TIME


def condition_is(o: Obj, type_: str, status: str = "True") -> bool:
    condition = get_condition(o, type_)
    return condition is not None and condition.get("status") == status


def set_condition(status: Obj, condition: Obj, now: str) -> bool:
    """Put a condition into status["conditions"]. Returns whether anything changed.

    lastTransitionTime is set to `now` (formatted) only if the condition's status changes, as in the
    API conventions. The explanation of the former status is then dropped.
    """
    conditions = status.setdefault("conditions", [])
    for i, old in enumerate(conditions):
        if old.get("type") != condition["type"]:
            continue
        moved = old.get("status") != condition["status"]
        new = {
            **condition,
            "lastTransitionTime": now if moved else old.get("lastTransitionTime", now),
        }
        if {k: v for k, v in old.items() if k in new} == new:
            return False
        outdated = ("reason", "message", "observedGeneration") if moved else ()
        conditions[i] = {k: v for k, v in old.items() if k in new or k not in outdated} | new
        return True
    conditions.append({**condition, "lastTransitionTime": now})
    return True


def observed(o: Obj) -> Obj:
    """Return the field observedGeneration of a condition, if the object has a generation."""
    return {"observedGeneration": generation(o)} if generation(o) else {}


def disruption_target(pod: Obj, reason: str, message: str) -> Obj:
    """Return the condition DisruptionTarget, which says why a pod is being evicted."""
    told = {"status": "True", "reason": reason, "message": message}
    return {"type": "DisruptionTarget", **observed(pod), **told}
