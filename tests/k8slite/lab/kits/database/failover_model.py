"""Writes the journal of a database's failover from a story whose truth is known.

The story says who took which writes and which of them survived. It shares no code with the checks.
"""

import itertools
from dataclasses import dataclass, field

from k8slite.lab.journal import (
    AppState,
    Call,
    ClientStarted,
    End,
    FaultEnded,
    FaultStarted,
    Journal,
    LoadEnded,
    LoadStarted,
    Phase,
    Run,
)
from k8slite.lab.journal import application_records as r
from k8slite.lab.journal.service_records import PodTerminating
from k8slite.lab.journal.traits import KILLS, FaultTraits, Trait
from k8slite.lab.journal.work_records import PodProcess
from k8slite.lab.kits.database.checks import DatabaseHistory

OLD, NEW, THIRD = PODS = ("default/db-0", "default/db-1", "default/db-2")
STEP = 0.5
FAULT, PROMOTION, HEALING, END = 15.0, 20.0, 30.0, 70.0
TRAITS = {
    "node": KILLS,
    "kill": KILLS,
    "power-loss": KILLS,
    "lose-disk": KILLS,
    "partition": Trait.CUTS_LINKS,
    "evict": Trait.NONE,
}


@dataclass
class Stretch:
    """A member takes writes from `start` to `end`, and keeps all or none of them."""

    pod: str
    start: float
    end: float
    is_lost: bool = False
    has_application: bool = True
    """Whether the endpoint leads to it. Its own client always writes to it."""
    counts: bool = True
    """Whether an application could have sent its writes."""


@dataclass
class Story:
    fault: str = "node"
    stretches: list = field(default_factory=list)
    records: list = field(default_factory=list)
    options: dict = field(default_factory=lambda: {"maxLoss": "bounded"})
    engine: str = "postgresql"
    settings: dict | None = None
    """By default, PostgreSQL replicates asynchronously. Empty settings are unread."""
    members: tuple = PODS
    also_hit: tuple = ()
    has_reads: bool = True
    host_path: str = ""
    healing: float = HEALING
    names_servers: bool = True
    """Journals of 1.7, and some proxies, do not tell which member took a write."""
    writes: list = field(default_factory=list)
    """Each acknowledged write as (stretch, call), once `tell` has run."""

    def __post_init__(self):
        if self.settings is None:
            self.settings = {"synchronous_standby_names": ""} if self.engine == "postgresql" else {}

    def lead(self, t, *pods):
        self.records.append(AppState(t, "db", self.members, pods))

    def lost(self, counts=True):
        return [call for s, call in self.writes if s.is_lost and s.counts == counts]

    def tell(self):
        """Make the calls of all stretches."""
        numbers = itertools.count(1)
        self.calls = []
        for tick in range(int(END / STEP)):
            for offset, pod in enumerate(self.members):
                t = tick * STEP + 0.01 + offset / 100
                stretch = next(
                    (s for s in self.stretches if s.pod == pod and s.start < t < s.end), 0
                )
                for process in [pod, *["app"] * bool(stretch and stretch.has_application)]:
                    n = next(numbers)
                    outcome = "ok" if stretch else "fail"
                    call = Call(
                        t, t + 0.001, "data", process, "add", outcome, 2 * n, 2 * n + 1, "", n
                    )
                    self.calls.append(call)
                    self.writes += [(stretch, call)] * bool(stretch)
                    t += 0.002
        return self

    def journal(self):
        kept = [call.value for stretch, call in self.writes if not stretch.is_lost]
        line = self.calls[-1].completed + 1
        records = [
            Run(always=False),
            LoadStarted(0.0, "data", "set", app="db", checker="setHistory", options=self.options),
            ClientStarted(0.0, "data", "app", self.members[-1]),
            AppState(0.0, "db", self.members, [OLD]),
            *self._fault(),
            Phase(HEALING, "recovery"),
            LoadEnded(END, "data"),
            Call(END, END + 0.1, "data", "app", "read", "ok", line, line + 1, result=kept),
            End(END + 1),
        ]
        for pod in self.members:
            records += [ClientStarted(0.0, "data", pod, pod), r.DirectClient(0.0, "data", pod)]
            settings = r.MemberSettings(0.0, "data", pod, self.engine, self.settings)
            records.append(settings._replace(host_path=self.host_path))
            records += [r.MemberRead(END, "data", pod, True, len(kept))] * self.has_reads
        for stretch, call in self.writes if self.names_servers else ():
            records += [r.ServedBy(call.t, "data", "app", stretch.pod)] * (call.process == "app")
        return Journal([*records, *self.records, *self.calls])

    def _fault(self):
        if self.fault == "evict":
            yield FaultStarted(FAULT, 1, "maintenance", "the fault", self.members)
            yield PodTerminating(FAULT + 0.1, OLD)
        else:
            yield FaultStarted(FAULT, 1, self.fault, "the fault", [OLD, *self.also_hit])
        yield FaultTraits.of(FAULT, 1, TRAITS[self.fault])
        yield FaultEnded(self.healing, 1)

    def checks(self):
        return {check.name: check for check in DatabaseHistory().check(self.journal())}


def failover(fault="node", tail=0.0, goes_on=0.0, application_stays=0.0, **options):
    """db-1 replaces db-0, which loses its last `tail` seconds and all that it takes afterwards."""
    story = Story(fault, **options)
    left = FAULT + application_stays
    story.stretches = [
        Stretch(OLD, 0.0, FAULT - tail),
        Stretch(OLD, FAULT - tail, left, is_lost=True),
        Stretch(OLD, left, FAULT + goes_on, is_lost=True, has_application=False),
        Stretch(NEW, PROMOTION, END),
    ]
    story.lead(PROMOTION, NEW)
    return story


def restarts_as_primary(story, pod, start, seconds, has_application=False):
    """A member starts as a primary of its own, and loses what it takes before it is demoted."""
    story.records.append(PodProcess(start - 0.1, pod, "started"))
    story.stretches.append(
        Stretch(pod, start, start + seconds, True, has_application, counts=has_application)
    )
    story.lead(start, NEW, pod)
    story.lead(start + seconds, NEW)
