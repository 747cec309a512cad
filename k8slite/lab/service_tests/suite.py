"""Runs the service tests one after another on one cluster, and reports their results."""

from __future__ import annotations

import contextlib
import json
import os
import shlex
import shutil
import sys
from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, Final, TypeVar

import attrs
import trio

from k8slite.cluster.layout import Layout
from k8slite.grammar.fields import Invalid, unknown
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
from k8slite.lab.scenario.steps import Manifests
from k8slite.lab.scenario.values import Scenario
from k8slite.lab.service_tests.results import Results, Row
from k8slite.lab.service_tests.scenarios import ServiceTest, plan_tests
from k8slite.lab.service_tests.survey import Survey
from k8slite.lab.workloads import NotReady
from k8slite.lab.workloads.table import LOAD
from k8slite.lab.world import World, WorldError
from k8slite.lab.worlds.processes import clusters
from k8slite.lab.worlds.processes.world import open_process_world

T = TypeVar("T")

UNWRAPPED: Final = 10_000
"""The width of the table in a pipe, where whole lines are easier to search."""


@attrs.frozen(kw_only=True)
class Suite:
    """One `k8slite chaos service`. Its fields are the command's flags."""

    service: str
    """The Service, as NAMESPACE/NAME."""
    load: Mapping[str, Any]
    """The options of the `http` load, as in a scenario."""
    kinds: Sequence[str]
    dependencies: Sequence[str] = ()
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

    def run(self) -> int:
        """Run or save the tests, and return the exit code.

        Raises Invalid, BadFile, NoSuchCluster, WorldError and OSError.
        """
        base = _scenario("setup", {**self._setup(Path()), "load": [{"http": self.load}]})
        self._check_services(base)
        if self.report:
            self.report.mkdir(parents=True, exist_ok=True)
            check_report(self.report).remove("report.html", "junit.xml")
        with terminating_like_ctrl_c(), self._open_cluster(base) as layout:
            survey = Survey(
                LOAD.read({"http": self.load}), self.dependencies, layout.read()[0].timings
            )
            try:
                self._deploy(base, layout)
                say(f"waiting until {self.service} serves")
                _in_world(layout, survey.wait_until_serving)
            except NotReady as error:
                tests = [ServiceTest(kind, kind) for kind in self.kinds]
                return self._show([Row.not_run(e, Result.INCONCLUSIVE, str(error)) for e in tests])
            tests = list(plan_tests(_in_world(layout, survey.read), self.load, self.kinds))
            return (
                self._save(tests, self.save) if self.save else self._run_all(tests, layout, survey)
            )

    def _setup(self, directory: Path) -> dict[str, Any]:
        """The `cluster` and `setup` of a scenario in this directory, unless it has --name."""
        here = os.path.relpath(Path.cwd(), directory.resolve())
        enter = "" if here == "." else f"cd {shlex.quote(here)} && "
        files = (e if e.startswith(SHIPPED_PREFIX) else str(Path(here, e)) for e in self.files)
        setup = [*({"run": enter + each} for each in self.commands), *files]
        return {} if self.name else {"cluster": dict(self.cluster), "setup": setup}

    def _check_services(self, base: Scenario) -> None:
        """Refuse a misspelt Service before a cluster starts, if only manifests can create it."""
        objects = [
            obj for each in base.setup if isinstance(each, Manifests) for obj in each.objects
        ]
        if (
            self.name
            or self.commands
            or any(e["kind"] == "CustomResourceDefinition" for e in objects)
        ):
            return
        services = (each["metadata"] for each in objects if each["kind"] == "Service")
        known = [f"{each.get('namespace') or 'default'}/{each.get('name')}" for each in services]
        for key in (self.service, *self.dependencies):
            if key not in known:
                raise Invalid(
                    unknown("Service", key, known) + ("" if known else " The files have none.")
                )

    @contextlib.contextmanager
    def _open_cluster(self, base: Scenario) -> Iterator[Layout]:
        spec = plan(base, name=self.name or None).spec
        assert spec is not None
        if self.name:
            yield clusters.find_running(self.name)
            return
        say(f"starting a realistic cluster (nodes: {spec.nodes}, zones: {spec.zones})")
        with clusters.open_new_cluster(spec, False, say) as layout:
            yield layout

    def _deploy(self, base: Scenario, layout: Layout) -> None:
        """Run the setup once for all tests. Raises NotReady."""

        def tell(record: Record) -> None:
            if isinstance(record, Note):
                say(record.text)

        if not base.setup:
            return
        say(f"deploying {self.service}")
        scenario = attrs.evolve(base, checks_cluster=False)
        outcome = plan(scenario, name=layout.read()[0].name, keep=True).run(None, [tell])
        if outcome.is_interrupted:
            raise KeyboardInterrupt
        for step in (each for each in outcome.journal.of(Step) if each.error):
            raise NotReady(f"the setup failed: {step.error}")
        if outcome.verdict.result is Result.ERROR:
            raise WorldError(outcome.verdict.reason)

    def _run_all(self, tests: Sequence[ServiceTest], layout: Layout, survey: Survey) -> int:
        rows: list[Row] = []
        why, is_interrupted = "", False
        try:
            for number, test in enumerate(tests, 1):
                rows.append(self._run_one(test, layout, survey))
                say(f"[{number}/{len(tests)}] {test.name}: {rows[-1].result}")
        except KeyboardInterrupt:
            why, is_interrupted = "the tests were interrupted", True
        except (NotReady, Invalid) as error:
            why = str(error)
        finally:
            if self.name and any(e.kind == "rollout" and e.spec for e in tests[: len(rows) + 1]):
                say("rolling back to the original pod template")
                try:
                    _in_world(layout, survey.undo_rollout)
                except WorldError as error:
                    say(f"warning: {error}")
        rows += [Row.not_run(each, Result.INCONCLUSIVE, why) for each in tests[len(rows) :]]
        return self._show(rows, is_interrupted)

    def _run_one(self, test: ServiceTest, layout: Layout, survey: Survey) -> Row:
        """Run a test. Raises NotReady or Invalid if an earlier test has left the Service broken."""
        if test.skipped:
            return Row.not_run(test, Result.SKIPPED, test.skipped)
        try:
            _in_world(layout, survey.wait_until_serving)
            experiment = plan(_scenario(test.name, test.spec), name=layout.read()[0].name)
            experiment = attrs.evolve(experiment, command=self._command([test.kind]))
            outcome = run_with_progress(experiment, self.report and self.report / test.name)
        except (NotReady, Invalid):
            raise
        except Exception as error:
            return Row.not_run(test, Result.ERROR, problem_of(error))
        if outcome.is_interrupted:
            raise KeyboardInterrupt
        page = f"{test.name}/report.html" if self.report else None
        return Row(test, outcome.verdict, outcome.verdict.result, page)

    @property
    def _passwords(self) -> Passwords:
        return Passwords(self.load, *self.commands)

    def _command(self, kinds: Sequence[str]) -> str:
        return shlex.join([*map(self._passwords.hide, self.words), "--only", ",".join(kinds)])

    def _show(self, rows: Sequence[Row], is_interrupted: bool = False) -> int:
        results = Results(self.service, self._command(self.kinds), rows, is_interrupted)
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
            if (hidden := self._passwords.hide_document(document)) != document:
                say(f"note: put your credentials in place of [hidden] in {path}")
            path.write_text(dump(hidden), encoding="utf-8")
            flags = ["--name", self.name] if self.name else []
            print(shlex.join(["k8slite", "chaos", "run", str(path), *flags]))
        return 0 if files else Result.INCONCLUSIVE.exit_code


def _document(name: str, spec: Mapping[str, Any]) -> dict[str, Any]:
    return {"apiVersion": API_VERSION, "kind": KIND, "metadata": {"name": name}, "spec": spec}


def _scenario(name: str, spec: Mapping[str, Any]) -> Scenario:
    return scenario_in(Path(), _document(name, spec))


def _in_world(layout: Layout, work: Callable[[World], Awaitable[T]]) -> T:
    with open_process_world(layout) as world:
        try:
            return trio.run(work, world)
        except BaseExceptionGroup as group:
            raise first_error(group) from None
