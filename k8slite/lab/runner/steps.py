"""Carries out the steps of a scenario, and records each."""

from __future__ import annotations

import contextlib
import math
import re
from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import Final

import attrs
import trio

from k8slite.grammar.fields import duration_text
from k8slite.lab.base.command_field import command_text
from k8slite.lab.base.commands import CommandResult
from k8slite.lab.checkers.conditions.condition import Condition
from k8slite.lab.checkers.table import CONDITIONS
from k8slite.lab.faults.kinds.calls import awaited_moment
from k8slite.lab.journal import JournalWriter, LogLine, Note, Step
from k8slite.lab.journal.fault_records import CommandTimedOut, StepStarted
from k8slite.lab.journal.secrets.foreign import redacted
from k8slite.lab.journal.traits import Trait
from k8slite.lab.journal.verdict import Cause
from k8slite.lab.objects.client import ManifestRefused, ObjectClient
from k8slite.lab.objects.requests import label_of
from k8slite.lab.runner.maintenance import Maintainer
from k8slite.lab.runner.nemesis import Nemesis
from k8slite.lab.runner.observers import look
from k8slite.lab.runner.observers.apps import AppObserver
from k8slite.lab.runner.observers.components import is_broken
from k8slite.lab.runner.observers.disruptions import Disruptions
from k8slite.lab.runner.observers.successions import Successions
from k8slite.lab.scenario import steps as s
from k8slite.lab.targets.apps import RESERVED
from k8slite.lab.targets.tasks import DRAIN
from k8slite.lab.world import CannotInject, ResumesTargets, World, WorldError
from raftkv.base.nursery import open_background

LOOK_SECONDS: Final = 0.2
GLANCE_SECONDS: Final = 0.03
NOTE_SECONDS: Final = 10.0
OUTPUT_LINES_MAX: Final = 50
ERROR_LINES_MAX: Final = 20
ERROR: Final = re.compile(r"[Ee]rror: |Error from server|resource mapping not found")
NAMED_MAX: Final = 3
SILENCING: Final = Trait.STOPS | Trait.SHUTS_DOWN | Trait.CUTS_LINKS
CROSSED: Final = re.compile(r"(?m)^ *✗ (?:'[^'\n]+' \S+=|[\w{][^\n]*?\.{2,}: ).*")
"""A threshold that k6 reports as crossed. After a signal, its exit code does not show that."""
SUMMARY: Final = re.compile(r"(?m)^ *iterations\.{2,}: ")
"""A line of k6's summary, which shows that k6 has reported its result."""
OBSERVER: Final = re.compile(
    r"(\S*/)?kubectl( +-\S+( +[^-\s]\S*)?)*? +(get|logs|events|port-forward|proxy)\b"
    r"([^;&|\n]|>&)*"
)
"""A single kubectl command that only watches or forwards, and so has no result to report."""
WAITS: Final[Mapping[type, str]] = {s.Wait: "sleep", s.WaitUntil: "wait"}


def describe_step(step: s.Step) -> str:
    """Briefly describe a step other than a fault."""
    match step:
        case s.Wait():
            return f"wait {duration_text(step.seconds)}"
        case s.WaitUntil(until=str(word)):
            return f"wait until {word}"
        case s.WaitUntil(until=s.FailedOver(app)):
            return f"wait until {app} has failed over"
        case s.WaitUntil(until=s.Serving(app)):
            return f"wait until {app} serves"
        case s.WaitUntil(until=s.Working(app)):
            return f"wait until {app} works"
        case s.WaitUntil(until=s.Followed(app)):
            return f"wait until the endpoints of {app} have followed"
        case s.WaitUntil(until=s.Fenced(app)):
            return f"wait until the former primary of {app} has stopped"
        case s.WaitUntil(until=s.Rejoined(app)):
            return f"wait until all members of {app} have rejoined"
        case s.WaitUntil(until=s.Ended(name)):
            return f"wait until {name} has ended"
        case s.Maintenance():
            return f"maintenance {step.task}"
        case s.WaitUntil(until=Condition() as condition):
            written = CONDITIONS[condition.kind].write(condition)
            words = written.values() if isinstance(written, dict) else [written]
            return f"wait until {condition.name or redacted(' '.join(map(str, words)))}"
        case s.Heal():
            return f"heal {step.which}"
        case s.Resume():
            return f"resume {step.target}"
        case s.Run():
            first, _, more = command_text(step.command).partition("\n")
            return f"run {redacted(first)}{' ...' if more else ''}"
        case s.Apply() | s.Delete():
            labels = [label_of(each) for each in step.manifests.objects]
            named = ", ".join(labels[:NAMED_MAX]) + (", ..." if labels[NAMED_MAX:] else "")
            return f"{type(step).__name__.lower()} {step.manifests.file or named}"
    raise AssertionError(f"{step} has no record of its own")


