"""Compares a verdict's failovers with the gaps between its clients' acknowledged writes.

It reads only the requests, the faults and the new leaders, and shares no code with the verdict.
"""

from itertools import groupby, pairwise

from k8slite.lab.journal import AppState, LoadStarted, RoleChanged

AFTERMATH_SECONDS = 5.0
"""A fault can still disturb clients for this long after it was healed."""
POLL_SECONDS = 1.0
"""An application's new leader may be seen this late, when the gap of its election is over."""
JITTER_SECONDS = 0.05
"""The gap lies between two responses, so it also varies with their latency."""


def understated_failovers(journal, failovers):
    """Describe each gap in which the leader changed, and which no failover covers."""
    found = []
    apps = {started.load: started.app for started in journal.of(LoadStarted)}
    http = {started.load for started in journal.of(LoadStarted) if started.kind == "http"}
    for load, ops in journal.ops.items():
        own_role = apps.get(load) or "raft"
        is_store = own_role == "raft" and load not in http
        writes = [op for op in ops if (op.is_write if is_store else op.kind != "get")]
        writes = [op for op in writes if not op.rejected]
        served = sorted((op for op in writes if op.outcome == "ok"), key=lambda op: op.end)
        changes = [(own_role, t) for t in _changes_of_leader(journal, own_role)]
        for role, t in _changes_of_sole_server(journal, served) if load in http else changes:
            before, after = next(
                ((a, b) for a, b in pairwise(served) if a.end < t <= b.end), [0, 0]
            )
            if not before or _has_other_fault(journal, before.end, after.end):
                continue
            own = [failover for failover in failovers if failover.role == role]
            since = t if role == "raft" else t - POLL_SECONDS
            recent = ((a, b) for a, b in pairwise(served) if a.end < t and since <= b.end)
            gaps = [(before, after), max(recent, key=lambda gap: gap[1].end - gap[0].end)]
            is_waiting = any(before.end < op.t < t for op in writes)
            if is_waiting and not any(_is_covered(*gap, writes, own) for gap in gaps):
                gap = f"{load} had no write from {before.end:.3f}s to {after.end:.3f}s"
                found.append(f"{gap}, but the failovers were {own}")
    return found


def _is_covered(before, after, writes, failovers):
    interval = next((op.t for op in writes if op.t > before.t), before.t) - before.t
    least = after.end - before.end - interval - JITTER_SECONDS
    near = (f for f in failovers if f.start <= after.end and f.start + f.total >= before.end)
    return any(f.total >= least or not f.ended for f in near)


def _changes_of_leader(journal, role):
    if role == "raft":
        terms = {r.term: r.t for r in reversed(journal.of(RoleChanged)) if r.role == "leader"}
        return sorted(terms.values())[1:]
    states = [s for s in journal.of(AppState) if s.app == role and len(s.leaders) == 1]
    return [new.t for old, new in pairwise(states) if old.leaders != new.leaders]


def _changes_of_sole_server(journal, served):
    """Yield the application and time of each loss of a leader that alone answered a load."""
    for app in {state.app for state in journal.of(AppState)}:
        states = [s for s in journal.of(AppState) if s.app == app and len(s.leaders) == 1]
        firsts = [next(same) for _, same in groupby(states, key=lambda s: s.leaders[0])]
        for old, new in pairwise(firsts):
            if {op.pod for op in served if old.t <= op.sent and op.end < new.t} == {*old.leaders}:
                yield app, new.t


def _has_other_fault(journal, start, end):
    near = [f for f in journal.faults if f.start <= end and start <= f.end + AFTERMATH_SECONDS]
    return len(near) > 1
