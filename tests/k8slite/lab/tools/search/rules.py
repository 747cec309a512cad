"""What each rule of the search is worth: `python -m tests.k8slite.lab.tools.search.rules SEEDS`.

It switches off one rule at a time, and prints how much longer the model bugs then take to be found:
the geometric mean over all bugs with its standard error, and the bug that suffers most.
"""

import math
import random
import statistics
import sys
from unittest import mock

import attrs

from k8slite.lab.faults.points import Point, SeenPoint
from k8slite.lab.tools.search import generator, ranking
from k8slite.lab.tools.search.fault_kinds import FAIR
from k8slite.lab.tools.search.planned_fault import Occasion, Stage
from k8slite.lab.tools.search.point_map import FailureMode, PointMap
from k8slite.lab.tools.search.point_schedules import aimed_schedule, seconds_at
from k8slite.lab.tools.search.run_summary import TraceResult
from k8slite.lab.tools.search.schedule import Schedule
from k8slite.lab.tools.search.space import Group
from k8slite.lab.tools.search.trial_stats import TrialStats
from k8slite.lab.tools.search.weights import WEIGHTS
from tests.k8slite.lab.tools.search import test_generator
from tests.k8slite.lab.tools.search.models import DB, SETUP_SECONDS, in_order, trial
from tests.k8slite.lab.tools.search.services import BUGS, Bug, play

SECONDS_MAX = 400
WITHOUT = {
    "draws": 1,
    "risky_pair": 1,
    "roles": dict.fromkeys(WEIGHTS.roles, 1),
    "stays_long": 1,
    "awaits_failover": 0,
    "returns_at_once": 0,
    "links_after_outage": WEIGHTS.links,
    "leader": 1,
    "damping": 0,
}
"""The value that switches off each weight of the schedules at random times."""
SHAPES = {
    **test_generator.BUGS,
    "all lose power": lambda schedule: in_order(schedule, (["power-loss"], ["all"])),
    "a deposed leader goes on": lambda schedule: any(
        each.kind == "partition" and each.patience for each in schedule.faults
    ),
    "a failover after an outage": test_generator.follows(
        (test_generator.CRASH, ["all", "majority"]), ["rest"], (FAIR, ["leader"])
    ),
}


def at_random_times(seed):
    """The seconds until each bug of a replicated service is found."""
    stats, rng, now = TrialStats(), random.Random(seed), 0.0
    bugs = {name: bug for name, bug in BUGS.items() if bug.kinds}
    found = {}
    while now < SECONDS_MAX:
        schedule = generator.generate(DB, stats, rng)
        stats.learn(done := play(schedule, Bug(), rng))
        now += SETUP_SECONDS + done.phases.steps + done.phases.recovery
        hit = [name for name, is_in in SHAPES.items() if is_in(schedule)]
        hit += [
            name for name in bugs if name not in found and play(schedule, bugs[name], rng).kinds
        ]
        found = dict.fromkeys(hit, now) | found
    return dict.fromkeys([*SHAPES, *bugs], 2 * SECONDS_MAX) | found


def replacing(*names):
    """The points of a program that replaces these files."""
    for path in (f"/d/{name}" for name in names):
        yield Point("create", f"{path}.new")
        yield from (Point("write", f"{path}.new", following=e) for e in ("create", "write"))
        yield Point("sync", f"{path}.new", following="write")
        yield Point("rename", f"{path}.new", path)


def survey(stage, by, seconds, points, count=1):
    return TraceResult(
        "db", Occasion(stage, by), seconds, tuple(SeenPoint(e, count) for e in points)
    )


APPEND, SYNC = Point("write", "/d/log.#", "", "sync"), Point("sync", "/d/log.#", "", "write")
HEADER, REPAIR = Point("write", "/d/log.#", "", "create"), Point("truncate", "/d/log.#")
SURVEYS = (
    survey(Stage.LOAD, "", 12, [APPEND, SYNC], 300),
    survey(Stage.LOAD, "", 12, [Point("create", "/d/log.#"), HEADER, *replacing("snap")], 4),
    survey(Stage.TASK, "compact", 3, replacing("db", "meta")),
    survey(Stage.RECOVERY, "kill", 3, [REPAIR, *replacing("pid", "options", "cache")]),
    survey(Stage.FIRST_START, "", 5, replacing("id", "config", "schema")),
)
RENAME = Point("rename", "/d/db.new", "/d/db")
AT_POINTS = {
    "answers before it writes": (APPEND, "kill before", "power loss before"),
    "answers before it syncs": (SYNC, "power loss before"),
    "ignores a failed sync": (SYNC, "EIO"),
    "ignores a short write": (APPEND, "short write"),
    "cannot read an empty log": (HEADER, "kill before"),
    "deletes before it renames": (RENAME, "kill before"),
    "renames before it syncs": (RENAME, "power loss after"),
    "has a gap after a snapshot": (Point("rename", "/d/snap.new", "/d/snap"), "kill after"),
    "repairs its log in place": (REPAIR, "kill after"),
}
"""Bugs like those of bench/search.py, each with its point and the modes that show it."""


def at_points(seed):
    """The seconds until each bug of a service with many points is found."""
    group = Group("db", FAIR, 1, point_kinds=("kill", "power-loss", "io-error"))
    points = PointMap.of([attrs.evolve(trial(Schedule(0)), traced=SURVEYS)])
    rng, now, found = random.Random(seed), 0.0, {}
    while len(found) < len(AT_POINTS) and now < 5 * SECONDS_MAX:
        ranked = ranking.ranked_faults(group, points, (), (1, 1), rng)
        faults = aimed_schedule(group, points, ranked, 1.0, rng).faults
        tried = [(points.sites_of(each)[0], FailureMode.of(each)) for each in faults]
        points.passed.update(tried)
        now += SETUP_SECONDS + sum(seconds_at(points, site) for site, _ in tried)
        for name, (point, *modes) in AT_POINTS.items():
            if any(site.point == point and str(each) in modes for site, each in tried):
                found.setdefault(name, now)
    return dict.fromkeys(AT_POINTS, 5 * SECONDS_MAX) | found


def without_field(name):
    rank = ranking.Rank
    return mock.patch.object(ranking, "Rank", lambda **fields: rank(**fields | {name: 0}))


def without_weight(name):
    return mock.patch.object(generator, "WEIGHTS", WEIGHTS._replace(**{name: WITHOUT[name]}))


def compare(search, switch_off, names, seeds):
    usual = [search(seed) for seed in range(seeds)]
    for name in names:
        with switch_off(name):
            runs = [search(seed) for seed in range(seeds)]
        logs = [
            {bug: math.log(a[bug] / b[bug]) for bug in a} for a, b in zip(runs, usual, strict=True)
        ]
        means = [statistics.mean(each.values()) for each in logs]
        worst, bug = max((statistics.mean(each[bug] for each in logs), bug) for bug in usual[0])
        mean, error = math.exp(statistics.mean(means)), statistics.stdev(means) / math.sqrt(seeds)
        print(f"{name:20} {mean:.2f} ± {error:.2f}   {math.exp(worst):.2f} {bug}", flush=True)


if __name__ == "__main__":
    # Without `repeats` no search would get on, and `tiebreak` is no preference.
    compare(at_points, without_field, ranking.Rank._fields[1:-1], max(2, int(sys.argv[1]) // 5))
    compare(at_random_times, without_weight, WITHOUT, int(sys.argv[1]))
