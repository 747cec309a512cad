"""The journal, which records every event of a run as versioned JSON Lines.

It is the only thing between running and judging. Loads and observers write it; checkers and views
read nothing else, so a run can be judged again.
"""

from k8slite.lab.journal.application_records import AppState, ClientStarted, HistoryDoubted
from k8slite.lab.journal.cluster_records import (
    Health,
    LogLine,
    Member,
    PodEvent,
    ProcessorTime,
    Readiness,
    WorkloadState,
)
from k8slite.lab.journal.codec import to_json
from k8slite.lab.journal.component_records import (
    Checksum,
    FirstCommit,
    LeaseHeld,
    LeaseSought,
    LeaseWrite,
    RoleChanged,
)
from k8slite.lab.journal.contents import Damage, FaultSpan, Journal
from k8slite.lab.journal.files import JournalError, JournalWriter, read_journal, read_records
from k8slite.lab.journal.operator_records import (
    Checkpoint,
    ObjectChanged,
    OperatorProcess,
    OperatorRequest,
)
from k8slite.lab.journal.records import (
    VERSION,
    Call,
    End,
    FaultEnded,
    FaultEvidence,
    FaultStarted,
    Finding,
    Listing,
    LoadEnded,
    LoadStarted,
    Note,
    Observation,
    Op,
    Phase,
    Probe,
    Record,
    Run,
    Step,
    Unsent,
    WatchEvent,
    WatchStarted,
)

__all__ = [
    "AppState",
    "Call",
    "Checkpoint",
    "Checksum",
    "ClientStarted",
    "Damage",
    "End",
    "FaultEnded",
    "FaultEvidence",
    "FaultSpan",
    "FaultStarted",
    "Finding",
    "FirstCommit",
    "Health",
    "HistoryDoubted",
    "Journal",
    "JournalError",
    "JournalWriter",
    "LeaseHeld",
    "LeaseSought",
    "LeaseWrite",
    "Listing",
    "LoadEnded",
    "LoadStarted",
    "LogLine",
    "Member",
    "Note",
    "ObjectChanged",
    "Observation",
    "Op",
    "OperatorProcess",
    "OperatorRequest",
    "Phase",
    "PodEvent",
    "Probe",
    "ProcessorTime",
    "Readiness",
    "Record",
    "RoleChanged",
    "Run",
    "Step",
    "VERSION",
    "Unsent",
    "WatchEvent",
    "WatchStarted",
    "WorkloadState",
    "read_journal",
    "read_records",
    "to_json",
]
