"""Prepares the viewer's data in the format that `assets/run.js` expects."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from operator import itemgetter
from typing import Any, Final

from k8slite.lab import journal as records
from k8slite.lab.checkers.reviewer import reviewers_of
from k8slite.lab.journal import Journal, LogLine, Member, Record
from k8slite.lab.journal.address_records import AddressHolders, AddressProbe
from k8slite.lab.journal.application_records import ServedBy
from k8slite.lab.journal.causes import up_to_date
from k8slite.lab.journal.cluster_records import QuorumForced
from k8slite.lab.journal.component_records import LeaseExpiry
from k8slite.lab.journal.service_records import ServiceEndpoints
from k8slite.lab.journal.verdict import Failover, Verdict
from k8slite.lab.report.calls import Lanes
from k8slite.lab.report.pods import container_lines
from k8slite.lab.report.requests import Requests

DRAWN: Final[tuple[type[Record], ...]] = (
    records.Phase,
    records.Step,
    records.FaultStarted,
    records.FaultEvidence,
    records.FaultEnded,
    records.RoleChanged,
    records.FirstCommit,
    QuorumForced,
    records.LeaseHeld,
    LeaseExpiry,
    AddressHolders,
    records.AppState,
    records.LoadStarted,
    records.Member,
    records.Readiness,
    ServiceEndpoints,
    records.PodEvent,
    records.Health,
    records.ProcessorTime,
    records.LogLine,
    records.Finding,
    records.Note,
    records.End,
)
"""The records that the viewer shows, besides requests."""
SAMPLES_MAX: Final = 20_000
LOG_LINES_MAX: Final = 5_000
TEXT_LENGTH_MAX: Final = 2_000
_UNUSED_FIELDS: Final = ("step", "details")


def record_json(record: Record) -> dict[str, Any]:
    """Encode a record as the journal does, omitting data that no view displays."""
    return {
        name: value[:TEXT_LENGTH_MAX] if isinstance(value, str) else value
        for name, value in records.to_json(up_to_date(record)).items()
        if name not in _UNUSED_FIELDS
    }


def failovers_json(failovers: Sequence[Failover]) -> Any:
    return Verdict("", (), failovers).to_json()["failovers"]


def _changes_of_service(probes: Iterable[AddressProbe]) -> Iterator[AddressProbe]:
    """Yield the probes whose outcome differs from the previous one for their address."""
    latest: dict[str, tuple[bool, bool]] = {}
    for probe in sorted(probes):
        outcome = bool(probe.error), bool(probe.alternatives)
        if latest.get(probe.at) != outcome:
            latest[probe.at] = outcome
            yield probe


def whole_run(journal: Journal, verdict: Verdict) -> dict[str, Any]:
    """Encode a finished run as one update."""
    drawn: list[Record] = [*_samples(journal.of(Member)), *_log_lines(journal)]
    drawn += _changes_of_service(journal.of(AddressProbe))
    for kind in DRAWN:
        if kind not in (Member, LogLine):
            drawn += journal.of(kind)
    requests = {name: Requests(name, ops) for name, ops in journal.ops.items()}
    lanes = Lanes(requests)
    for kind in (records.LoadStarted, records.ClientStarted, ServedBy, records.Call, records.Op):
        for record in journal.of(kind):
            lanes.add(record)
    proofs = lanes.mark(journal, verdict.checks)
    return {
        "proofs": proofs,
        **{key: data for each in reviewers_of(journal) for key, data in each.drawings().items()},
        "controlPlaneLast": not verdict.concerns_control_plane,
        "fresh": True,
        "start": 0,
        "end": journal.duration,
        "records": [record_json(record) for record in sorted(drawn, key=itemgetter(0))],
        "loads": [each.to_json() for each in requests.values()],
        "violations": sorted(check.violation.t for check in verdict.checks if check.violation),
        "failovers": failovers_json(verdict.failovers),
    }


def _samples(samples: Sequence[Member]) -> Iterable[Member]:
    """Thin out the samples of a long run, but keep each that shows another role or term."""
    stride = len(samples) // SAMPLES_MAX + 1
    last: dict[str, tuple[str, int, bool]] = {}
    seen: dict[str, int] = {}
    for sample in samples:
        state = (sample.role, sample.term, sample.voter)
        number = seen[sample.member] = seen.get(sample.member, -1) + 1
        if number % stride == 0 or state != last[sample.member]:
            yield sample
        last[sample.member] = state


def _log_lines(journal: Journal) -> Iterable[Record]:
    """Prefer warnings and errors, and then the lines of containers. Say what was left out."""
    lines = container_lines(journal)
    lines += (line for line in journal.of(LogLine) if "/" not in line.source)
    yield from sorted(lines, key=lambda line: line.level in ("info", "debug"))[:LOG_LINES_MAX]
    if len(lines) > LOG_LINES_MAX:
        total = len(journal.of(LogLine))
        text = f"This page has {LOG_LINES_MAX:,} of the journal's {total:,} log lines"
        yield records.Note(0.0, text)
