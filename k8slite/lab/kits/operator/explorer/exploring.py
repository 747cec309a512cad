"""Carries out an exploration: reads its files, runs its campaign, and writes its report."""

from __future__ import annotations

import datetime
import io
import os
import re
import shlex
import tempfile
import threading
import time
from collections.abc import Awaitable, Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from typing import Any, Final, TypeVar

import attrs
import trio

from k8slite.cluster.settings.egress import DESTINATIONS
from k8slite.grammar.fields import Invalid, duration_text, unknown
from k8slite.lab import journal as j
from k8slite.lab.checkers import judge
from k8slite.lab.kits.operator.explorer.campaign import Campaign, default_jobs
from k8slite.lab.kits.operator.explorer.findings import (
    Bug,
    Exploration,
    PlanResult,
    bugs_of,
    findings_of,
)
from k8slite.lab.kits.operator.explorer.learning import FailsWithoutFault, NoBaseline
from k8slite.lab.kits.operator.explorer.plan_files import plan_text
from k8slite.lab.kits.operator.explorer.plans import select_plans
from k8slite.lab.kits.operator.explorer.redaction import redacted_bug
from k8slite.lab.kits.operator.explorer.subject import (
    ACCOUNT,
    KINDS_OF_PLANS,
    OperatorPlan,
    OperatorSpec,
)
from k8slite.lab.kits.operator.explorer.trial import Manifests
from k8slite.lab.objects.manifests import read_manifests
from k8slite.lab.report.directory import JOURNAL, RESULTS, check_report, report_files
from k8slite.lab.report.results import write_results
from raftkv.base.duration import Duration, seconds_of
from raftkv.base.nursery import open_background
from raftkv.base.own_files import ForeignFile
from raftkv.base.version import VERSION

T = TypeVar("T")
NUMBERED: Final = re.compile(r"bug-\d+\.yaml|journals/(bug|plan)-\d+\.jsonl")
Files = Sequence[str | os.PathLike[str]] | str | os.PathLike[str]


@attrs.frozen(kw_only=True)
class Options:
    """Options that control how an exploration runs."""

    only: Sequence[str] = ()
    """The perturbations to try; empty: all."""
    plans: Sequence[OperatorPlan] | None = None
    """The plans to run, instead of derived ones."""
    jobs: int = attrs.field(factory=default_jobs)
    report: Path | None = None
    file: Path | None = None
    """The file of the plan, which then is not written again."""
    say: Callable[[str], None] = lambda _: None
    """Gets a line for each event."""

    def __attrs_post_init__(self) -> None:
        for name in self.only:
            if name not in KINDS_OF_PLANS:
                raise Invalid(unknown("perturbation", name, KINDS_OF_PLANS), "only")
        if self.jobs < 1:
            raise Invalid("must be at least 1", "jobs")


def explore_operator(
    run: str | Sequence[str | os.PathLike[str]],
    *,
    workload: Files,
    setup: Files = (),
    directory: str | os.PathLike[str] = ".",
    service_account: str = ACCOUNT,
    settle: Duration = 2,
    patience: Duration = 70,
    ignore: Sequence[str] = (),
    may_exit: bool = False,
    allow_egress: bool | Sequence[str] = False,
    only: Sequence[str] = (),
    jobs: int | None = None,
    report: str | os.PathLike[str] | None = None,
) -> Exploration:
    """Explore an operator as `k8slite chaos operator` does; the arguments are its flags.

    Call `check` on the result. Raises ValueError for a mistake in the arguments or manifests.
    """
    spec = OperatorSpec(
        run=run if isinstance(run, str) else shlex.join(_texts(run)),
        workload=_texts(workload),
        setup=_texts(setup),
        directory=os.fspath(directory),
        service_account=service_account,
        settle=seconds_of(settle),
        patience=seconds_of(patience),
        ignore=_texts(ignore),
        may_exit=may_exit,
        allow_egress=DESTINATIONS.read(allow_egress) if allow_egress else "",
    )
    folder = None if report is None else Path(report)
    jobs = default_jobs() if jobs is None else jobs
    return explore(spec, Options(only=_texts(only), jobs=jobs, report=folder))


