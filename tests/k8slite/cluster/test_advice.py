"""Following the advice of an operation that ended early changes only what the user had named."""

import contextlib
import random
import re
import shlex
from collections import Counter
from types import SimpleNamespace

import pytest
import trio
import trio.testing

from k8slite.cli import command, operate
from k8slite.cli.output import CommandFailed
from k8slite.cluster.changes import actions, steps
from k8slite.cluster.changes.runner import NotYet
from k8slite.cluster.settings.spec import ClusterSpec
from tests.k8slite.cluster.test_membership import Model

PLANES = [1, 2, 3, 4, 5]


class Interrupted(Model):
    """A store whose operator presses Ctrl-C, or which hangs, after a number of steps."""

    forced = None
    warnings = ()

    def __init__(self):
        super().__init__(PLANES, dead=[])
        self.steps_left, self.error = float("inf"), None
        self.changed = []

    async def observe(self, *, nodes):
        if self.steps_left <= 0:
            raise self.error
        return await super().observe(nodes=nodes)

    async def carry_out(self, step):
        before = dict(self.ids)
        await super().carry_out(step)
        self.changed += [number for number in before if self.ids.get(number) != before[number]]
        if isinstance(step, steps.Restart):
            self.changed.append(number := int(step.component.removeprefix("raftkv-")))
            if self.ids[number] == self.leader:
                self.leader = min(self.voters - {self.leader})
        self.steps_left -= 1


@pytest.fixture
def run(tmp_path, monkeypatch, capsys):
    """Run a command on a model, and return what it says if it ends early."""
    parser, run_trio = command.parser("remove"), trio.run

    def run(model, words):
        def running(name):
            assert name == "shop"
            return layout

        layout = SimpleNamespace(operation_lock=tmp_path / "lock", logs=tmp_path, volumes=tmp_path)
        layout.read = lambda: (ClusterSpec().with_planes(model.ids), None)
        clock = trio.testing.MockClock(autojump_threshold=0)
        monkeypatch.setattr(trio, "run", lambda function: run_trio(function, clock=clock))
        monkeypatch.setattr(operate, "running", running)
        monkeypatch.setattr(actions, "open_cluster", lambda *_: contextlib.nullcontext(model))
        arguments = parser.parse_args(words)
        try:
            arguments.run(arguments)
        except KeyboardInterrupt:
            return capsys.readouterr().err.splitlines()[-1]
        except CommandFailed as error:
            return str(error)
        return ""

    return run


@pytest.mark.parametrize("verb", ["remove", "replace", "restart"])
def test_following_the_advice_changes_each_named_control_plane_once(verb, run):
    seen = Counter()
    for seed in range(40):
        rng, model = random.Random(seed), Interrupted()
        others = rng.sample(PLANES[1:], rng.randrange(3))
        targets = ["raft-leader", *(f"raftkv-{number}" for number in others)]
        words = [verb, *rng.sample(targets, len(targets)), "--name", "shop", "--timeout", "1s"]
        while words:
            model.steps_left = rng.randint(1, 3)
            model.error = rng.choice([KeyboardInterrupt(), NotYet("no answer")])
            said = run(model, words)
            assert "again" not in said
            advice = re.search("to finish, run `k8slite (.*)`$", said)
            words = advice and [*shlex.split(advice[1]), "--timeout", "1s"]
            seen[said.split()[0] if advice else "done"] += 1
        assert sorted(model.changed) == sorted([1, *others]), seed
    assert set(seen) == {"interrupted;", "no", "done"}


def test_an_interruption_before_the_targets_are_resolved_says_that_nothing_changed(run):
    model = Interrupted()
    model.steps_left, model.error = 0, KeyboardInterrupt()
    said = run(model, ["remove", "raft-leader", "--name", "shop"])
    assert (said, model.changed) == ("interrupted; nothing was changed", [])
