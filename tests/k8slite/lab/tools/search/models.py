"""Stand-ins for the runner: a trial fails if its schedule has the faults that a bug needs."""

import contextlib
import random

import attrs

from k8slite.lab.journal.verdict import Result
from k8slite.lab.scenario.steps import planned_seconds
from k8slite.lab.tools.search.fault_kinds import FAIR
from k8slite.lab.tools.search.generator import generate
from k8slite.lab.tools.search.planned_fault import Seen
from k8slite.lab.tools.search.shrinker import Failure, Shrinker
from k8slite.lab.tools.search.space import Group, Space
from k8slite.lab.tools.search.trial_stats import TrialStats
from k8slite.lab.tools.search.trials import Trial, ViolationKind

DB = Space((Group("db", FAIR, 3, has_leader=True),))
LOST = ViolationKind("set", "lost")
SETUP_SECONDS = 8


def trial(schedule, fails=False, number=1, kind=LOST, at=0.0):
    seen, t = [], schedule.lead
    for fault in schedule.faults:
        seen.append(Seen(t, t + fault.hold, True))
        t += fault.gap
    elections = tuple(("db", 2.0) for fault in schedule.faults if fault.patience)
    return Trial(
        number=number,
        seed=number,
        schedule=schedule,
        result=Result.FAIL if fails else Result.PASS,
        reason="set: db lost a write" * fails,
        seconds=SETUP_SECONDS + planned_seconds(schedule.steps()) + 2 * len(elections),
        kinds=(kind,) * fails,
        at=at,
        seen=tuple(seen),
        failovers=elections,
        pods=(("db", 3),),
    )


def trials(seed, count, space=DB):
    """So many passing trials of a search."""
    stats, found = TrialStats(), []
    for number in range(1, count + 1):
        schedule = generate(space, stats, random.Random(f"{seed} {number}"))
        found.append(attrs.evolve(trial(schedule, number=number), pods=()))
        stats.learn(found[-1])
    return found


class VirtualWorkers:
    """Like Workers, but on virtual time. `run` makes the trial of a planned one."""

    def __init__(self, run, width=1):
        self.run, self.width, self.now, self.running = run, width, 0.0, []

    @property
    def pending(self):
        return [planned for _, planned, _ in self.running]

    def start(self, planned, known=()):
        done = self.run(planned)
        if isinstance(planned, Trial):
            done = attrs.evolve(done, use=planned.use)
        self.running.append((self.now + done.seconds, planned, done))

    def wait(self, tick=None):
        self.running.remove(first := min(self.running, key=lambda each: each[0]))
        elapsed, self.now = first[0] - self.now, first[0]
        return attrs.evolve(first[2], elapsed=round(elapsed, 1)), b""

    def cancel(self):
        self.running.clear()

    def closing(self):
        return contextlib.nullcontext()


def shrunk(first, run, seconds=1e6, width=1):
    """The failure of a trial after shrinking. `run` makes the trial of a schedule."""
    failure, shrinker, workers = (
        Failure(first, first),
        Shrinker(seconds),
        VirtualWorkers(run, width),
    )
    while True:
        while len(workers.pending) < width:
            if (schedule := shrinker.next(failure, workers.pending, width)) is None:
                break
            workers.start(schedule)
        if not workers.pending:
            return failure
        failure = shrinker.after(failure, workers.wait()[0])


def in_order(schedule, *wanted):
    """Whether faults with these kinds and roles follow each other, with any others between."""
    faults = iter(schedule.faults)
    return all(any(f.kind in kinds and f.aim in roles for f in faults) for kinds, roles in wanted)