async def run_command(step: s.Run, world: World, journal: JournalWriter, directory: str) -> str:
    """Run a command, and record its output. Returns why it failed, or "" if it did not."""
    began = journal.now()
    with trio.move_on_after(float("inf") if step.background else step.timeout):
        return await _outcome_of(await world.run_command(step.command, directory), journal)
    journal.write(CommandTimedOut(began, drains=DRAIN in command_text(step.command)))
    return f"it did not end within {duration_text(step.timeout)}"


async def _outcome_of(result: CommandResult, journal: JournalWriter) -> str:
    if result.code and not result.stopped:
        # The error is printed at once, and may quote a Secret that the command has just created.
        await journal.update_passwords()
    return _recorded(result, journal)


def _recorded(result: CommandResult, journal: JournalWriter) -> str:
    """Record a command's output. Returns why it failed, or "" if it did not."""
    lines = result.output.strip().splitlines()[-OUTPUT_LINES_MAX:]
    for line in lines:
        journal.write(LogLine(journal.now(), "command", line))
    if result.stopped:
        crossed = CROSSED.search(result.output)
        return f"a threshold was crossed: {' '.join(crossed[0].split())}" if crossed else ""
    if not result.code:
        return ""
    return ": ".join([f"exit code {result.code}", *map(redacted, _error_in(lines))])


def _error_in(lines: Sequence[str]) -> Sequence[str]:
    """Return the last line, or the whole last error of helm or kubectl, which may span several."""
    recent = lines[-ERROR_LINES_MAX:]
    starts = [number for number, line in enumerate(recent) if ERROR.match(line)]
    return [" ".join(map(str.strip, recent[starts[0] :]))] if starts else lines[-1:]


