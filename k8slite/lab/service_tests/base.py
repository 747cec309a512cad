"""Runs ready-made tests one after another on one cluster, for `chaos service` and `leader`."""

from __future__ import annotations

import contextlib
import json
import os
import shlex
import shutil
import sys
from abc import ABC, abstractmethod
from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, ClassVar, Final, Protocol, TypeVar

import attrs
import trio

from k8slite.client.errors import REQUEST_ERRORS
from k8slite.cluster.layout import Layout
from k8slite.grammar.fields import Invalid
from k8slite.lab.base.termination import terminating_like_ctrl_c
from k8slite.lab.base.user_code import first_error
from k8slite.lab.experiments.experiment import plan, problem_of
from k8slite.lab.experiments.progress import run_with_progress, say
from k8slite.lab.journal import Note, Record, Step
from k8slite.lab.journal.hiding import Passwords
from k8slite.lab.journal.verdict import Result
from k8slite.lab.report.directory import check_report, report_files
from k8slite.lab.report.results import write_junit
from k8slite.lab.scenario.files import SHIPPED_PREFIX, scenario_in
from k8slite.lab.scenario.format import API_VERSION, KIND, dump
from k8slite.lab.scenario.values import Scenario
from k8slite.lab.service_tests.results import Results, Row
from k8slite.lab.service_tests.rollback import Rollback
from k8slite.lab.service_tests.scenarios import ServiceTest
from k8slite.lab.workloads import NotReady
from k8slite.lab.world import World, WorldError
from k8slite.lab.worlds.processes import clusters
from k8slite.lab.worlds.processes.world import open_process_world

T = TypeVar("T")

UNWRAPPED: Final = 10_000
"""The width of the table in a pipe, where whole lines are easier to search."""


class Subject(Protocol):
    """The software under test in a running cluster."""

    rollback: Rollback

    async def wait_until_serving(self, world: World) -> None:
        """Wait until a test can begin. Raises NotReady, and Invalid for a wrong flag."""
        ...

    async def reset(self, world: World) -> None:
        """Keep a failed test from affecting the next. Raises NotReady and REQUEST_ERRORS."""
        ...


