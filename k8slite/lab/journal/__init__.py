"""The journal, which records every event of a run as versioned JSON Lines.

It is the only thing between running and judging. Loads and observers write it; checkers and views
read nothing else, so a run can be judged again.

Components report events such as elections as structured records (`raftkv/base/reports.py`). The
runner copies faults from the injector's list, which includes faults that were injected from outside
the scenario.

The journal is designed to keep its readers simple. A fault at a crash point is recorded when it
triggers, and a maintenance task is recorded like a fault, so checkers need no special case for
either.

Every command works on a cluster inside `reading_secrets` (`lab/runner/secrets.py`), which lists and
watches all Secrets. A program's text is redacted where it enters a record or one of our sentences
(`secrets/hiding.py`). Checks decide on typed values, so this cannot change a verdict.

records.py contents.py          the basic records, and a whole journal in memory; start here
codec.py files.py               JSON Lines, and journal files
cluster_records.py component_records.py fault_records.py service_records.py application_records.py
operator_records.py work_records.py realism_records.py address_records.py
                                the records of one subject each
traits.py replies.py causes.py former_traits.py
                                the typed values that checks decide on, also for older journals
verdict.py measures.py diagnosis.py fixes.py anomaly.py leniency.py
                                a verdict, and what its checks can contain
leadership/ forced_quorums.py   who led when, and which history a forced quorum discarded
jepsen.py edn.py history_files.py history_keys.py
                                histories in Jepsen's format
log_patterns.py fatal_errors.py the wording to search for in logs, and why a program exited
secrets/                        finds and hides passwords
sample.py                       generates a passing journal of any size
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
