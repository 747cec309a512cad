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
from functools import cached_property, partial
from pathlib import Path
from typing import Any, ClassVar, Final, Protocol, TypeVar

import attrs
import trio

from k8slite.client.errors import REQUEST_ERRORS
from k8slite.cluster.layout import Layout
from k8slite.grammar.fields import Invalid
from k8slite.lab.base.termination import terminating_like_ctrl_c
from k8slite.lab.base.user_code import first_error
from k8slite.lab.experiments.experiment import PLAIN_PROCESSES, plan, problem_of
from k8slite.lab.experiments.progress import run_with_progress, say
from k8slite.lab.journal.hiding import Passwords
from k8slite.lab.journal.verdict import Result
from k8slite.lab.preflight.findings import Findings
from k8slite.lab.preflight.sources import Source, split_names
from k8slite.lab.report.directory import check_report, report_files
from k8slite.lab.report.results import write_junit
from k8slite.lab.report.results.summary import printable
from k8slite.lab.scenario.files import scenario_in
from k8slite.lab.scenario.format import API_VERSION, KIND
from k8slite.lab.scenario.passwords import saved_text
from k8slite.lab.scenario.values import Scenario
from k8slite.lab.suites.deployment import Deployment, this_machine
from k8slite.lab.suites.plans import SuiteTest
from k8slite.lab.suites.results import Results, Row
from k8slite.lab.suites.rollback import Rollback
from k8slite.lab.suites.waiting import Waiter
from k8slite.lab.workloads import NotReady
from k8slite.lab.world import World, WorldError
from k8slite.lab.worlds.processes import clusters
from k8slite.lab.worlds.processes.tracking import cleaning_up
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