@attrs.frozen(kw_only=True)
class BaseSuite(ABC):
    """The cluster, the output and the clean-up of a suite. Its fields are the command's flags."""

    row: ClassVar[type[Row]] = Row
    audits_pods: ClassVar[bool] = False

    kinds: Sequence[str]
    name: str = ""
    """A running cluster. Otherwise `commands` and `files` set up a temporary `cluster`."""
    cluster: Mapping[str, Any] = attrs.field(factory=dict)
    commands: Sequence[str] = ()
    files: Sequence[str] = ()
    report: Path | None = None
    save: Path | None = None
    as_json: bool = False
    words: Sequence[str] = ()
    """The command that repeats the suite, without --only."""

    @property
    @abstractmethod
    def title(self) -> str:
        """The Service or Lease under test, as NAMESPACE/NAME."""

    @abstractmethod
    def _deployment(self) -> Scenario:
        """Return the scenario that deploys the software. Raises Invalid and BadFile."""

    @abstractmethod
    def _plan(self, layout: Layout) -> tuple[Subject, list[ServiceTest]]:
        """Wait for the deployed software, and plan its tests. Raises NotReady and Invalid."""

    def run(self) -> int:
        """Run or save the tests, and return the exit code.

        Raises Invalid, BadFile, NoSuchCluster, WorldError and OSError.
        """
        base = self._deployment()
        if self.report:
            self.report.mkdir(parents=True, exist_ok=True)
            check_report(self.report).remove("report.html", "junit.xml")
        with terminating_like_ctrl_c(), self._open_cluster(base) as layout:
            try:
                self._deploy(base, layout)
                subject, tests = self._plan(layout)
            except NotReady as error:
                tests = [ServiceTest(kind, kind) for kind in self.kinds]
                return self._show(
                    [self.row.not_run(e, Result.INCONCLUSIVE, str(error)) for e in tests]
                )
            return (
                self._save(tests, self.save) if self.save else self._run_all(tests, layout, subject)
            )

    def _setup(self, directory: Path) -> dict[str, Any]:
        """The `cluster` and `setup` of a scenario in this directory, unless it has --name."""
        here = os.path.relpath(Path.cwd(), directory.resolve())
        files = (e if e.startswith(SHIPPED_PREFIX) else str(Path(here, e)) for e in self.files)
        setup = [*({"run": from_directory(directory, line)} for line in self.commands), *files]
        return {} if self.name else {"cluster": dict(self.cluster), "setup": setup}

    @contextlib.contextmanager
    def _open_cluster(self, base: Scenario) -> Iterator[Layout]:
        spec = plan(base, name=self.name or None).spec
        assert spec is not None
        if self.name:
            yield clusters.find_running(self.name)
            return
        kind = "an upstream" if spec.upstream else "a realistic"
        say(f"starting {kind} cluster (nodes: {spec.nodes}, zones: {spec.zones})")
        with clusters.open_new_cluster(spec, False, say, audits_pods=self.audits_pods) as layout:
            yield layout

    def _deploy(self, base: Scenario, layout: Layout) -> None:
        """Run the setup once for all tests. Raises NotReady."""

        def tell(record: Record) -> None:
            if isinstance(record, Note):
                say(record.text)

        if not (base.setup or base.steps):
            return
        say(f"deploying {self.title}")
        scenario = attrs.evolve(base, checks_cluster=False)
        outcome = plan(scenario, name=layout.read()[0].name, keep=True).run(None, [tell])
        if outcome.is_interrupted:
            raise KeyboardInterrupt
        for step in (each for each in outcome.journal.of(Step) if each.error):
            raise NotReady(f"the setup failed: {step.error}")
        if outcome.verdict.result is Result.ERROR:
            raise WorldError(outcome.verdict.reason)

    def _run_all(self, tests: Sequence[ServiceTest], layout: Layout, subject: Subject) -> int:
        rows: list[Row] = []
        why = ""
        is_interrupted = is_broken = False
        try:
            for number, test in enumerate(tests, 1):
                if is_broken and not test.skipped:
                    in_world(layout, subject.reset)
                    is_broken = False
                rows.append(self._run_one(test, layout, subject))
                is_broken |= rows[-1].result not in (Result.PASS, Result.SKIPPED)
                say(f"[{number}/{len(tests)}] {test.name}: {rows[-1].result}")
            if is_broken and self.name:  # for the next run
                in_world(layout, subject.reset)
        except KeyboardInterrupt:
            why, is_interrupted = "the tests were interrupted", True
        except (NotReady, Invalid, *REQUEST_ERRORS) as error:
            why = str(error)
        finally:
            if self.name and any(e.kind == "rollout" and e.spec for e in tests[: len(rows) + 1]):
                say("rolling back to the original pod template")
                try:
                    in_world(layout, subject.rollback.undo)
                except WorldError as error:
                    say(f"warning: {error}")
        rows += [self.row.not_run(each, Result.INCONCLUSIVE, why) for each in tests[len(rows) :]]
        return self._show(rows, is_interrupted)

    def _run_one(self, test: ServiceTest, layout: Layout, subject: Subject) -> Row:
        """Run a test. Raises NotReady or Invalid if an earlier test has left the pods broken."""
        if test.skipped:
            return self.row.not_run(test, Result.SKIPPED, test.skipped)
        try:
            in_world(layout, subject.wait_until_serving)
            experiment = plan(scenario_of(test.name, test.spec), name=layout.read()[0].name)
            experiment = attrs.evolve(experiment, command=self._command([test.kind]))
            outcome = run_with_progress(experiment, self.report and self.report / test.name)
        except (NotReady, Invalid):
            raise
        except Exception as error:
            return self.row.not_run(test, Result.ERROR, problem_of(error))
        if outcome.is_interrupted:
            raise KeyboardInterrupt
        page = f"{test.name}/report.html" if self.report else None
        return self.row(test, outcome.verdict, outcome.verdict.result, page)

    @property
    def passwords(self) -> Passwords:
        return Passwords(*self.commands)

    def _command(self, kinds: Sequence[str]) -> str:
        return shlex.join([*map(self.passwords.hide, self.words), "--only", ",".join(kinds)])

    def _show(self, rows: Sequence[Row], is_interrupted: bool = False) -> int:
        results = Results(self.title, self._command(self.kinds), rows, is_interrupted, self.row)
        page = None
        if self.report:
            write_junit([row.verdict for row in rows], self.report)
            page = report_files(self.report).write("report.html", results.as_page()).absolute()
        if self.as_json:
            print(json.dumps({**results.to_json(), "report": page and str(page)}, indent=2))
        else:
            width = shutil.get_terminal_size().columns if sys.stdout.isatty() else UNWRAPPED
            print(f"\n{results.as_text(width)}" + (f"\nReport: {page}" if page else ""))
        sys.stdout.flush()
        return results.exit_code

    def _save(self, tests: Sequence[ServiceTest], directory: Path) -> int:
        files = {directory / f"{each.name}.yaml": each for each in tests if not each.skipped}
        for path in filter(os.path.lexists, files):
            raise Invalid(f"--save would overwrite {path}: delete it, or choose another directory")
        directory.mkdir(parents=True, exist_ok=True)
        for test in (each for each in tests if each.skipped):
            say(f"{test.name} is skipped: {test.skipped}")
        for path, test in files.items():
            document = _document(test.name, {**self._setup(directory), **test.spec})
            if (hidden := self.passwords.hide_document(document)) != document:
                say(f"note: put your credentials in place of [hidden] in {path}")
            path.write_text(dump(hidden), encoding="utf-8")
            flags = ["--name", self.name] if self.name else []
            print(shlex.join(["k8slite", "chaos", "run", str(path), *flags]))
        return 0 if files else Result.INCONCLUSIVE.exit_code


def from_directory(directory: Path, command: str) -> str:
    """Rewrite a command so that it still runs here when a scenario in `directory` starts it."""
    here = os.path.relpath(Path.cwd(), directory.resolve())
    return command if here == "." else f"cd {shlex.quote(here)} && {command}"


def _document(name: str, spec: Mapping[str, Any]) -> dict[str, Any]:
    return {"apiVersion": API_VERSION, "kind": KIND, "metadata": {"name": name}, "spec": spec}


def scenario_of(name: str, spec: Mapping[str, Any]) -> Scenario:
    return scenario_in(Path(), _document(name, spec))


def in_world(layout: Layout, work: Callable[[World], Awaitable[T]]) -> T:
    with open_process_world(layout) as world:
        try:
            return trio.run(work, world)
        except BaseExceptionGroup as group:
            raise first_error(group) from None
