"""An exploration from its arguments to its verdict and report."""

from __future__ import annotations

import contextlib
import datetime
import io
import os
import shlex
import tempfile
import time
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any

import attrs

from k8slite.lab import journal as j
from k8slite.lab.base.fields import Invalid, duration_text, unknown
from k8slite.lab.checkers import judge
from k8slite.lab.clusters.base.manifests import read_manifests
from k8slite.lab.explorer.campaign import Campaign, default_jobs
from k8slite.lab.explorer.findings import Bug, Exploration, Outcome, bugs_of, findings_of
from k8slite.lab.explorer.learning import NoBaseline
from k8slite.lab.explorer.oracles import Violated
from k8slite.lab.explorer.plan_files import write_plan
from k8slite.lab.explorer.plans import derive_plans
from k8slite.lab.explorer.subject import ACCOUNT, KINDS_OF_PLANS, Plan, Subject
from k8slite.lab.explorer.trial import Refused, Setting
from k8slite.lab.report.results import write_results
from raftkv.base.duration import Duration, seconds_of

__all__ = ["Options", "explore", "explore_operator"]

Files = Sequence[str | os.PathLike[str]] | str | os.PathLike[str]


@attrs.frozen(kw_only=True)
class Options:
    """How an exploration is made, as opposed to what it explores."""

    only: Sequence[str] = ()
    """The perturbations to try; empty: all."""
    plans: Sequence[Plan] | None = None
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
    only: Sequence[str] = (),
    jobs: int | None = None,
    report: str | os.PathLike[str] | None = None,
) -> Exploration:
    """Explore an operator as `k8slite chaos operator` does; the arguments are its flags.

    Call `check` on the result. Raises ValueError for a mistake in the arguments or manifests.
    """
    subject = Subject(
        run=run if isinstance(run, str) else shlex.join(_texts(run)),
        workload=_texts(workload),
        setup=_texts(setup),
        directory=os.fspath(directory),
        service_account=service_account,
        settle=seconds_of(settle),
        patience=seconds_of(patience),
        ignore=_texts(ignore),
        may_exit=may_exit,
    )
    folder = None if report is None else Path(report)
    jobs = default_jobs() if jobs is None else jobs
    return explore(subject, Options(only=_texts(only), jobs=jobs, report=folder))


def _texts(given: Any) -> tuple[str, ...]:
    return tuple(map(os.fspath, [given] if isinstance(given, str | os.PathLike) else given))


def _setting(subject: Subject) -> Setting:
    """Read all manifests before anything starts. Raises ValueError."""
    subject = attrs.evolve(subject, directory=os.path.abspath(subject.directory))
    if not subject.workload:
        raise Invalid("needs at least one manifest", "workload")
    manifests = {}
    for name in (*subject.setup, *subject.workload):
        try:
            manifests[name] = read_manifests(Path(subject.directory, name))
        except OSError as error:
            raise ValueError(f"{name} cannot be read: {error.strerror}") from None
        if not manifests[name]:
            raise ValueError(f"{name} has no object")
    return Setting(subject, manifests)


def explore(subject: Subject, options: Options) -> Exploration:
    """Raises ValueError for the user's mistakes, OSError, and CannotStart."""
    setting, content, report = _setting(subject), io.BytesIO(), None
    if options.report is not None:
        try:
            options.report.mkdir(parents=True, exist_ok=True)
            (options.report / "journal.jsonl").write_bytes(b"")
        except OSError as error:
            raise ValueError(f"{options.report} cannot be written: {error.strerror}") from None
    journal = j.JournalWriter(content, time.monotonic)
    started = datetime.datetime.now(datetime.UTC).isoformat(timespec="milliseconds")
    command = _command(setting.subject, options)
    journal.write(j.Run(name="operator", command=command, started=started, always=False))
    try:
        bugs, outcomes = _find_bugs(setting, options, journal)
    except (Refused, FileNotFoundError, PermissionError) as error:  # a manifest, or the command
        raise ValueError(str(error)) from None
    if options.file is None:
        bugs = _with_files(setting.subject, bugs, options.report)
    else:
        bugs = [attrs.evolve(bug, file=options.file) for bug in bugs]
    for finding in findings_of(journal.now(), bugs, outcomes):
        journal.write(finding)
    journal.write(j.End(journal.now()))
    whole = j.Journal(j.read_records(content.getvalue().splitlines(keepends=True)))
    verdict = judge(whole)
    if options.report is not None:
        (options.report / "journal.jsonl").write_bytes(content.getvalue())
        report = write_results(whole, verdict, options.report)
    return Exploration(verdict, bugs, outcomes, [each.text for each in whole.of(j.Note)], report)


