"""A random history of Leases fails exactly if a surviving write or takeover is wrong."""

import random
from collections import Counter

import pytest

from k8slite.lab.checkers.control_plane.leases import Leases
from k8slite.lab.journal import FaultEnded, FaultStarted, Journal, LeaseHeld, LeaseWrite
from k8slite.lab.journal.cluster_records import QuorumForced
from k8slite.lab.journal.traits import FaultTraits, Trait

NAMES = ("kube-system/a", "kube-system/b")


def history(rng):
    """Return records, the number of mistakes that count, and the kinds of excused mistakes."""
    records = [LeaseHeld(0, name, "x", revision) for revision, name in enumerate(NAMES, 1)]
    revision = floor = len(records)
    mistakes = []  # the revision of each late write, and None for each early takeover
    excused = set()
    terms = {held.lease: [held] for held in records}
    is_first_after_forcing = dict.fromkeys(NAMES, False)
    for t in range(1, 16):
        revision += 1
        name, draw = rng.choice(NAMES), rng.random()
        if draw < 0.1:
            kept = rng.randint(floor, revision - 1)
            revision = floor = revision + 100
            records.append(QuorumForced(t, "raftkv-1", 1, kept, revision))
            if any(late and late > kept for late in mistakes):
                excused.add("write")
            mistakes = [late for late in mistakes if not (late and late > kept)]
            for name in NAMES:
                terms[name] = [term for term in terms[name] if term.revision <= kept]
                is_first_after_forcing[name] = True
        elif draw < 0.5:
            early = rng.choice([0, 0, 0, 0, 1, 1.5])
            term = LeaseHeld(t, name, rng.choice("xy"), revision, "", len(terms[name]), early=early)
            terms[name].append(term)
            records.append(term)
            if early > 1 and is_first_after_forcing[name]:
                excused.add("takeover")
            elif early > 1:
                mistakes.append(None)
            is_first_after_forcing[name] = False
        else:
            term = rng.choice(terms[name]) if rng.random() < 0.3 else terms[name][-1]
            records.append(LeaseWrite(t, name, term.holder, revision, term.transitions))
            if term is not terms[name][-1]:
                mistakes.append(revision)
    return records, len(mistakes), excused


def test_only_the_mistakes_that_survive_a_forced_quorum_count():
    seen = Counter()
    for seed in range(500):
        records, mistakes, excused = history(random.Random(seed))
        check = Leases().check(Journal(records))
        measured = {found.name: found.value for found in check.measurements}
        assert (check.result == "fail", measured["overlaps"]) == (mistakes > 0, mistakes), seed
        seen.update([check.result.value, *excused])
    assert min(seen[word] for word in ("pass", "fail", "write", "takeover")) > 10, seen


@pytest.mark.parametrize("trait", [Trait.SKEWS_CLOCK, Trait.CUTS_LINKS])
@pytest.mark.parametrize("start", [1, 10, 11])
def test_only_a_skew_that_began_before_an_early_takeover_excuses_it(start, trait):
    fault = [FaultStarted(start, 1, "a", "a"), FaultTraits.of(start, 1, trait), FaultEnded(20, 1)]
    terms = [LeaseHeld(0, NAMES[0], "x", 1), LeaseHeld(10, NAMES[0], "y", 2, early=5)]
    is_excused = trait is Trait.SKEWS_CLOCK and start <= 10
    assert Leases().check(Journal([*fault, *terms])).result == ("pass" if is_excused else "fail")
