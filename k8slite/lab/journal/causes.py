"""Finds a record's typed cause or kind, also in older journals that lack those fields. Pure."""

from __future__ import annotations

import re
from typing import Final

from k8slite.lab.journal.cluster_records import EventCount, Health, PodEvent, WorkloadState
from k8slite.lab.journal.contents import Journal
from k8slite.lab.journal.fault_records import InjectorFailed
from k8slite.lab.journal.records import FaultEvidence, FaultStarted, Probe, Record, Step, Unsent
from k8slite.lab.journal.replies import ErrorText, Failure, Reply, reply_of
from k8slite.lab.journal.traits import FaultTraits
from k8slite.lab.journal.verdict import Cause

_FORMER_WORDS: Final = {
    Cause.BAD_CLIENT: r"the client of \S+ beside \S+ (answered|printed|cannot be started)",
    Cause.BROKEN: r"CrashLoopBackOff|ImagePull|ErrImage| down: | has lost | damaged ",
    Cause.TIMEOUT: r"^not within",
}
"""How journals without the field `cause` say it. Their wording can no longer change."""
_CAUSES: Final = {each.value: each for each in Cause}


def cause_of(record: Step | Health | WorkloadState | Unsent) -> Cause | None:
    """The kind of a record's error or problem, if it has one that matters to a verdict."""
    if record.cause is not None:
        return _CAUSES.get(record.cause)
    if isinstance(record, Health):
        text = "\n".join(record.problems)
    else:
        text = record.problem if isinstance(record, WorkloadState) else record.error
    return next((cause for cause, words in _FORMER_WORDS.items() if re.search(words, text)), None)


def injector_failures(journal: Journal) -> list[InjectorFailed]:
    """List the failures of k8slite's own injector."""
    if journal.of(FaultTraits):  # the same release added both records
        return list(journal.of(InjectorFailed))
    return [
        InjectorFailed(evidence.t, evidence.id, evidence.text)
        for evidence in journal.of(FaultEvidence)
        if "the injector for pods " in evidence.text
    ]


def was_repeated(journal: Journal, event: PodEvent) -> bool:
    """Whether an Event stands for several occurrences, of which only the last has a time."""
    if not journal.of(EventCount):
        return event.text.endswith(" times)")
    identity = event.t, event.pod, event.reason
    return any(c.times > 1 and (c.t, c.pod, c.reason) == identity for c in journal.of(EventCount))


def reply_to(probe: Probe) -> Reply:
    """Return how a failed probe ended."""
    if type(probe.seen) is ErrorText:
        return probe.seen.reply
    if probe.seen.startswith("no answer"):
        return Reply(Failure.TIMEOUT)
    return reply_of(probe.seen.partition("\n")[0])


def up_to_date(record: Record) -> Record:
    """The record as a run would write it today, for views.

    Older journals have no `kind` for a wait, and say "for inf" of a fault without an end.
    """
    if isinstance(record, Step) and not record.kind and record.text.startswith("wait "):
        return record._replace(kind="sleep" if re.match(r"wait \d", record.text) else "wait")
    if isinstance(record, FaultStarted):
        return record._replace(text=re.sub(r" for inf\b", "", record.text))
    return record
