"""Describes failures for the user, and detects duplicates. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence

from k8slite.lab.tools.search.candidates import size_of, without_faults
from k8slite.lab.tools.search.fault_kinds import CRASHES
from k8slite.lab.tools.search.planned_fault import PlannedFault
from k8slite.lab.tools.search.point_map import FailureMode
from k8slite.lab.tools.search.schedule import WORDS_FAULTS_MAX
from k8slite.lab.tools.search.shrinker import Failure
from k8slite.lab.tools.search.trials import Trial
from raftkv.base.words import pluralize


def finding_words(subject: str, failure: Failure, is_simulated: bool) -> str:
    """Describe what fails under which faults, how often, and what is still unconfirmed."""
    notes = (note[0].upper() + note[1:] for note in finding_notes(failure, is_simulated))
    return ". ".join([finding_sentence(subject, failure), *notes])


def finding_sentence(subject: str, failure: Failure) -> str:
    """Say what fails under which faults."""
    failure = failure.proven()
    kind, best = failure.first.kinds[0], failure.best
    who = "k8slite's control plane" if kind.is_ours else subject
    count = len(best.schedule.faults)
    if count > WORDS_FAULTS_MAX:
        when = f"under a schedule of {count} faults"
    elif count:
        when = f"if {best.schedule.words(failure.first.pods, best.seen)}"
    else:
        when = "without any fault"
    return f"{who} {kind.words} {when}"


def finding_notes(failure: Failure, is_simulated: bool) -> Iterator[str]:
    """Say how often a failure repeats, and what is still unconfirmed."""
    failure = failure.proven()
    if failure.best.schedule.faults and not failure.best.had_data:
        yield "no data had been acknowledged yet"
    often = "the simulation repeats this exactly" if is_simulated else _rate_words(failure)
    if failure.is_minimal or not size_of(failure.best.schedule):
        yield often
        return
    passed = failure.tally(failure.runs_of(without_faults(failure.best))).passed
    if len(failure.best.schedule.faults) > 1:
        yield f"{often}, and may need fewer faults{'' if passed else ' or none'}"
    else:
        yield often
        yield _unconfirmed(failure, passed)


def fate_of_last_call(run: Trial) -> str:
    """Describe what the fault did to the last syscall in `run.calls`."""
    pairs = zip(run.schedule.faults, run.seen, strict=False)
    mode = FailureMode.of([each for each, seen in pairs if seen.reached][-1])
    if not mode.is_crash:
        return str(mode)
    return f"{mode} it" if mode.is_after else f"not executed: {mode} it"


def _rate_words(failure: Failure) -> str:
    failed, runs = failure.rate()
    if not runs:
        return "this failed once and was not rerun"
    if not failed:
        return f"this failed once but not in {pluralize(runs, 'rerun')}, so check its journal"
    words = f"this failed {failed} of {pluralize(runs, 'run')}"
    if short := sum(each.is_suspect and failure.repeats(each) for each in failure.later_runs):
        words += f" ({short} with a shorter recoveryTimeout)"
    return words


def _unconfirmed(failure: Failure, passed: int) -> str:
    """Say what is not known about a single fault, without which `passed` runs have passed."""
    if not passed:
        return "no run has confirmed that the fault is the cause"
    if size_of(failure.best.schedule) > 1:
        return "there were too few runs to confirm that it needs this crash point"
    runs = pluralize(passed, "run")
    return f"without the fault, {runs} passed, which is too few to confirm the cause"


def is_distinct(failure: Failure, earlier: Sequence[Failure]) -> bool:
    """Whether there is evidence that a shrunk failure differs from all earlier failures."""
    has_come_again = any(map(failure.repeats, failure.attempts))
    is_new_kind = all(each.first.kinds[0] != failure.first.kinds[0] for each in earlier)
    is_telling = has_come_again or failure.first.error or len(failure.first.schedule.faults) == 1
    return is_new_kind or (bool(is_telling) and not is_known(failure.best, earlier))


def is_known(run: Trial, failures: Iterable[Failure]) -> bool:
    """Whether a run shows a failure that was already found.

    The violation must be the same. If the program exited with an error in both runs, the errors
    must match. Otherwise the faults must be similar.
    """
    for known in failures:
        best = known.proven().best
        if known.first.kinds[0] != run.kinds[0]:
            continue
        if run.error and best.error:
            if run.error == best.error:
                return True
        elif len(faults := run.schedule.faults) == len(best.schedule.faults) and all(
            map(_are_alike, faults, best.schedule.faults)
        ):
            return True
    return False


def _are_alike(one: PlannedFault, other: PlannedFault) -> bool:
    """Whether two faults are of a similar kind, and hit the same file in the same stage."""
    if one.point is None or other.point is None:
        return (one.kind, one.task, one.point) == (other.kind, other.task, other.point)
    files = {one.point.path, one.point.to} & {other.point.path, other.point.to} - {""}
    are_crashes = one.kind in CRASHES and other.kind in CRASHES
    is_same_error = one.kind == other.kind and one.point.call == other.point.call
    return bool(files) and one.stage is other.stage and (are_crashes or is_same_error)
