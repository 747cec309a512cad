"""Recognizes members that wait for peers which their StatefulSet has yet to create. Pure."""

from __future__ import annotations

from k8slite.lab.checkers.histories.circumstances import pod_name
from k8slite.lab.journal import Readiness
from k8slite.lab.journal.diagnosis import Diagnosis
from k8slite.lab.journal.fixes import Fix
from k8slite.lab.kits.database.causes import DatabaseCause
from k8slite.lab.kits.database.fixes import diagnose, members_workload
from k8slite.lab.kits.database.runs import DatabaseRun


def ordered_start(run: DatabaseRun) -> Diagnosis | None:
    """Blame `OrderedReady` if the only pods at the end are an unready minority of the voters."""
    own = members_workload(run).recorded
    is_ordered = own and own.get("podManagementPolicy") == "OrderedReady"
    if not (own and is_ordered and run.engine.elected_by(run.settings)):
        return None
    last = {r.name: r.state for r in run.journal.of(Readiness) if r.kind == "pod"}
    states = {pod_name(member.pod): last.get(member.pod) for member in run.members}
    absent = sorted(pod for pod, state in states.items() if state == "gone")
    waiting = sorted(pod for pod, state in states.items() if state == "unready")
    if len(waiting) != 1 or 2 * len(absent) < len(states):
        return None
    text = (
        f"{waiting[0]} does not become ready without its peers, and with `OrderedReady` the "
        f"StatefulSet creates {' and '.join(absent)} only once it is ready"
    )
    remark = (
        "the field is immutable, so in a running cluster first delete the StatefulSet with "
        "`--cascade=orphan`"
    )
    fix = Fix("", (own.set("podManagementPolicy", to="Parallel"),), remark)
    return diagnose(run, DatabaseCause.ORDERED_START, text, fix=fix)