@attrs.define
class _Steps:
    world: World
    journal: JournalWriter
    nemesis: Nemesis
    objects: ObjectClient
    directory: str
    apps: Mapping[str, AppObserver]
    nursery: trio.Nursery
    """Runs the background tasks. Cancelling it ends all steps."""
    commands: trio.Nursery
    """Runs the background commands, which report their results after the steps are `over`."""
    over: trio.Event
    maintainer: Maintainer
    successions: Successions
    disruptions: Disruptions
    condition: Callable[[s.AppCondition], tuple[bool, str]]
    """Answers the conditions that only a kit's observer knows."""
    tasks: list[s.Maintenance] = attrs.Factory(list)
    """The tasks that have not ended."""
    command_ends: list[trio.Event] = attrs.Factory(list)

    async def run(self, step: s.Step) -> None:
        match step:
            case s.Sequence():
                for each in step.steps:
                    await trio.lowlevel.checkpoint_if_cancelled()
                    await self.run(each)
            case s.Parallel():
                async with trio.open_nursery() as nursery:
                    for each in step.steps:
                        nursery.start_soon(self.run, each)
            case s.Inject(is_at_first_start=True):
                pass  # it was armed before the setup
            case s.Maintenance():
                self.tasks.append(step)
                if step.background:
                    self.nursery.start_soon(self._maintain, step)
                else:
                    await self._maintain(step)
            case s.Inject():
                with contextlib.suppress(CannotInject):  # its record makes the run inconclusive
                    await self.nemesis.start(step.fault, step.name)
            case s.Action():
                await self._perform(step)
            case s.Run(background=True):
                self.command_ends.append(ended := trio.Event())
                self.commands.start_soon(self._run_in_background, step, ended)
            case _:
                await self._record(step)

    async def _run_in_background(self, step: s.Run, ended: trio.Event) -> None:
        began = self.journal.now()
        text = describe_step(step)
        self.journal.write(StepStarted(began, text, background=True))
        result = await self.world.run_command(step.command, self.directory, self.over)
        error = await _outcome_of(result, self.journal)
        is_unreported = result.stopped and not (error or SUMMARY.search(result.output))
        is_observer = OBSERVER.fullmatch(command_text(step.command))
        cause = Cause.STOPPED.value if is_unreported and not is_observer else ""
        await self._finish(Step(began, self.journal.now(), text, error, cause, "run"))
        ended.set()

    async def _finish(self, record: Step) -> None:
        """Record the end of a step. If it has failed, end all other steps."""
        if record.error:
            self.nursery.cancel_scope.cancel()
            # The error is printed at once, and may quote a Secret that the step has just created.
            await self.journal.update_passwords()
        self.journal.write(record)

    async def _maintain(self, step: s.Maintenance) -> None:
        if self.nemesis.before_fault is not None:
            await self.nemesis.before_fault()
        began = self.journal.now()
        error, cause = await self.maintainer.perform(step)
        if error:
            end = self.journal.now()
            text = describe_step(step)
            await self._finish(Step(began, end, text, error, cause, "maintenance"))
            await trio.lowlevel.checkpoint()
        self.tasks.remove(step)

    async def _perform(self, step: s.Action) -> None:
        began = self.journal.now()
        following = None
        try:
            following = await step.perform()
        except s.StopSteps:
            self.nursery.cancel_scope.cancel()
        self.journal.write(Step(began, self.journal.now(), step.text, kind="action"))
        await trio.lowlevel.checkpoint()
        if following is not None:
            await self.run(following)

    async def _record(self, step: s.Step) -> None:
        began = self.journal.now()
        if isinstance(step, s.WaitUntil):
            error, cause = await self._wait_until(step)
        else:
            error = await self._error_of(step)
            cause = ""
        kind = WAITS.get(type(step), type(step).__name__.lower())
        record = Step(began, self.journal.now(), describe_step(step), error, kind=kind)
        await self._finish(record._replace(cause=cause) if error or cause else record)
        if error:
            await trio.lowlevel.checkpoint()

    async def _error_of(self, step: s.Step) -> str:
        match step:
            case s.Wait():
                await trio.sleep(step.seconds)
            case s.Heal():
                await self.nemesis.heal_matching(lambda f, name: step.ends(s.Inject(f, name)))
            case s.Resume():
                return await self._resume(step)
            case s.Run():
                self.journal.write(StepStarted(self.journal.now(), describe_step(step)))
                return await run_command(step, self.world, self.journal, self.directory)
            case s.Apply() | s.Delete():
                return await self._change(step)
        return ""

    async def _resume(self, step: s.Resume) -> str:
        if not isinstance(self.world, ResumesTargets):
            return "this cluster can only heal a fault as a whole: use `heal`"
        try:
            await self.world.resume(step.target)
        except WorldError as error:
            return str(error)
        return ""

    async def _wait_until(self, step: s.WaitUntil) -> tuple[str, str]:
        """Wait for a step's condition. Returns the error and its cause, or ("", "") if none."""
        seen, cause = "no answer", Cause.TIMEOUT
        note_at = trio.current_time() + NOTE_SECONDS
        with trio.move_on_after(step.timeout):
            while True:
                if step.until == s.NOTICED:
                    holds, seen = self.disruptions.are_noticed()
                elif step.until == s.RESTARTED:
                    holds, seen = self.disruptions.are_restarted()
                elif isinstance(step.until, str):
                    status = await self.world.status()
                    holds = not status["reasons"]
                    seen = "; ".join(status["reasons"])
                    cause = Cause.BROKEN if is_broken(status) else Cause.TIMEOUT
                elif isinstance(step.until, s.FailedOver) and step.until.app in RESERVED:
                    holds, seen = self._has_failed_over(step.until.app)
                elif isinstance(step.until, s.FailedOver):
                    holds, seen = self.apps[step.until.app].has_failed_over()
                    if not (holds or step.required) and self._lacks_majority(step.until.app):
                        break
                elif isinstance(step.until, s.Serving):
                    holds, seen = self.apps[step.until.app].serves()
                elif isinstance(step.until, s.AppCondition):
                    holds, seen = self.condition(step.until)
                elif isinstance(step.until, s.Ended):
                    holds = self._has_ended(step.until.name)
                    seen = "it has not ended"
                else:
                    holds, seen = await look(step.until, self.world, self.directory)
                if holds:
                    return "", ""
                if trio.current_time() > note_at:
                    note_at += NOTE_SECONDS
                    self.journal.write(Note(self.journal.now(), f"{describe_step(step)}: {seen}"))
                await trio.sleep(_pause_of(step))
        if step.or_stop:
            self.journal.write(Note(self.journal.now(), f"the other steps are skipped: {seen}"))
            self.nursery.cancel_scope.cancel()
            return "", Cause.STOPPED.value
        if not step.required:
            return "", ""
        return f"not within {duration_text(step.timeout)}: {seen}", cause.value

    def _has_failed_over(self, role: str) -> tuple[bool, str]:
        for fault in self.nemesis.active.values():
            if fault.is_armed and awaited_moment(fault.injection.fault):
                return False, f"`{fault.injection.fault.title()}` has not fired"
        return self.successions.has_failed_over(role)

    def _has_ended(self, name: str) -> bool:
        return not (self.nemesis.is_running(name) or any(task.name == name for task in self.tasks))

    def _lacks_majority(self, app: str) -> bool:
        """Whether faults that only a later step heals keep most pods from an election.

        Of two pods one can take over, as it does under Patroni.
        """
        lasting = (f for f in self.nemesis.active.values() if math.isinf(f.injection.seconds))
        silencing = (f for f in lasting if f.injection.fault.traits & SILENCING and not f.is_armed)
        down = {pod for fault in silencing for pod in fault.singled_out}
        pods = self.apps[app].pods
        return len(down & pods) > 1 and 2 * len(down & pods) >= len(pods)

    async def _change(self, step: s.Apply | s.Delete) -> str:
        change = self.objects.apply if isinstance(step, s.Apply) else self.objects.delete
        try:
            with trio.fail_after(step.timeout):
                await change(step.manifests.objects)
        except ManifestRefused as error:
            return str(error)
        except trio.TooSlowError:
            late = f"the API did not accept it within {duration_text(step.timeout)}"
            return ": ".join(filter(None, (late, self.objects.last_error)))
        return ""