def _texts(given: Any) -> tuple[str, ...]:
    return tuple(map(os.fspath, [given] if isinstance(given, str | os.PathLike) else given))


def _read_files(spec: OperatorSpec) -> Manifests:
    """Read all manifests before anything starts. Raises ValueError."""
    if not spec.workload:
        raise Invalid("needs at least one manifest", "workload")
    files = {}
    for name in (*spec.setup, *spec.workload):
        try:
            files[name] = read_manifests(Path(spec.directory, name))
        except OSError as error:
            raise ValueError(f"{name} cannot be read: {error.strerror}") from None
        if not files[name]:
            raise ValueError(f"{name} has no object")
    return files


def explore(subject: OperatorSpec, options: Options) -> Exploration:
    """Explore an operator, and return the bugs found.

    Raises ValueError for the user's mistakes, and OSError, CannotStart or WorldError.
    """
    spec = attrs.evolve(subject, directory=os.path.abspath(subject.directory))
    campaign = Campaign(spec, _read_files(spec), options.jobs, options.say)
    content = io.BytesIO()
    folder = options.report
    if folder is not None:
        _clear(folder, options.file)
    journal = j.JournalWriter(content, time.monotonic)
    journal.passwords = campaign.passwords
    started = datetime.datetime.now(datetime.UTC).isoformat(timespec="milliseconds")
    command = _command(spec, options)
    run = j.Run(name="operator", command=command, started=started, always=False)
    journal.write(run._replace(about={"k8slite": VERSION}))
    try:
        bugs, outcomes = _run_in_thread(partial(_find_bugs, campaign, options, journal))
    except Invalid as error:  # a definition in the setup
        raise ValueError(error.message) from None
    except (FileNotFoundError, PermissionError) as error:  # the command
        raise ValueError(str(error)) from None
    bugs = _with_files(spec, bugs, options)
    for finding in findings_of(journal.now(), bugs, outcomes):
        journal.write(finding)
    for blocked in {each.destination: each for each in campaign.blocked}.values():
        journal.write(blocked)
    journal.write(j.End(journal.now()))
    whole = j.read_journal(io.BytesIO(content.getvalue()))
    verdict = judge(whole)
    report = None
    if folder is not None:
        for number, outcome in enumerate(outcomes, 1):
            _write_journal(folder, f"plan-{number}", outcome.journal)
        report_files(folder).write(JOURNAL, content.getvalue())
        report = write_results(whole, verdict, folder)
    return Exploration(verdict, bugs, outcomes, [each.text for each in whole.of(j.Note)], report)


def _write_journal(folder: Path, name: str, content: bytes) -> None:
    """Write a plan's journal to a subfolder, where `chaos report` overwrites no other report."""
    if content:
        report_files(folder).write(f"journals/{name}.jsonl", content)


def _clear(folder: Path, plan_file: Path | None) -> None:
    """Remove an earlier report, which would seem to be the result of this exploration."""
    patterns = [*RESULTS, "journals/plan-[0-9]*.jsonl"]
    patterns += [] if plan_file else ["bug-[0-9]*.yaml", "journals/bug-[0-9]*.jsonl"]
    try:
        files = check_report(folder)
        # Which of these will be written is only known at the end, which is too late to refuse.
        found = (path.relative_to(folder).as_posix() for p in patterns for path in folder.glob(p))
        files.check("journals/plan-1.jsonl", *filter(NUMBERED.fullmatch, found))
        files.write(JOURNAL, b"")
        files.remove(*patterns)
    except ForeignFile as error:
        raise ValueError(str(error)) from None
    except OSError as error:
        raise ValueError(f"{folder} cannot be written: {error.strerror}") from None


def _run_in_thread(main: Callable[[], Awaitable[T]]) -> T:
    """Run trio in a thread, apart from the caller's event loop. Ctrl-C cancels and joins it."""
    interrupted = threading.Event()

    async def run() -> T:
        async def cancel() -> None:
            await trio.to_thread.run_sync(interrupted.wait, abandon_on_cancel=True)
            nursery.cancel_scope.cancel()

        async with open_background() as nursery:
            nursery.start_soon(cancel)
            return await main()

    with ThreadPoolExecutor(1) as pool:
        try:
            return pool.submit(trio.run, run).result()
        finally:
            interrupted.set()


