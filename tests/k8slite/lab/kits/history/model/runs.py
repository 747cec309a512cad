"""Runs a workload against a model on virtual time, and says which verdicts are right."""

import contextlib
import os
import random
from types import SimpleNamespace
from typing import NamedTuple

import trio
import trio.testing

from k8slite.lab.checkers import judge
from k8slite.lab.journal import End, FaultEnded, FaultEvidence, FaultStarted, Journal, Phase, Run
from k8slite.lab.targets.apps import App
from k8slite.lab.workloads import open_loads
from k8slite.lab.workloads.table import LOAD
from netsim.determinism import seeded_scheduler
from raftkv.base.nursery import open_background
from tests.k8slite.lab.kits.history import applications
from tests.k8slite.lab.kits.history.model.services import DOWN, SERVICES

BYSTANDER = "pause bystander"


class Case(NamedTuple):
    """A workload with one bug or habit, and the results that are right, such as "fail lost"."""

    workload: str
    trait: str
    right: tuple[str, ...] = ("pass",)
    fault: str = ""
    """The kind of fault that it needs, if it needs one."""
    pods_min: int = 1

    def __str__(self):
        return f"{self.workload}: {self.trait}"


WRONG_ORDER = ("fail stale", "fail notLinearizable")
OPEN = ("inconclusive stillArriving",)
BUGS = [
    Case("set", "lost", ("fail lost",), "partition", 2),
    Case("set", "forgetful", ("fail lost",), "kill"),
    Case("set", "diverged", ("fail diverged",), "partition", 2),
    Case("set", "invented", ("fail invented",)),
    Case("set", "dirty", ("fail dirtyRead",)),
    Case("set", "duplicated", ("fail duplicated",)),
    Case("set", "stuck", OPEN, pods_min=2),  # nobody can tell it from a very long lag
    Case("register", "stale", ("fail stale",)),
    Case("register", "lost", WRONG_ORDER, "partition", 2),
    Case("register", "forgetful", WRONG_ORDER, "kill"),
    Case("register", "invented", ("fail invented",)),
    Case("register", "dirty", ("fail dirtyRead",)),
    Case("register", "no cas", ("inconclusive untested", "pass with a caveat")),
    Case("queue", "lost", ("fail lost",), "partition", 2),
    Case("queue", "forgetful", ("fail lost",), "kill"),
    Case("queue", "invented", ("fail invented",)),
    Case("queue", "dirty", ("fail dirtyRead",)),
    Case("queue", "duplicated", ("fail duplicated",)),
    Case("lock", "forgetful", ("fail twoHolders",), "kill"),
    Case("lock", "diverged", ("fail twoHolders",), "partition", 2),
    Case("lock", "old tokens", ("fail oldToken",)),
    Case("append", "lost", ("fail lost",), "partition", 2),
    Case("append", "forgetful", ("fail lost",), "kill"),
    Case("append", "commit in doubt undone", ("fail lost",)),
    Case("append", "diverged", ("fail diverged",), "partition", 2),
    Case("append", "invented", ("fail invented",)),
    Case("append", "dirty", ("fail dirtyRead",)),
    Case("append", "duplicated", ("fail duplicated",)),
]
SHARED_HABITS = ("none", "timeouts", "retries", "slow answers", "followers refuse")
HABITS = [
    Case("set", "clients connect too early"),
    *(Case(workload, habit) for workload in SERVICES for habit in SHARED_HABITS),
    Case("set", "lag", pods_min=2),
    Case("set", "slow delivery"),
    Case("set", "merges", fault="partition", pods_min=2),
    Case("set", "lag beyond the limit", OPEN, pods_min=2),
    Case("queue", "slow delivery"),
    Case("queue", "redelivers"),
    Case("queue", "lag beyond the limit", OPEN),
    Case("lock", "expires"),
    Case("lock", "stated lease"),
    Case("append", "lag"),
    Case("append", "stale snapshots"),
    Case("append", "lag beyond the limit", OPEN, pods_min=2),
]
BESIDE_BUGS = {"set": ("lag", "timeouts"), "queue": ("timeouts",)}
"""Habits that a service with a bug may have as well, and that must not hide the bug."""


class Process(applications.Process):
    """A client whose pipes are in memory, which is much quicker."""

    def __init__(self, environment, silent):
        self.environment, self.pod = environment, environment["K8SLITE_POD"]
        self.returncode, self._ended, self._scope = None, trio.Event(), trio.CancelScope()
        self.stdin, self._input = trio.testing.memory_stream_one_way_pair()
        self.output, self.stdout = trio.testing.memory_stream_one_way_pair()
        self.errors, self._errors_reader = trio.testing.memory_stream_one_way_pair()
        self.stdout.fileno = lambda: silent
        self.stderr = SimpleNamespace(
            receive_some=self._errors_reader.receive_some, aclose=self._kill
        )


