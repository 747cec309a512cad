"""Model services whose true causes are known, for the real generator and shrinker.

`python -m tests.k8slite.lab.tools.search.services 200` prints the true against the reported causes.
"""

import random
import sys
from collections import Counter
from typing import NamedTuple

import attrs

from k8slite.lab.tools.search.generator import generate
from k8slite.lab.tools.search.planned_fault import Seen
from k8slite.lab.tools.search.run_summary import Phases
from k8slite.lab.tools.search.trial_stats import TrialStats
from tests.k8slite.lab.tools.search.models import DB, shrunk, trial

PODS = ("default/db-0", "default/db-1", "default/db-2")
FAILOVER_SECONDS, RESTART_SECONDS, STEADY_SECONDS = 2.0, 0.7, 5.0
TRIALS_MAX = 8


class Hit(NamedTuple):
    kind: str
    pods: tuple
    has_leader: bool
    start: float


def hit_by(fault, leader, earlier, rng):
    followers = tuple(pod for pod in PODS if pod != leader)
    if fault.members or fault.same_as:
        return fault.members or earlier[fault.same_as]
    if fault.role in ("leader", "minority"):
        return (leader,)
    if fault.role in ("followers", "majority"):
        return followers
    return PODS if fault.role == "all" else (rng.choice(followers),)


def play(schedule, bug, rng):
    """A run on three pods. As on real ones, chance decides who leads and who takes over."""
    leader, t, hits, seen, earlier = rng.choice(PODS), schedule.lead, [], [], {}
    for fault in schedule.faults:
        pods = earlier[fault.id] = hit_by(fault, leader, earlier, rng)
        hits.append(Hit(fault.kind, pods, leader in pods, t))
        waited = fault.patience
        if leader in pods and fault.kind not in ("delay", "slow-disk"):
            leader = rng.choice([pod for pod in PODS if pod not in pods] or PODS)
            waited = min(waited, FAILOVER_SECONDS)
        seen.append(Seen(t, t + waited + fault.hold, True, members=pods))
        t += waited + fault.seconds + (RESTART_SECONDS if fault.settle else 0)
    phases = Phases(steps=t, recovery=STEADY_SECONDS if hits else 0.5)
    at = bug.strikes(hits, phases.steps + phases.recovery, rng)
    return attrs.evolve(
        trial(schedule, at is not None, at=at or 0.0), seen=tuple(seen), phases=phases
    )


class Bug(NamedTuple):
    """It needs faults of these kinds in this order, or else so many seconds of load."""

    kinds: tuple = ()
    whom: tuple = ()
    seconds: float = float("inf")
    chance: float = 1.0

    def strikes(self, hits, seconds, rng):
        """The time of the violation, or None."""
        if rng.random() >= self.chance:
            return None
        if not self.kinds:
            return self.seconds if seconds >= self.seconds else None
        left = iter(hits)
        for kind, is_target in zip(self.kinds, self.whom, strict=True):
            last = next((hit for hit in left if hit.kind == kind and is_target(hit)), None)
            if last is None:
                return None
        return last.start


def any_pod(hit):
    return True


BUGS = {
    "one pod": Bug(("kill",), (lambda hit: hit.pods == PODS[2:],)),
    "the leader": Bug(("partition",), (lambda hit: hit.has_leader,)),
    "an order": Bug(("pause", "kill"), (any_pod, lambda hit: hit.has_leader)),
    "an order on one pod": Bug(("kill", "pause"), (lambda hit: PODS[1] in hit.pods,) * 2),
    "duration": Bug(seconds=18.0),
    "half the runs": Bug(("kill",), (lambda hit: hit.has_leader,), chance=0.5),
    "duration, in half the runs": Bug(seconds=18.0, chance=0.5),
    "no bug": Bug(),
}


def search(bug, seed):
    """The shrunk failure of a search, or None."""
    stats, rng = TrialStats(), random.Random(seed)
    for _ in range(TRIALS_MAX if bug != Bug() else 4):
        done = play(generate(DB, stats, rng), bug, rng)
        if done.kinds:
            return shrunk(done, lambda each: play(each, bug, rng), width=1 + seed % 3)
        stats.learn(done)
    return None


def grade(bug, failure):
    if failure is None:
        return "nothing found"
    named = Counter(each.kind for each in failure.best.schedule.faults)
    if Counter(bug.kinds) - named:
        return "omits a needed fault"
    if named - Counter(bug.kinds):
        return "names an innocent fault" if failure.is_minimal else "too many faults, and says so"
    return "right"


def grades(name, seeds):
    return Counter(grade(BUGS[name], search(BUGS[name], seed)) for seed in range(seeds))


if __name__ == "__main__":
    for each in BUGS:
        print(f"{each:28}", dict(grades(each, int(sys.argv[1]))))
