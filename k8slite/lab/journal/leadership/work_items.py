"""Finds the objects that were created while nobody led, and that no leader handled. Pure.

An object counts as handled if a pod of the application wrote it, or wrote an object that it owns.
Only the kinds of object that leaders otherwise handle are judged.
"""

from __future__ import annotations

from collections import defaultdict
from itertools import pairwise
from typing import Final

from k8slite.lab.journal.leadership.process_terms import process_terms
from k8slite.lab.journal.leadership.work import NEVER_WORK, VARYING, Work
from k8slite.lab.journal.work_records import PodWrite, WorkItem

HANDLED_MIN: Final = 3
"""So many similar objects must have been handled before an unhandled one counts."""
SKIPPED_SHARE_MAX: Final = 0.1
"""If leaders skip more of the similar objects, they are not expected to handle each."""
HANDLING_SECONDS: Final = 3.0
"""How long a leader may need for an object, including the rounding of its creation time."""


def unhandled_items(work: Work) -> list[WorkItem]:
    """Return the objects that a handover has lost, the oldest first."""
    return _compare(work)[0]


def is_handover_unjudged(work: Work) -> bool:
    """Whether leaders changed, and no group of objects could have shown a loss."""
    return bool(_gaps(work)) and not _compare(work)[1]


def _compare(work: Work) -> tuple[list[WorkItem], bool]:
    """Return the lost objects, and whether leaders usually handle any group of objects."""
    items = [item for item in work.journal.of(WorkItem) if item.app == work.app]
    handled = _handled(work, items)
    gaps = _gaps(work)
    lost = []
    skipped: dict[tuple[str, str], int] = defaultdict(int)
    for item in items:
        group = _group_of(item.resource, item.name)
        if item.name in handled[group] or item.created > item.t - HANDLING_SECONDS:
            continue
        if any(start < item.created <= end for start, end in gaps):
            lost.append(item)
        elif not any(start - HANDLING_SECONDS < item.created <= end for start, end in gaps):
            skipped[group] += 1

    usually_handled = {
        group
        for group, names in handled.items()
        if len(names) >= HANDLED_MIN and skipped[group] <= SKIPPED_SHARE_MAX * len(names)
    }
    lost = [item for item in lost if _group_of(item.resource, item.name) in usually_handled]
    return sorted(lost, key=lambda item: item.created), bool(usually_handled)


def _group_of(resource: str, name: str) -> tuple[str, str]:
    return resource, VARYING.sub("*", name)


def _handled(work: Work, items: list[WorkItem]) -> dict[tuple[str, str], set[str]]:
    """Return the names of the handled objects by group, including those that were deleted."""
    found = [(item.resource, item.name) for item in items if item.has_dependents]
    for write in work.journal.of(PodWrite):
        is_work = write.verb != "create" and not NEVER_WORK.fullmatch(write.resource)
        if write.pod in work.pods and write.succeeded and is_work:
            found.append((write.resource.partition("/")[0], write.name))
    handled = defaultdict(set)
    for resource, name in found:
        handled[_group_of(resource, name)].add(name)
    return handled


def _gaps(work: Work) -> list[tuple[float, float]]:
    """Return each time from a leader's last work to the first work of the next process."""
    gaps = []
    for old, new in pairwise(process_terms(work)):
        acts = (act.t for act in work.acts if act.pod == old.pod and act.t < new.start)
        resumed = (act.t for act in work.acts if act.pod == new.pod and act.t >= new.start)
        gaps.append((max([old.start, *acts]), next(resumed, new.start)))
    return gaps
