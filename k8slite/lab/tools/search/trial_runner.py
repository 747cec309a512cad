"""Runs one planned trial in a worker process."""

from __future__ import annotations

import io
from pathlib import Path
from typing import Final

import attrs

from k8slite.cluster.state.layout import find
from k8slite.lab.experiments.events import Doing, emit
from k8slite.lab.experiments.experiment import Experiment
from k8slite.lab.journal import FaultStarted, LoadEnded, Note, Phase, Record, Run
from k8slite.lab.journal.codec import encode
from k8slite.lab.journal.fault_records import FaultArmed
from k8slite.lab.journal.files import changed_lines
from k8slite.lab.journal.verdict import Result
from k8slite.lab.tools.search.private_files import Collector, directory_of
from k8slite.lab.tools.search.trials import Trial, trial_of
from k8slite.lab.worlds.processes.series import Series

ACTIVITIES: Final = {
    "setup": "running the setup",
    "steps": "under load",
    "recovery": "waiting for recovery",
}


def run_trial(
    experiment: Experiment, series: Series, planned: Trial, known: frozenset[int], scratch: Path
) -> tuple[Trial, bytes]:
    """Run a trial and return it with its journal, which is empty if the trial passed.

    A failing trial leaves its pods' volumes and logs in `scratch`.
    """
    schedule = planned.schedule
    scenario = attrs.evolve(experiment.scenario, steps=schedule.steps(named=True))
    is_short = 0 < schedule.short_wait < scenario.recovery_timeout
    if is_short:
        scenario = attrs.evolve(scenario, recovery_timeout=schedule.short_wait, is_hurried=True)
    experiment = attrs.evolve(experiment, scenario=scenario, seed=planned.seed)
    journal = io.BytesIO()
    spec = experiment.spec
    collector = Collector(find(spec.name), schedule) if spec and scenario.apps else None

    def keep(record: Record) -> None:
        # Notes on the start of the cluster come before the journal's first record.
        if journal.tell() or isinstance(record, Run):
            journal.write(encode(record))
        if activity := _activity_of(record):
            emit(Doing(activity))
        if collector:
            collector.saw_record(record)

    try:
        outcome = experiment.run(None, [keep], series)
        if outcome.is_interrupted:
            raise KeyboardInterrupt
        trial = trial_of(planned, outcome.journal, outcome.verdict, known)
        if is_short and any(kind.is_about_recovery for kind in trial.kinds):
            trial = attrs.evolve(trial, result=Result.INCONCLUSIVE)
        content = b""
        if trial.result is not Result.PASS:
            content = changed_lines(journal.getvalue(), outcome.passwords.hide_stored)
        if collector and trial.result is Result.FAIL:
            place = directory_of(content, scratch)
            collector.move_to(place, outcome.journal, outcome.passwords)
    finally:
        if collector:
            collector.discard()
    return trial, content


def _activity_of(record: Record) -> str:
    """Return the progress text for a journal record, or "" to keep the previous text."""
    match record:
        case Phase():
            return ACTIVITIES[record.name]
        case FaultArmed():
            return f"armed: {record.text}"
        case FaultStarted() | Note():
            return record.text
        case LoadEnded():
            return "reading the final state"
    return ""
