"""Updates of a CertificateSigningRequest's status through /approval and /status.

Approvers cannot issue certificates, and signers cannot approve. Each subresource silently restores
the other's fields. Validation rejects remaining conflicts.
"""

from __future__ import annotations

from k8slite.api.meta import Obj, copy

_DECISIONS = ("Approved", "Denied")


def prepare_decision(new: Obj, old: Obj, now: str) -> None:
    """Prepare an update through /approval, which can change only the conditions."""
    conditions = (new.get("status") or {}).get("conditions")
    new["status"] = copy(old.get("status") or {})
    new["status"].pop("conditions", None)
    if conditions:
        new["status"]["conditions"] = conditions
    _set_times(new, old, now)


def prepare_certificate(new: Obj, old: Obj, now: str) -> None:
    """Prepare a /status update, restoring approvals and denials if their number is unchanged."""
    conditions, before = (_conditions(o) for o in (new, old))
    for type_ in _DECISIONS:
        places = [i for i, c in enumerate(conditions) if c.get("type") == type_]
        decided = [c for c in before if c.get("type") == type_]
        if len(places) == len(decided):
            for i, condition in zip(places, decided, strict=True):
                conditions[i] = copy(condition)
    _set_times(new, old, now)


def _conditions(request: Obj) -> list[Obj]:
    return (request.get("status") or {}).get("conditions") or []


def _set_times(new: Obj, old: Obj, now: str) -> None:
    since = {
        (c.get("type"), c.get("status")): c["lastTransitionTime"]
        for c in reversed(_conditions(old))
        if c.get("lastTransitionTime")
    }
    for condition in _conditions(new):
        key = condition.get("type"), condition.get("status")
        if not condition.get("lastUpdateTime"):
            condition["lastUpdateTime"] = now
        if not condition.get("lastTransitionTime"):
            condition["lastTransitionTime"] = since.get(key, now)