class Model(applications.Application):
    """One run, of which the seed decides the pods, the load, the faults and each answer."""

    def __init__(self, case, seed):
        super().__init__(Model._answer_of)
        self._is_ready, self._early = False, set()
        self.case, self.seed = case, seed
        self.chance = chance = random.Random(f"{case} {seed}")
        self.ips = dict(list(self.ips.items())[: chance.randint(case.pods_min, 3)])
        traits = {case.trait}
        if case in BUGS and chance.random() < 0.3:
            traits.update(chance.sample((*BESIDE_BUGS.get(case.workload, ()), "slow answers"), 1))
        self.service = SERVICES[case.workload](traits, chance, list(self.ips))
        self.fault = case.fault or chance.choice(["kill", "partition"][: len(self.ips)])

    async def _answer_of(self, client, op):
        is_broken = client in self._early and self.case.trait == "clients connect too early"
        return DOWN if is_broken else await self.service.answer(client, op)

    async def _until_ready(self, clients):
        await trio.sleep(self.chance.uniform(0, 1))
        self._is_ready = True

    async def start(self, network, environment):
        process = Process(environment, self._silent)
        if not self._is_ready:
            self._early.add(process)
        self.nursery.start_soon(process.run, self._program)
        return process

    def _load(self):
        options = {"client": {"run": "x"}, "rate": self.chance.choice((10, 20, 40))}
        if self.case.workload == "queue" and self.case.trait in ("retries", "redelivers"):
            options["delivery"] = "at-least-once"
        if self.case.trait == "stated lease":
            options["lease"] = f"{self.service.lease}s"
        return LOAD.read({self.case.workload: options})

    async def _inject(self, loads):
        """A long fault of another pod, which must never be blamed, and then the real one."""
        journal, chance = self.journal, self.chance
        own, *peers = (f"default/{pod}" for pod in self.ips)
        journal.write(FaultStarted(journal.now(), 1, "pause", BYSTANDER, ["pod/default/other"]))
        await trio.sleep(chance.uniform(1, 2))
        journal.write(FaultEnded(journal.now(), 1))
        await trio.sleep(chance.uniform(0, 1))
        await loads.before_fault()
        step, text = {self.fault: {"target": f"pod:{own}"}}, f"{self.fault} db-0"
        journal.write(FaultStarted(journal.now(), 2, self.fault, text, [f"pod/{own}"], step=step))
        self.service.begin_fault(self.fault)
        await trio.sleep(chance.uniform(1, 3))
        self.service.end_fault()
        journal.write(FaultEvidence(journal.now(), 2, "", pods=[own], peers=peers))
        journal.write(FaultEnded(journal.now(), 2))

    async def play(self, silent):
        journal, apps = self.journal, [App(name="db", pods="default/app=db")]
        self._silent = silent
        journal.write(Run(always=False))
        async with (
            open_background() as self.nursery,
            open_loads(
                [self._load()], self, journal, self.seed, ".", apps, self._until_ready
            ) as loads,
        ):
            await trio.sleep(1)
            journal.write(Phase(journal.now(), "steps"))
            await self._inject(loads)
            journal.write(Phase(journal.now(), "recovery"))
            await trio.sleep(self.chance.choice((2, 5)))
            await loads.finish()
        journal.write(End(journal.now()))


class Outcome(NamedTuple):
    check: object
    journal: Journal
    has_struck: bool

    @property
    def words(self):
        """Such as "fail lost"."""
        check = self.check
        if check.result == "pass":
            return "pass with a caveat" if check.caveat else "pass"
        return f"{check.result} {check.cause}"


def run(case, seed):
    """The same case and seed always have the same outcome."""

    async def main(silent):
        model = Model(case, seed)
        await model.play(silent)
        return model

    with contextlib.ExitStack() as stack:
        silent, unused = os.pipe2(os.O_NONBLOCK)
        stack.callback(os.close, silent)
        stack.callback(os.close, unused)
        stack.enter_context(seeded_scheduler(seed))
        model = trio.run(main, silent, clock=trio.testing.MockClock(autojump_threshold=0))
    journal = Journal(model.records)
    return Outcome(judge(journal).check(case.workload), journal, model.service.has_struck)


def mistake(case, outcome):
    """What is wrong with a verdict, or "" if nothing is."""
    if BYSTANDER in outcome.check.text.partition("; possible causes: ")[0]:
        return f"it blames the bystander: {outcome.check.text}"
    if outcome.words in case.right or (outcome.words == "pass" and _may_stay_unseen(case, outcome)):
        return ""
    return f"{outcome.words}: {outcome.check.text}"


def _may_stay_unseen(case, outcome):
    """A bug may get no chance to strike, and a dirty value may be overwritten before a read."""
    if case.workload == "register":
        return case.trait == "dirty"
    return case in BUGS and not outcome.has_struck