async def _find_bugs(
    campaign: Campaign, options: Options, journal: j.JournalWriter
) -> tuple[list[Bug], list[PlanResult]]:
    def doubt(check: str, why: str, *details: str) -> None:
        journal.write(j.Finding(journal.now(), check, "inconclusive", why, details, subject="run"))

    options.say("learning from undisturbed runs")
    try:
        reference = await campaign.learn()
    except NoBaseline as error:
        first, *lines = str(error).splitlines()
        doubt("baseline", first, *lines)
        if lines:
            journal.write(
                j.Note(journal.now(), "\n  ".join(["the operator's last output:", *lines]))
            )
        return [], []
    except FailsWithoutFault as error:
        if campaign.blocked:
            why = f"the API server could not call {campaign.blocked[0].destination}"
            doubt("egress", f"the operator fails without a fault, but {why}")
            return [], []
        return [redacted_bug(error.bug, campaign.passwords)], []
    journal.write(j.Step(0.0, journal.now(), "learn from undisturbed runs"))
    plans, notes = select_plans(reference, options.only or KINDS_OF_PLANS)
    if options.plans is not None:
        plans = list(options.plans)
        notes = []
    options.say(f"running {len(plans)} {'plan' if len(plans) == 1 else 'plans'}")
    outcomes: list[PlanResult] = []

    def take(outcome: PlanResult) -> None:
        outcomes.append(outcome)
        now = journal.now()
        seconds = outcome.seconds
        text = outcome.plan.text
        journal.write(j.Step(now - seconds, now, f"{outcome.result}: {text}"))
        word = "FAIL" if outcome.result == "fail" else outcome.result
        count = f"[{len(outcomes)}/{len(plans)}]"
        reason = outcome.reason and f": {outcome.reason}"
        options.say(f"{count:>9} {word:<7} {seconds:5.1f}s  {text}{reason}")

    await campaign.run(reference, plans, take)
    if not plans:
        doubt("triggered", "none of these perturbations applies to this operator")
    if reference.compares_nothing:
        doubt("compared", "all that the operator writes is ignored, or varies without any fault")
    notes += (line for each in outcomes for line in each.note.splitlines())
    for note in dict.fromkeys([*notes, *reference.describe_noise()]):
        journal.write(j.Note(journal.now(), note))
    outcomes.sort(key=lambda each: plans.index(each.plan))
    return bugs_of(outcomes), outcomes


def _with_files(spec: OperatorSpec, bugs: Sequence[Bug], options: Options) -> list[Bug]:
    """Write each bug's journal and the file that repeats it, without a report to a new folder."""
    if options.file is not None:
        return [attrs.evolve(bug, file=options.file) for bug in bugs]
    if not (bugs and (options.report or bugs[0].outcomes)):
        return list(bugs)
    folder = options.report or Path(tempfile.mkdtemp(prefix="k8slite-operator-"))
    filed = []
    for number, bug in enumerate(bugs, 1):
        file = folder / f"bug-{number}.yaml"
        _write_journal(folder, file.stem, bug.journal)
        if bug.outcomes:
            text = plan_text(file.stem, spec, bug.outcomes[0].plan, bug.sentence)
            report_files(folder).write(file.name, text)
        filed.append(attrs.evolve(bug, file=file if bug.outcomes else None))
    return filed


def _command(spec: OperatorSpec, options: Options) -> str:
    """The command that repeats an exploration."""
    if options.file is not None:
        return shlex.join(["k8slite", "chaos", "run", str(options.file)])
    words = ["k8slite", "chaos", "operator"]
    for field in attrs.fields(OperatorSpec):
        value = getattr(spec, field.name)
        flag = f"--{field.name.replace('_', '-')}"
        if value == field.default or (field.name == "directory" and value == os.getcwd()):
            continue
        if isinstance(value, bool):
            words.append(flag)
        elif isinstance(value, tuple):
            words += flag, *value
        else:
            words += flag, value if isinstance(value, str) else duration_text(value)
    return shlex.join([*words, *(["--only", *options.only] if options.only else [])])
