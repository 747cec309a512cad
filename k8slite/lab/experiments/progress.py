"""Shows a run's progress on the terminal: one line per event, above a status line with totals."""

from __future__ import annotations

import contextlib
import sys
import threading
import time
from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from typing import Final, TextIO

from k8slite.lab import journal as j
from k8slite.lab.checkers.scope import targets_control_plane
from k8slite.lab.experiments.events import ClusterUp, Event, Printed, Warned, emit
from k8slite.lab.experiments.experiment import Experiment, Outcome
from k8slite.lab.journal.address_records import AddressHolders
from k8slite.lab.journal.fault_records import FaultArmed, StepStarted
from k8slite.lab.journal.verdict import Cause
from k8slite.lab.report.results.summary import printable
from k8slite.lab.scenario.passwords import shown_parameters
from k8slite.lab.scenario.steps import expand, planned_seconds
from k8slite.lab.world import WorldError
from k8slite.lab.worlds.processes.series import Series
from raftkv.base.cli.colour import colour
from raftkv.base.cli.progress import meter, status_line

REDRAW_SECONDS: Final = 0.2
SILENT_SECONDS_MAX: Final = 4.0
NAMED_MAX: Final = 4
PHASES: Final = {
    "setup": "setting up",
    "steps": "load is running, starting the steps",
    "recovery": "all faults are healed, waiting until the cluster is healthy",
}
ACTIVITIES: Final = {"setup": "setting up", "steps": "running the steps", "recovery": "recovering"}


class RunProgress:
    """A journal listener that prints progress. `planned` is the steps' minimum duration."""

    def __init__(
        self, stream: TextIO, planned: float, activity: str = "preparing the cluster"
    ) -> None:
        self._stream, self._planned, self._activity = stream, planned, activity
        self._written_at = self._active_since = time.monotonic()
        self._writing = threading.Lock()
        self._is_terminal = stream.isatty()
        self._faults: dict[int, str] = {}
        self._holders: dict[str, str] = {}
        """The holder of each Lease and virtual address."""
        self._began: float | None = None
        self._requests = Counter[str]()
        self._errors = Counter[str]()
        self._own_loads: set[str] = set()
        """The loads on k8slite's control plane."""
        self._has_application = self._has_hit_control_plane = False
        self._drawn_at = 0.0

    def __call__(self, record: j.Record) -> None:
        if type(record) is j.Op:
            self._requests[record.load] += 1
            self._errors[record.load] += record.outcome != "ok"
            if self._is_terminal and time.monotonic() > self._drawn_at + REDRAW_SECONDS:
                self._draw_totals(record.end)
        elif type(record) is j.Run:
            emit(ClusterUp())
        elif type(record) is j.LoadStarted and record.kind in ("api", "store"):
            self._own_loads.add(record.load)
        elif type(record) in (j.LoadStarted, j.AppState):
            self._has_application = True
        elif type(record) is j.End and record.reason != "interrupted":
            self._turn_to("checking the results")
        elif type(record) is j.LoadEnded:
            self._turn_to("reading the final state")
        elif type(record) is not j.WatchEvent and (event := self._event(record)):
            t = record.end if isinstance(record, j.Step) else record.t
            self.say(event[0], event[1], t or None)

    def say(self, text: str, shade: str = "", t: float | None = None) -> None:
        """Print a line above the totals."""
        text = "".join(c if c.isprintable() else " " for c in text)  # users' text has no say here
        stamp = "" if t is None else colour(f"{t:7.1f}s  ", "dim", self._stream)
        self._write(f"{stamp}{colour(text, shade, self._stream) if shade else text}\n")

    def close(self) -> None:
        """Remove the line with the totals."""
        self._write("")

    @contextlib.contextmanager
    def never_silent(self, is_wanted: bool = True) -> Iterator[None]:
        """Report the current activity whenever the block has printed nothing for a while.

        A thread does that, because starting a cluster and judging a run block their own.
        """
        ended = threading.Event()

        def watch() -> None:
            while not ended.wait(self._written_at + SILENT_SECONDS_MAX - time.monotonic()):
                if time.monotonic() >= self._written_at + SILENT_SECONDS_MAX:
                    self._say_activity()

        watcher = threading.Thread(target=watch, daemon=True)
        if is_wanted:
            watcher.start()
        try:
            yield
        finally:
            ended.set()
            if is_wanted:
                watcher.join()

    def _turn_to(self, activity: str) -> None:
        self._activity, self._active_since = activity, time.monotonic()

    def _say_activity(self) -> None:
        text = f"still {self._activity} ({time.monotonic() - self._active_since:.0f}s)"
        if counts := self._counts():
            text += f": {counts}"
        if self._is_terminal:
            self._write("", text)
        else:
            self.say(f"{'':10}{text}")

    def _counts(self) -> str:
        """Count the requests, without those to a control plane that is not under test."""
        loads = set(self._requests)
        if self._has_application and not self._has_hit_control_plane:
            loads -= self._own_loads
        requests = sum(self._requests[load] for load in loads)
        errors = sum(self._errors[load] for load in loads)
        return f"{requests:,} requests, {errors:,} failed" if loads else ""

    def _write(self, text: str, totals: str = "") -> None:
        self._written_at = time.monotonic()
        # A closed terminal must not keep a run from healing.
        with self._writing, contextlib.suppress(OSError):
            self._stream.write(status_line(totals) + text if self._is_terminal else text)
            self._stream.flush()

    def _draw_totals(self, t: float) -> None:
        self._drawn_at = time.monotonic()
        elapsed = 0.0 if self._began is None else t - self._began
        done = meter(elapsed / max(self._planned, 1e-9))
        totals = filter(None, [self._counts(), f"active faults: {len(self._faults)}"])
        self._write("", f"{t:7.1f}s  {done} {', '.join(totals)}")

    def _event(self, record: j.Record) -> tuple[str, str] | None:
        """Choose the text and colour for a journal record, if it is worth showing."""
        match record:
            case j.Phase():
                self._began = record.t if record.name == "steps" else self._began
                self._turn_to(ACTIVITIES[record.name])
                return PHASES[record.name], "bold"
            case FaultArmed():
                return f"armed: {record.text}", ""
            case j.FaultStarted():
                self._faults[record.id] = record.text
                self._has_hit_control_plane |= targets_control_plane(record)
                self._has_application |= any("/" in target for target in record.targets)  # a pod
                names = [name for name in record.targets if name not in record.text.split()]
                more = f" and {len(names) - NAMED_MAX} more" if names[NAMED_MAX:] else ""
                hit = f": {', '.join(names[:NAMED_MAX])}{more}" if names else ""
                return f"{record.text}{hit}", "yellow"
            case j.FaultEvidence():
                text = self._faults.pop(record.id, "")
                if record.effective:
                    return f"ended: {text} ({record.text})", "green"
                return f"no effect: {text} ({record.text})", "red"
            case j.RoleChanged(role="leader") if self._began is not None:
                return f"{record.member} is the Raft leader in term {record.term}", ""
            case j.LeaseHeld() if record.holder:
                before = self._holders.get(record.lease, record.holder)
                self._holders[record.lease] = record.holder
                if before != record.holder:
                    return (
                        f"{record.component or record.holder} acquired the Lease {record.lease}",
                        "",
                    )
            case AddressHolders() if self._holders.get(record.ip) != record.seen_holders:
                self._holders[record.ip] = record.seen_holders
                return f"{record.ip} is held by {record.seen_holders}", ""
            case j.Step() if record.error:
                return f"failed: {record.text}: {record.error}", "red"
            case StepStarted():
                return record.text, ""
            case j.Step(kind="run"):
                return (
                    f"{'stopped' if record.cause == Cause.STOPPED else 'ended'}: {record.text}",
                    "",
                )
            case j.Step() if record.kind != "sleep":
                return record.text, ""
            case j.Note():
                return record.text, "dim"
            case j.End(reason="interrupted"):
                return "interrupted; all faults are healed", "red"
        return None


