"""The journal has every fault of a cluster, whoever injects it and whoever wrote its class."""

import attrs
import pytest
import trio

from k8slite.api.kinds import NODES
from k8slite.experiments import TARGET, TEXT, ScriptedFault, Target, option
from k8slite.grammar.fields import Invalid
from k8slite.lab.base.table import extended
from k8slite.lab.faults.effects import DiskState
from k8slite.lab.faults.kinds.disks import DiskFault
from k8slite.lab.faults.vocabulary import parse_step
from k8slite.lab.journal import FaultEnded, FaultEvidence, FaultStarted, JournalWriter
from k8slite.lab.runner.nemesis import open_nemesis
from k8slite.lab.tools.dashboard.menu import offers
from k8slite.lab.worlds.simulation.world import SimWorld
from k8slite.testing import ClusterConfig, run_cluster

pytestmark = [pytest.mark.slow, pytest.mark.simulated]


@attrs.frozen(kw_only=True)
class Cordon(ScriptedFault):
    """Keep new pods away from a node, and pause its proxy."""

    kind = "cordon"
    target: Target = option(TARGET, "the node")

    async def act(self, context):
        (node,) = context.targets
        await context.api.patch(NODES, node, None, {"spec": {"unschedulable": True}})
        await context.inject({"pause": node.replace("node", "proxy")})
        context.start_soon(trio.sleep_forever)
        context.observe(f"cordoned {node}")
        yield
        await context.api.patch(NODES, node, None, {"spec": {"unschedulable": None}})


@attrs.frozen(kw_only=True)
class Broken(ScriptedFault):
    kind = "broken"
    when: str = option(TEXT, "where its code fails")

    async def act(self, context):
        async def fail_if(moment):
            if self.when == moment:
                raise KeyError(moment)

        context.observe("something")
        await context.inject({"pause": "proxy-1"})
        context.start_soon(lambda: fail_if("background"))
        await fail_if("beginning")
        yield
        await fail_if("end")


@attrs.frozen(kw_only=True)
class OldDisk(DiskFault):
    """Make each sync take as long as on a spinning disk."""

    kind = "old-disk"
    effect = DiskState(delay=0.01)


class Run:
    """A simulated cluster, and the journal of a nemesis."""

    def __init__(self, cluster):
        self.cluster, self.records, began = cluster, [], cluster.now()
        self._journal = JournalWriter(None, lambda: cluster.now() - began)
        self._journal.listeners.append(self.records.append)

    def nemesis(self):
        return open_nemesis(SimWorld(self.cluster), self._journal)

    def spans(self):
        """Each fault with its start, its end or None, and whether it took effect."""
        ends = {r.id: round(r.t, 2) for r in self.records if isinstance(r, FaultEnded)}
        seen = {r.id: r.effective for r in self.records if isinstance(r, FaultEvidence)}
        started = [r for r in self.records if isinstance(r, FaultStarted)]
        return [(r.kind, round(r.t, 2), ends.get(r.id), seen[r.id]) for r in started]

    async def is_cordoned(self):
        return (await self.cluster.client().get(NODES, "node-1", None))["spec"].get("unschedulable")


async def faults_of_others_are_recorded_with_their_times(run):
    cluster = run.cluster
    async with run.nemesis() as nemesis, nemesis.in_charge():
        await trio.sleep(0.3)
        short = cluster.pause("proxy-1", seconds=0.01)  # between two updates
        await nemesis.start(parse_step({"pause": {"target": "scheduler-1", "for": "1h"}}))
        await trio.sleep(0.3)
        cluster.heal("scheduler-1")
        cluster.pause("kubelet-1")
        await trio.sleep(0.4)
    assert sorted(run.spans()) == [
        ("pause", 0.3, 0.31, True),
        ("pause", 0.3, 0.6, True),
        ("pause", 0.6, 1.0, True),
    ]
    assert next(r.id for r in run.records if isinstance(r, FaultEnded)) == short.injection.id


async def a_fault_from_before_is_recorded_and_left_alone(run):
    run.cluster.pause("kubelet-1").heal()
    await trio.sleep(0.01)
    with run.cluster.pause("proxy-1"):
        async with run.nemesis() as nemesis, nemesis.in_charge():
            await nemesis.wait_for_timed()
        assert len(run.cluster.active_faults()) == 1
    assert run.spans() == [("pause", 0.01, None, True)]


async def a_script_acts_until_its_time_is_over(run):
    async with run.nemesis() as nemesis:
        await nemesis.start(parse_step({"cordon": {"target": "node-any", "for": "1s"}}))
        assert await run.is_cordoned()
        assert run.cluster.active_faults()[0].fault.label() == "cordon node-any"
        await nemesis.wait_for_timed()
        assert not await run.is_cordoned()
    assert [(kind, round(end), seen) for kind, _, end, seen in run.spans()] == [
        ("cordon", 1, True),
        ("pause", 1, True),
    ]


async def a_script_is_healed_by_others_and_by_cancelling(run):
    with trio.CancelScope() as scope:
        async with run.nemesis() as nemesis:
            running = await nemesis.start(parse_step({"cordon": "node-1"}))
            run.cluster.heal()
            await running.healed.wait()
            assert not await run.is_cordoned()
            await nemesis.start(parse_step({"cordon": "node-1"}))
            scope.cancel()
            await trio.sleep_forever()
    assert not await run.is_cordoned()


async def a_script_that_fails_has_no_evidence(run):
    for when in ("beginning", "background", "end"):
        async with run.nemesis() as nemesis:
            running = await nemesis.start(Broken(when=when))
            await trio.sleep(0.1)
        evidence = running.injection.evidence
        assert not evidence.took_effect
        assert evidence.text.startswith("its code failed at test_nemesis.py:")
        assert evidence.text.endswith(f"KeyError: '{when}'")


async def a_class_with_an_effect_is_a_method_and_in_the_menu(run):
    with run.cluster.old_disk("raft-leader", seconds=5) as fault:
        await run.cluster.client().patch(
            NODES, "node-1", None, {"metadata": {"labels": {"a": "b"}}}
        )
    assert fault.evidence.took_effect
    assert "old-disk" in [each["word"] for each in offers("raftkv-1", "5s", "", "")]
    assert "old-disk" not in [each["word"] for each in offers("node-1", "5s", "", "")]
    with pytest.raises(Invalid, match="run_scenario"):
        run.cluster.cordon("node-1")


@pytest.mark.long
@pytest.mark.parametrize(
    "story",
    [
        faults_of_others_are_recorded_with_their_times,
        a_fault_from_before_is_recorded_and_left_alone,
        a_script_acts_until_its_time_is_over,
        a_script_is_healed_by_others_and_by_cancelling,
        a_script_that_fails_has_no_evidence,
        a_class_with_an_effect_is_a_method_and_in_the_menu,
    ],
)
def test_story(story):
    async def scenario(cluster):
        with trio.fail_after(120):
            await story(Run(cluster))
        assert cluster.active_faults() == []

    with extended([Cordon, OldDisk]):
        run_cluster(0, scenario, ClusterConfig.like_up(control_planes=1, nodes=1))


def test_a_script_without_a_yield_is_refused_when_it_is_defined():
    with pytest.raises(TypeError, match=r"Once\.act must be an `async def` with one `yield`"):

        class Once(ScriptedFault):
            async def act(self, context):
                pass
