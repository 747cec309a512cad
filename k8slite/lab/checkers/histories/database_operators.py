"""Words a fix for a database that an operator manages. No verdict depends on this. Pure.

An operator overwrites or rejects most settings of its servers, so only a fix that it is known to
accept is offered as one.
"""

from __future__ import annotations

from typing import Final

from attrs import evolve

from k8slite.lab.journal.diagnosis import Diagnosis
from k8slite.lab.journal.verdict import Check

NO_FIX: Final = "none is known"
SYNCHRONOUS: Final = "set `spec.postgresql.synchronous: {method: any, number: 1}` in the Cluster"
RECREATE: Final = (
    f"{NO_FIX}; to repair the member, delete its claim and its pod, once another member is a "
    "healthy primary: that discards any writes that only this member has"
)
THROUGH_SENTINEL: Final = (
    "have the application ask Sentinel for the primary, and test that with `--service NAME-s-hl`; "
    "this operator moves the `-master` Service only while it runs and all pods are ready"
)
FENCED: Final = (
    "set `spec.redisConfig.additionalRedisConfig` to a ConfigMap whose `redis-additional.conf` has "
    "`min-replicas-to-write 1`, `min-replicas-max-lag 5`, `repl-ping-replica-period 1` and "
    "`repl-timeout 5`"
)
FIXES: Final = {
    "postgresql.cnpg.io": {
        "asynchronousReplication": SYNCHRONOUS,
        "unfencedPrimary": (
            f"{SYNCHRONOUS}; or, to only limit the loss, keep the isolation check on and set "
            "`spec.smartShutdownTimeout: 0`"
        ),
        "refusedConnections": "set `spec.smartShutdownTimeout: 0` in the Cluster",
        "memberNotRebuilt": RECREATE,
        "divergedTimeline": RECREATE,
    },
    "redis.redis.opstreelabs.in": {
        "staleService": THROUGH_SENTINEL,
        "managerDown": THROUGH_SENTINEL,
        "unfencedPrimary": FENCED,
        "returnedPrimary": FENCED,
        "lossyHandover": FENCED,
    },
}
"""By the API group of the custom resource, the fix for each cause."""
OUTSIDE_THE_RESOURCE: Final = ("managerDown", "replicasInService")
"""The causes whose fixes change nothing that the operator manages."""


def in_operators_terms(check: Check, group: str) -> Check:
    """Replace the fixes of a failed check, if a custom resource of this API group owns the pods."""
    if not (group and check.violation):
        return check
    diagnoses = [evolve(d, fix=_fix_of(d, group)) for d in check.violation.diagnoses]
    return evolve(check, violation=evolve(check.violation, diagnoses=diagnoses))


def _fix_of(diagnosis: Diagnosis, group: str) -> str:
    if known := FIXES.get(group, {}).get(diagnosis.cause):
        return known
    if not diagnosis.fix or diagnosis.cause in OUTSIDE_THE_RESOURCE:
        return diagnosis.fix
    return f"{NO_FIX} for this operator; without an operator: {diagnosis.fix}"
