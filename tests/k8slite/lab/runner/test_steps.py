"""Steps run in order, and every fault ends, whatever becomes of the run."""

import contextlib
from types import SimpleNamespace

import attrs
import pytest
import trio

from k8slite.lab.base.commands import CommandResult
from k8slite.lab.faults.injection import Evidence, Injection
from k8slite.lab.journal import FaultEvidence, JournalWriter, Step
from k8slite.lab.runner.nemesis import open_nemesis
from k8slite.lab.runner.steps import run_steps
from k8slite.lab.scenario.format import scenario_from
from k8slite.lab.scenario.steps import Action, StopSteps, Wait, expand
from k8slite.lab.world import CannotInject


class World:
    """Notes when faults start and end. A command takes a second for each letter."""

    def __init__(self):
        self.events, self.records = [], []
        self.host = SimpleNamespace(now=trio.current_time)

    def note(self, text):
        self.events.append((round(trio.current_time(), 3), text))

    async def inject(self, fault, seed):
        if str(fault.target) == "node-9":
            raise CannotInject("there is no node-9")
        self.note(f"+{fault.target}")
        return Injection(id=0, fault=fault, seconds=fault.duration(8))

    async def heal(self, injection):
        await trio.lowlevel.checkpoint()
        self.note(f"-{injection.fault.target}")
        return attrs.evolve(injection, evidence=Evidence(True, "seen"))

    async def faults(self, since, evidence):
        return []

    async def run_command(self, command, directory, stop=None):
        with trio.move_on_after(len(command)):
            await (trio.Event() if stop is None else stop).wait()
        if command == "bug":
            raise RuntimeError
        return CommandResult(int(command == "false"), "first\nlast\n")

    async def status(self):
        return {"reasons": ["it is down"] if trio.current_time() < 3 else []}

    async def run(self, *steps, **options):
        document = {"apiVersion": "k8slite.io/v1", "kind": "Scenario", "spec": {"steps": steps}}
        journal = JournalWriter(None, trio.current_time)
        journal.listeners.append(self.records.append)
        async with open_nemesis(self, journal) as nemesis:
            expanded = expand(scenario_from(document).steps, 0)
            await run_steps(expanded, self, journal, nemesis, None, ".", **options)
        return sorted(self.events)

    @property
    def errors(self):
        return [each.error for each in self.records if isinstance(each, Step) and each.error]


@pytest.fixture
def world():
    return World()


def pause(node, **more):
    return {"pause": {"target": f"node-{node}", **more}}


async def test_the_next_step_follows_at_once_and_timed_faults_run_out(world, autojump_clock):
    events = await world.run(pause(1, **{"for": "5s"}), pause(2), {"wait": "1s"}, pause(3))
    started, ended = events[:3], events[3:]
    assert started == [(0, "+node-1"), (0, "+node-2"), (1, "+node-3")]
    assert ended == [(5, "-node-1"), (5, "-node-2"), (5, "-node-3")]


async def test_a_run_is_judged_between_faults_but_never_during_one(world, autojump_clock):
    async def judge():
        world.note("judged")

    second = {"wait": "1s"}
    overlapping = [pause(1, **{"for": "1.5s"}), second, pause(2), second, second, {"heal": "all"}]
    events = await world.run(second, *overlapping, second, second, pause(3), after_faults=judge)
    assert [t for t, text in events if text == "judged"] == [4]


@pytest.mark.parametrize("which", ["first", "node-1", "pause"])
async def test_heal_ends_only_what_it_names(which, world, autojump_clock):
    steps = [pause(1, name="first"), {"partition": "node-2"}, {"wait": "1s"}, {"heal": which}]
    assert (await world.run(*steps, {"wait": "1s"}))[2:] == [(1, "-node-1"), (2, "-node-2")]


async def test_parallel_waits_for_its_longest_branch(world, autojump_clock):
    branches = [{"run": "abc"}, [{"wait": "1s"}, pause(1)]]
    events = await world.run({"parallel": branches}, pause(2))
    assert events[:2] == [(1, "+node-1"), (3, "+node-2")]


async def test_a_command_in_the_background_ends_with_the_steps(world, autojump_clock):
    events = await world.run({"run": {"command": "x" * 99, "background": True}}, pause(1))
    assert (events, world.errors) == ([(0, "+node-1"), (0, "-node-1")], [])


@pytest.mark.parametrize("last", ["1s", {"until": "healthy", "timeout": "1s", "orStop": True}])
async def test_a_background_command_that_fails_when_it_is_stopped_counts(
    last, world, autojump_clock
):
    await world.run({"run": {"command": "false", "background": True}}, {"wait": last})
    assert (world.errors, trio.current_time()) == (["exit code 1: last"], 1)


async def test_a_wait_ends_when_its_condition_holds(world, autojump_clock):
    assert 3 <= (await world.run({"wait": "healthy"}, pause(1)))[0][0] < 3.5


@pytest.mark.parametrize(
    ("step", "end", "error"),
    [
        ({"run": "false"}, 5, "exit code 1: last"),
        ({"run": {"command": "slow", "timeout": "2s"}}, 2, "it did not end within 2s"),
        ({"wait": {"until": "healthy", "timeout": "1s"}}, 1, "not within 1s: it is down"),
    ],
)
async def test_a_failed_step_ends_all_steps_and_faults(step, end, error, world, autojump_clock):
    steps = [pause(1, **{"for": "1h"}), {"parallel": [step, {"wait": "1h"}]}, pause(2)]
    assert await world.run(*steps) == [(0, "+node-1"), (end, "-node-1")]
    assert world.errors == [error]


