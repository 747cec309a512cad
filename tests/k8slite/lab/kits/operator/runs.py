"""Made-up runs of an operator, with their journals."""

import io
import itertools
import random
import uuid

from k8slite.lab import journal as j
from k8slite.lab.checkers.object_history import History
from k8slite.lab.kits.operator.explorer.reference import Reference, StepTrace, Trace
from k8slite.lab.kits.operator.explorer.subject import OperatorSpec

WIDGETS, MAPS = "widgets.example.com", "configmaps"
VERBS = {
    "ADDED": ("create", "created"),
    "MODIFIED": ("update", "changed"),
    "DELETED": ("delete", "deleted"),
}


class Run:
    """An operator that makes children with random names and contents, and reports on them."""

    def __init__(self, seed, clock=None):
        self.rng, self.history, self.content = random.Random(seed), History(), io.BytesIO()
        self.journal = j.JournalWriter(self.content, clock or itertools.count(0, 0.001).__next__)
        self.journal.listeners.append(self.history.add)
        self.journal.write(j.Run(always=False))
        self.revision = 0
        self.add(j.OperatorProcess, "started")
        self.add(j.Checkpoint, 0.0, "start", "its start")
        self.widget = self.write(
            WIDGETS, {"metadata": {"name": "web"}, "spec": {"color": "red"}}, ours=False
        )
        self.child = self.make_child()
        secret = {"metadata": {"name": f"key-{self.word(8)}"}, "data": {"key": self.word(20)}}
        self.write("secrets", secret)
        self.report()

    def word(self, length):
        return "".join(self.rng.choices("bcdfghjklmnpqrstvwxz2456789", k=length))

    def make_child(self):
        uid = self.widget["metadata"]["uid"]
        owners = [{"name": "web", "uid": uid}]
        name = {"generateName": "web-", "name": f"web-{self.word(5)}"}
        metadata = {**name, "ownerReferences": owners, "labels": {"owner": uid}}
        return self.write(MAPS, {"metadata": metadata, "data": {"color": "red"}})

    def report(self, **changes):
        status = {
            "child": self.child["metadata"]["name"],
            "phase": "Ready",
            "result": "created",
            "message": "fine",
            "since": f"2026-01-01T00:00:{self.rng.randrange(60):02}Z",
            **changes,
        }
        self.write(WIDGETS, {**self.widget, "status": status})

    def add(self, kind, *fields, **more):
        self.journal.write(kind(self.journal.now(), *fields, **more))

    def write(self, resource, obj, event="", *, ours=True, **request):
        event = event or ("MODIFIED" if "uid" in obj["metadata"] else "ADDED")
        uid = str(uuid.UUID(int=self.rng.getrandbits(128)))
        obj = {**obj, "metadata": {"uid": uid, "namespace": "default", **obj["metadata"]}}
        self.revision += 1
        after = self.journal.now()
        if ours:
            verb, effect = VERBS[event]
            request |= {
                "resource": resource,
                "namespace": "default",
                "name": obj["metadata"]["name"],
            }
            request |= {"verb": verb, "effect": effect, "status": 200, "revision": self.revision}
            self.add(j.OperatorRequest, after, {**request, "number": self.revision})
        self.add(j.ObjectChanged, after, self.revision, event, resource, obj, resource == WIDGETS)
        return obj

    def fault(self, perturbation):
        self.add(j.FaultStarted, 1, "api", perturbation, step={"api": {"fault": perturbation}})

    def with_labels(self, *keys):
        return {**self.child, "metadata": {**self.child["metadata"], "labels": dict.fromkeys(keys)}}


def reference_of(ignore=()):
    """The reference of three runs in which every step ends with the first state of a `Run`."""
    spec, traces = OperatorSpec(run="operator", workload=("a.yaml",), ignore=ignore), []
    for seed in (-1, -2, -3):
        history = Run(seed).history
        step = StepTrace(history.snapshot(), history.work(), set(), 0)
        traces.append(Trace([step] * len(spec.steps), frozenset(history.workload), False))
    return Reference(spec, traces, 1.0)
