"""Describes the writes that the check of a leader's work could not judge. Pure."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Sequence
from itertools import groupby
from typing import Final

from k8slite.lab.journal.leadership.work import NEVER_WORK, Act, Work
from k8slite.lab.journal.work_records import UnattributedWrite
from k8slite.lab.kits.leader.diagnoses import name_of

NAMES_MAX: Final = 6
TURNS_MIN: Final = 4
"""So many more changes of author than of leader show that pods write side by side."""


def unjudged_writes(work: Work) -> Iterator[str]:
    """Yield a note for each reason why writes did not count, or may have been misattributed."""
    if work.standby_kinds:
        yield f"writes that standbys make too were ignored ({kinds_text(work.standby_kinds)})"
    if own := {act.kind for act in work.own_writes}:
        yield f"writes to objects that are named after their pod were ignored ({kinds_text(own)})"
    if work.webhook_kinds:
        listed = kinds_text(work.webhook_kinds)
        yield f"writes that may come from the pods' admission webhook were ignored ({listed})"
    if work.serves_webhooks and len(work.pods) < 2 and work.late_work:
        yield "with one replica, the writes of its admission webhook look like the leader's work"
    yield from _unattributed(work)
    if kinds := _kinds_without_one_lease(work):
        yield (
            f"holders of different Leases ({_listed(work.elections)}) did the same kind of work "
            f"({kinds_text(kinds)}), so it could not be attributed to one Lease"
        )
    if contested := contested_objects(work):
        pods = {name_of(act.pod) for acts in contested.values() for act in acts}
        names = " and ".join(sorted(pods))
        yield f"{names} kept writing to {_listed(contested)}, and may undo each other's changes"


def kinds_text(kinds: Collection[str]) -> str:
    """List kinds of write. Of many, list only the verbs and resources, so that none is left out."""
    if len(kinds) > NAMES_MAX:
        kinds = {" ".join(kind.split()[:2]) for kind in kinds}
    return ", ".join(sorted(kinds))


def _listed(names: Iterable[str]) -> str:
    ordered = sorted(names)
    more = len(ordered) - NAMES_MAX
    return ", ".join(ordered[:NAMES_MAX]) + (f" and {more} more" if more > 0 else "")


def _unattributed(work: Work) -> Iterator[str]:
    writes = [w for w in work.journal.of(UnattributedWrite) if not NEVER_WORK.fullmatch(w.resource)]
    if writes:
        accounts = _listed({write.account for write in writes})
        kinds = kinds_text({f"{write.verb} {write.resource}" for write in writes})
        yield f"writes as {accounts} were ignored, because their tokens name no pod ({kinds})"
    elif work.lease and work.was_inspected and not work.leases[work.lease].is_audited:
        yield (
            f"the audit log names no pod as a writer of {work.lease}, "
            "so other API writes may not have been attributed either"
        )


def _kinds_without_one_lease(work: Work) -> set[str]:
    common: dict[str, set[str]] = {}
    for act in work.acts if len(work.elections) > 1 else ():
        if held := work.held_by(act):
            common[act.kind] = common.get(act.kind, held) & held
    return {kind for kind, leases in common.items() if not leases}


def contested_objects(work: Work) -> dict[str, list[Act]]:
    """Return the writes to each object that pods wrote in turns, apart from any late work."""
    if work.shared_identity:
        return {}
    reported = {act for late in work.late_work for act in late.acts}
    by_object = defaultdict(list)
    for act in work.writes:
        if act.object and act.succeeded and act not in reported:
            by_object[act.object].append(act)
    terms = max(map(len, work.elections.values()))
    return {name: acts for name, acts in by_object.items() if _turns(acts) >= terms + TURNS_MIN}


def _turns(acts: Sequence[Act]) -> int:
    return sum(1 for _ in groupby(act.pod for act in acts))