class BriefProgress(RunProgress):
    """Prints lines that each make sense alone, for a display that shows only the latest."""

    def __init__(self, stream: TextIO) -> None:
        super().__init__(stream, 0.0)
        self._latest = ACTIVITIES["setup"]

    def say(self, text: str, shade: str = "", t: float | None = None) -> None:
        self._latest = text
        super().say(text)

    def _turn_to(self, activity: str) -> None:
        super()._turn_to(activity)
        self._latest = activity

    def _say_activity(self) -> None:
        super().say("; ".join(filter(None, [self._counts(), self._latest])))


def run_with_brief_progress(experiment: Experiment, report: Path | None) -> Outcome:
    progress = BriefProgress(sys.stderr)
    with progress.never_silent():
        return experiment.run(report, [progress])


def run_with_progress(
    experiment: Experiment, report: Path | None, series: Series | None = None
) -> Outcome:
    """Run an experiment with its progress on standard error."""
    steps = expand(experiment.scenario.steps, experiment.seed)
    progress = RunProgress(sys.stderr, planned_seconds(steps))
    with contextlib.closing(progress), progress.never_silent(experiment.spec is not None):
        progress.say(_headline(experiment, series), "bold")
        return experiment.run(report, [progress], series)


def close_with_progress(series: Series) -> None:
    """Clean up a series after its results are printed. A cleanup failure is only a warning."""
    progress = RunProgress(sys.stderr, 0.0, "cleaning up")
    with contextlib.closing(progress), progress.never_silent():
        try:
            series.close()
        except WorldError as error:
            warn(str(error))


def _headline(experiment: Experiment, series: Series | None) -> str:
    spec, wanted = experiment.spec, experiment.scenario.cluster
    size = f"control planes: {(spec or wanted).control_planes}, nodes: {(spec or wanted).nodes}"
    where = "simulating a cluster"
    if spec is not None:
        kept = series and series.cluster_for(experiment.scenario)
        running = kept if experiment.is_new else spec.name
        where = f"on cluster {running}" if running else f"starting cluster {spec.name}"
    settings = map("=".join, shown_parameters(experiment.scenario))
    name = " ".join([experiment.scenario.name, *settings])
    return f"{name}: {where} ({size}), seed {experiment.seed}"


def say(text: str) -> None:
    """Print a progress message above the terminal's status line."""
    show("")
    print(printable(text), file=sys.stderr, flush=True)


def warn(text: str) -> None:
    """Print a warning, which a display of many jobs never leaves out."""
    if not emit(Warned(text)):
        say(f"warning: {text}")


def show_event(event: Event, job: str = "") -> None:
    """Print a worker's line or warning. `job` tells apart the lines of jobs that run at once."""
    match event:
        case Printed():
            say(f"{job} | {event.text}" if job else event.text)
        case Warned():
            warn(event.text)


def show(status: str) -> None:
    """Replace the terminal's status line."""
    if sys.stderr.isatty():
        sys.stderr.write(status_line(status))
        sys.stderr.flush()
