"""Puts a failure into words, and tells whether two failures are the same. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from k8slite.lab.experiments.progress import several
from k8slite.lab.search.candidates import size_of, without_faults
from k8slite.lab.search.planned import PlannedFault
from k8slite.lab.search.point_map import CRASHES, Treatment
from k8slite.lab.search.schedule import WORDS_FAULTS_MAX
from k8slite.lab.search.shrinker import Failure
from k8slite.lab.search.trials import Trial


def finding_words(subject: str, failure: Failure, is_simulated: bool) -> str:
    """What goes wrong under which faults, how often, and what was not shown."""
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
    if count and not best.had_data:
        when += ". No data had been acknowledged yet"
    often = "The simulation repeats this exactly" if is_simulated else _rate_words(failure)
    return f"{who} {kind.words} {when}. {often}{_doubt_words(failure)}"


def fate_of_last_call(run: Trial) -> str:
    """What a fault has done to the last of a run's `calls`."""
    pairs = zip(run.schedule.faults, run.seen, strict=False)
    treatment = Treatment.of([each for each, seen in pairs if seen.reached][-1])
    if not treatment.is_crash:
        return str(treatment)
    return f"{treatment} it" if treatment.is_after else f"never made: {treatment} it"


def _rate_words(failure: Failure) -> str:
    failed, runs = failure.rate()
    if not runs:
        return "This was seen once and not run again"
    if not failed:
        return f"This was seen once and in none of {several(runs, 'more run')}, so see its journal"
    words = f"This failed {failed} of {several(runs, 'run')}"
    if short := sum(each.is_suspect and failure.repeats(each) for each in failure.later_runs):
        words += f" ({short} with a shorter recoveryTimeout)"
    return words


def _doubt_words(failure: Failure) -> str:
    size = size_of(failure.best.schedule)
    if failure.is_minimal or not size:
        return ""
    passed = failure.tally(failure.runs_of(without_faults(failure.best))).passed
    if len(failure.best.schedule.faults) > 1:
        return ", and may need fewer faults" if passed else ", and may need fewer faults or none"
    if passed and size > 1:
        return ", and too few runs show that it needs this very point"
    if passed:
        return f", and 0 of {passed} without the fault, which is too few to be sure"
    return ", and no run shows that it needs the fault"


def is_distinct(failure: Failure, earlier: Sequence[Failure]) -> bool:
    """Whether a failure whose shrinking is over was shown to be none of the earlier ones."""
    has_come_again = any(map(failure.repeats, failure.attempts))
    is_new_kind = all(each.first.kinds[0] != failure.first.kinds[0] for each in earlier)
    is_telling = has_come_again or failure.first.error or len(failure.first.schedule.faults) == 1
    return is_new_kind or (bool(is_telling) and not is_known(failure.best, earlier))


def is_known(run: Trial, failures: Iterable[Failure]) -> bool:
    """Whether a run shows a failure that was found before.

    That takes the same violation, and the same error of the program or else alike faults.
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
    """Whether two faults are of one sort, and their points on one file and one occasion."""
    if one.point is None or other.point is None:
        return (one.kind, one.task, one.point) == (other.kind, other.task, other.point)
    files = {one.point.path, one.point.to} & {other.point.path, other.point.to} - {""}
    are_crashes = one.kind in CRASHES and other.kind in CRASHES
    is_same_error = one.kind == other.kind and one.point.call == other.point.call
    return bool(files) and one.stage is other.stage and (are_crashes or is_same_error)