async def test_cancelling_heals(world, autojump_clock):
    with trio.move_on_after(2):
        await world.run(pause(1), {"wait": "1h"})
    assert world.events[-1] == (2, "-node-1")


async def test_a_bug_heals(world, autojump_clock):
    with pytest.raises(RuntimeError):
        await world.run(pause(1), {"run": "bug"})
    assert world.events[-1] == (3, "-node-1")


async def test_a_fault_without_a_target_is_recorded_as_without_effect(world, autojump_clock):
    await world.run(pause(9), pause(1))
    evidence = [(r.text, r.effective) for r in world.records if isinstance(r, FaultEvidence)]
    assert evidence == [("there is no node-9", False), ("seen", True)]


async def test_an_action_may_return_a_step_or_stop_the_steps_without_an_error(autojump_clock):
    async def choose():
        return Wait(2.0)

    async def stop():
        raise StopSteps

    records, journal = [], JournalWriter(None, trio.current_time)
    journal.listeners.append(records.append)
    steps = Action("choose", choose), Action("stop", stop), Wait(1.0)
    async with open_nemesis(World(), journal) as nemesis:
        await run_steps(steps, World(), journal, nemesis, None, ".")
    assert records == [
        Step(0, 0, "choose", kind="action"),
        Step(0, 2, "wait 2s", kind="sleep"),
        Step(2, 2, "stop", kind="action"),
    ]


class SlowWorld(World):
    """Replies to an injection five seconds after its effect. Commands fail after two seconds."""

    async def inject(self, fault, seed):
        injection = await super().inject(fault, seed)
        await trio.sleep(5)
        return injection

    async def run_command(self, command, directory):
        await trio.sleep(2)
        return CommandResult(137, "killed")

    async def status(self):
        return {"name": "local"}

    def open_api(self, connections):
        return contextlib.nullcontext()


@pytest.mark.parametrize(("wait", "errors"), [("1s", []), ("3s", ["exit code 137: killed"])])
async def test_a_task_may_fail_once_a_fault_is_requested(wait, errors, autojump_clock):
    world = SlowWorld()
    task = {"maintenance": {"task": "backup", "background": True}}
    await world.run(task, {"wait": wait}, pause(1))
    assert world.errors == errors


async def test_heal_ends_a_fault_that_is_still_being_injected(autojump_clock):
    branches = [pause(1), [{"wait": "1s"}, {"heal": "all"}]]
    events = await SlowWorld().run({"parallel": branches}, {"wait": "1m"})
    assert events == [(0, "+node-1"), (5, "-node-1")]


async def test_a_fault_that_is_still_being_injected_has_not_ended(autojump_clock):
    later = [{"wait": "1s"}, {"wait": {"until": {"ended": "first"}}}, pause(2)]
    events = await SlowWorld().run({"parallel": [pause(1, name="first", **{"for": "2s"}), later]})
    times = {text: t for t, text in events}
    assert times["+node-2"] >= times["-node-1"] == 7


@pytest.mark.parametrize(
    ("summary", "errors"),
    [
        ("    ✗ 'rate<0.01' rate=4.00%", ["a threshold was crossed: ✗ 'rate<0.01' rate=4.00%"]),
        ("  ✗ http_req_failed....: 4%", ["a threshold was crossed: ✗ http_req_failed....: 4%"]),
        ("  ✓ http_req_failed....: 0% ✓ 0 ✗ 180\n  ✗ status is 200", []),
    ],
)
async def test_a_stopped_k6_fails_by_its_thresholds(summary, errors, world, autojump_clock):
    async def run_command(command, directory, stop):
        await stop.wait()
        return CommandResult(105, f"summary\n{summary}\ntest run was aborted", stopped=True)

    world.run_command = run_command
    await world.run({"run": {"command": "k6 run a.js", "background": True}}, {"wait": "1s"})
    assert world.errors == errors


@pytest.mark.parametrize(
    ("command", "output", "cause"),
    [
        ("pytest", "F", "stopped"),
        ("k6 run a.js", "  iterations.........: 180 9/s\ntest run was aborted", ""),
        ("k6 run --no-summary a.js", "test run was aborted", "stopped"),
        ("kubectl -n shop logs -f deploy/web >web.log 2>&1", "", ""),
        ("kubectl port-forward svc/web 8080", "", ""),
        ("kubectl port-forward svc/web 8080 & pytest", "", "stopped"),
        ("kubectl logs -f job/tests | grep -m1 PASSED", "", "stopped"),
        ("kubectl exec web -- ./test get", "", "stopped"),
    ],
)
async def test_a_stopped_command_lacks_a_result_unless_it_reported_or_only_watched(
    command, output, cause, world, autojump_clock
):
    async def run_command(command, directory, stop):
        await stop.wait()
        return CommandResult(143, output, stopped=True)

    world.run_command = run_command
    await world.run({"run": {"command": command, "background": True}}, {"wait": "1s"})
    steps = [each for each in world.records if isinstance(each, Step) and each.kind == "run"]
    assert [step.cause for step in steps] == [cause]