def _pause_of(step: s.WaitUntil) -> float:
    """The time between two looks at a condition. Some cost nothing, and so hardly need any."""
    if isinstance(step.until, Condition):
        return step.until.every
    return GLANCE_SECONDS if isinstance(step.until, s.Serving | s.Ended) else LOOK_SECONDS


async def run_steps(
    steps: Sequence[s.Step],
    world: World,
    journal: JournalWriter,
    nemesis: Nemesis,
    objects: ObjectClient,
    directory: str,
    apps: Mapping[str, AppObserver] | None = None,
    successions: Successions | None = None,
    *,
    disruptions: Disruptions | None = None,
    condition: Callable[[s.AppCondition], tuple[bool, str]] = lambda _: (False, "not observed"),
    after_faults: Callable[[], Awaitable[None]] | None = None,
) -> bool:
    """Run expanded steps, and let their faults run out. A step that fails ends all others.

    `after_faults` is awaited before a step if faults have ended, and no other has begun.
    Returns whether a rollout is stuck, so that waiting for its workload would be pointless.
    """
    declared = [each.app for each in (apps or {}).values()]
    over = trio.Event()
    maintainer = Maintainer(world, journal, nemesis, declared, directory)
    async with open_background() as commands:
        async with open_background() as nursery:
            context = (world, journal, nemesis, objects, directory, apps or {})
            observers = (successions or Successions(), disruptions or Disruptions())
            runner = _Steps(*context, nursery, commands, over, maintainer, *observers, condition)
            has_faults = False
            for step in steps:
                await trio.lowlevel.checkpoint_if_cancelled()
                if after_faults and has_faults and not nemesis.active:
                    has_faults = False
                    await after_faults()
                await runner.run(step)
                has_faults |= bool(nemesis.active)
            while runner.tasks:
                await trio.sleep(GLANCE_SECONDS)
            await nemesis.wait_for_timed()
        over.set()
        for ended in runner.command_ends:
            await ended.wait()
    return maintainer.has_stuck_rollout