@attrs.frozen(kw_only=True, slots=False)
class BaseSuite(ABC):
    """The cluster, the output and the clean-up of a suite. Its fields are the command's flags."""

    row: ClassVar[type[Row]]
    audits_pods: ClassVar[bool] = False
    awaits_pods: ClassVar[bool] = True
    """Whether the deployment ends only when all pods are ready."""

    kinds: Sequence[str]
    name: str = ""
    """A running cluster. Otherwise `commands` and `files` set up a temporary `cluster`."""
    cluster: Mapping[str, Any] = attrs.field(factory=dict)
    commands: Sequence[str] = ()
    files: Sequence[str] = ()
    namespace: str = ""
    is_recursive: bool = False
    may_add_nodes: bool = False
    setup_timeout: float | None = None
    is_dry_run: bool = False
    report: Path | None = None
    save: Path | None = None
    as_json: bool = False
    words: Sequence[str] = ()
    """The command that repeats the suite, without --only."""

    @property
    @abstractmethod
    def title(self) -> str:
        """The Service or Lease under test, as NAMESPACE/NAME."""

    @property
    def _services(self) -> Sequence[str]:
        """The Services that must exist. The first one gets the load, and may have a `:PORT`."""
        return ()

    @property
    def _proxy(self) -> str:
        """The Service through which the load goes, as NAMESPACE/NAME:PORT, if there is one."""
        return ""

    @property
    def _creates_objects(self) -> bool:
        """Whether the tests run commands, whose objects must not stay in a user's cluster."""
        return False

    @property
    def _loads(self) -> list[Any]:
        """The loads that the cluster must support, as in a scenario."""
        return []

    @cached_property
    def _deployment(self) -> Deployment | None:
        """Read and check the manifests, unless the cluster is the user's. Raises Obstructed."""
        if self.name:
            return None
        names = split_names(self.files)
        sources = [Source(name, self.namespace, self.is_recursive).read() for name in names]
        self.passwords.learn([m.written for source in sources for m in source.manifests])
        size = self.cluster.get("nodes", 2), self.cluster.get("zones", 1)
        hardware = this_machine(*size, may_grow=self.may_add_nodes)
        return Deployment(
            sources, self.commands, self._services, hardware, self.setup_timeout, self._proxy
        )

    @property
    def _findings(self) -> Findings:
        return self._deployment.findings if self._deployment else Findings()

    @property
    def _cluster(self) -> dict[str, Any]:
        return (
            {**self.cluster, "nodes": self._deployment.nodes.settings} if self._deployment else {}
        )

    def _waiter(self) -> Waiter:
        return Waiter(self.setup_timeout, self.passwords)

    @abstractmethod
    def _plan(self, layout: Layout) -> tuple[Subject, list[SuiteTest]]:
        """Wait for the deployed software, and plan its tests. Raises NotReady and Invalid."""

    def run(self) -> int:
        """Run or save the tests, and return the exit code.

        Raises Obstructed, Invalid, BadFile, NoSuchCluster, WorldError and OSError.
        """
        scenario_of("flags", {"cluster": dict(self.cluster)})  # refuses impossible sizes
        base = scenario_of("setup", {"cluster": self._cluster, "load": self._loads})
        if self.is_dry_run:
            return self._show_check()
        if self._deployment:
            base = attrs.evolve(base, setup=(self._deployment.manifests,))
        if self.report:
            self.report.mkdir(parents=True, exist_ok=True)
            check_report(self.report).remove("report.html", "junit.xml")
        with terminating_like_ctrl_c(), self._open_cluster(base) as layout:
            try:
                self._deploy(layout)
                subject, tests = self._plan(layout)
            except NotReady as error:
                tests = [SuiteTest(kind, kind) for kind in self.kinds]
                why = self.passwords.hide(str(error))
                return self._show([self.row.not_run(t, Result.INCONCLUSIVE, why) for t in tests])
            return (
                self._save(tests, self.save) if self.save else self._run_all(tests, layout, subject)
            )

    def _show_check(self) -> int:
        headline = "the manifests have no obstacles"
        if self.as_json:
            result = {self.row.subject: self.title, "exitCode": 0, "headline": headline}
            print(json.dumps({**result, "setup": self._findings.to_json()}, indent=2))
        else:
            print(*map(printable, self._findings.lines()), f"{self.title}: {headline}", sep="\n")
        return 0

    @contextlib.contextmanager
    def _open_cluster(self, base: Scenario) -> Iterator[Layout]:
        spec = plan(base, name=self.name or None).spec
        assert spec is not None
        if self.name:
            layout = clusters.find_running(self.name)
            with cleaning_up(layout, say) if self._creates_objects else contextlib.nullcontext():
                yield layout
            return
        kind = "an upstream" if spec.upstream else "a realistic"
        say(f"starting {kind} cluster (nodes: {spec.nodes}, zones: {spec.zones})")
        with clusters.open_new_cluster(spec, False, say, audits_pods=self.audits_pods) as layout:
            yield layout

    def _deploy(self, layout: Layout) -> None:
        """Run the setup once for all tests. Raises NotReady, Obstructed and Invalid."""
        self.passwords.learn(dict(os.environ))  # commands inherit it, and may print it
        if self._deployment is None:
            return
        if layout.read()[0].runtime == "process":
            say(f"note: {PLAIN_PROCESSES}; see `k8slite doctor`")
        say(f"deploying {self.title}")
        try:
            in_world(layout, partial(self._deployment.deploy, self.passwords, self.awaits_pods))
        except NotReady as error:
            raise NotReady(f"the setup failed: {error}") from None

    def _run_all(self, tests: Sequence[SuiteTest], layout: Layout, subject: Subject) -> int:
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
            why = self.passwords.hide(str(error))
        finally:
            if self.name and any(e.kind == "rollout" and e.spec for e in tests[: len(rows) + 1]):
                say("rolling back to the original pod template")
                try:
                    in_world(layout, subject.rollback.undo)
                except WorldError as error:
                    say(f"warning: {error}")
        rows += [self.row.not_run(each, Result.INCONCLUSIVE, why) for each in tests[len(rows) :]]
        return self._show(rows, is_interrupted)

    def _run_one(self, test: SuiteTest, layout: Layout, subject: Subject) -> Row:
        """Run a test. Raises NotReady or Invalid if an earlier test has left the pods broken."""
        if test.skipped:
            return self.row.not_run(test, Result.SKIPPED, test.skipped)
        try:
            in_world(layout, subject.wait_until_serving)
            experiment = plan(scenario_of(test.name, test.spec), name=layout.read()[0].name)
            # Deleting objects between tests would disturb the software, so the suite does it last.
            experiment = attrs.evolve(experiment, command=self._command([test.kind]), keep=True)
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
    def _sensitive(self) -> Sequence[Any]:
        """The flags of this suite that may contain passwords."""
        return ()

    @cached_property
    def passwords(self) -> Passwords:
        return Passwords(*self._sensitive, *self.commands)

    def _command(self, kinds: Sequence[str]) -> str:
        return shlex.join([*map(self.passwords.hide, self.words), "--only", ",".join(kinds)])

    def _show(self, rows: Sequence[Row], is_interrupted: bool = False) -> int:
        setup = attrs.evolve(self._findings, expected=())
        command = self._command(self.kinds)
        results = Results(self.title, command, rows, is_interrupted, self.row, setup)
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

    def _save(self, tests: Sequence[SuiteTest], directory: Path) -> int:
        files = {directory / f"{each.name}.yaml": each for each in tests if not each.skipped}
        setup: dict[str, Any] = {}
        copies = {}
        if self._deployment:
            setup = {"cluster": self._cluster, **self._deployment.as_fields(directory)}
            copies = {directory / name: copy for name, copy in self._deployment.copies().items()}
        for path in filter(os.path.lexists, [*files, *copies]):
            raise Invalid(f"--save would overwrite {path}: delete it, or choose another directory")
        for line in self._findings.lines():
            say(line)
        for path, copy in copies.items():
            self._write(path, copy)
        for test in (each for each in tests if each.skipped):
            say(f"{test.name} is skipped: {test.skipped}")
        for path, test in files.items():
            self._write(path, _document(test.name, {**setup, **test.spec}))
            flags = ["--name", self.name] if self.name else []
            print(shlex.join(["k8slite", "chaos", "run", str(path), *flags]))
        return 0 if files else Result.INCONCLUSIVE.exit_code

    def _write(self, path: Path, document: Mapping[str, Any]) -> None:
        text, messages = saved_text(document, self.passwords, str(path))
        for message in messages:
            say(message)
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text, encoding="utf-8")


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