def _find_bugs(
    setting: Setting, options: Options, journal: j.JournalWriter
) -> tuple[list[Bug], list[Outcome]]:
    campaign = Campaign(setting, options.jobs, options.say)
    options.say("learning from undisturbed runs")
    try:
        reference = campaign.learn()
    except NoBaseline as error:
        first, *lines = str(error).splitlines()
        journal.write(j.Finding(journal.now(), "baseline", "inconclusive", first, lines))
        if lines:
            journal.write(
                j.Note(journal.now(), "\n  ".join(["the operator's last words:", *lines]))
            )
        return [], []
    except Violated as violated:
        return [Bug(violated.oracle, f"Without any fault, {violated.text}.", violated.diff)], []
    journal.write(j.Step(0.0, journal.now(), "learn from undisturbed runs"))
    plans = options.plans
    if plans is None:
        only = options.only or KINDS_OF_PLANS
        plans = [plan for plan in derive_plans(reference) if plan.perturbation in only]
    options.say(f"running {len(plans)} {'plan' if len(plans) == 1 else 'plans'}")
    outcomes: list[Outcome] = []
    with contextlib.closing(campaign.run(reference, plans)) as results:
        for outcome in results:
            outcomes.append(outcome)
            _record(journal, outcome)
            word = "FAIL" if outcome.result == "fail" else outcome.result
            reason = f": {outcome.reason}" if outcome.reason else ""
            count, seconds = f"[{len(outcomes)}/{len(plans)}]", outcome.seconds
            options.say(f"{count:>9} {word:<7} {seconds:5.1f}s  {outcome.plan.text}{reason}")
    if not plans:
        why = "none of these perturbations can reach this operator"
        journal.write(j.Finding(journal.now(), "triggered", "inconclusive", why))
    for note in dict.fromkeys(each.note for each in outcomes if each.note):
        journal.write(j.Note(journal.now(), note))
    outcomes.sort(key=lambda each: plans.index(each.plan))
    return bugs_of(outcomes), outcomes


def _record(journal: j.JournalWriter, outcome: Outcome) -> None:
    """Put a plan on the time axis of the report."""
    now, plan = journal.now(), outcome.plan
    journal.write(j.Step(now - outcome.seconds, now, f"{outcome.result}: {plan.text}"))


def _with_files(subject: Subject, bugs: Sequence[Bug], report: Path | None) -> list[Bug]:
    """Write the file that repeats each bug: into the report, or else into a new directory."""
    if not any(bug.outcomes for bug in bugs):
        return list(bugs)
    folder = report or Path(tempfile.mkdtemp(prefix="k8slite-operator-"))
    filed = [attrs.evolve(bug, file=folder / f"bug-{n}.yaml") for n, bug in enumerate(bugs, 1)]
    for bug in filed:
        assert bug.file is not None
        write_plan(bug.file, subject, bug.outcomes[0].plan, bug.sentence)
    return filed


def _command(subject: Subject, options: Options) -> str:
    """The command that repeats an exploration."""
    if options.file is not None:
        return shlex.join(["k8slite", "chaos", "run", str(options.file)])
    words = ["k8slite", "chaos", "operator"]
    for field in attrs.fields(Subject):
        value, flag = getattr(subject, field.name), f"--{field.name.replace('_', '-')}"
        if value == field.default or (field.name == "directory" and value == os.getcwd()):
            continue
        if isinstance(value, bool):
            words.append(flag)
        elif isinstance(value, tuple):
            words += flag, *value
        else:
            words += flag, value if isinstance(value, str) else duration_text(value)
    return shlex.join([*words, *(["--only", *options.only] if options.only else [])])
