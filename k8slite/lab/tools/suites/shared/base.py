"""Deploys the software and runs the ready-made tests, for `chaos service` and `leader`."""

from __future__ import annotations

import contextlib
import os
import shlex
import sys
from abc import ABC, abstractmethod
from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from functools import cached_property, partial
from pathlib import Path
from typing import Any, ClassVar, Protocol, TypeVar

import attrs
import trio

from k8slite.client.errors import REQUEST_ERRORS
from k8slite.cluster.host import requirements
from k8slite.cluster.layout import Layout, find
from k8slite.cluster.spec import ClusterSpec
from k8slite.grammar.fields import Invalid
from k8slite.lab.base.termination import terminating_like_ctrl_c
from k8slite.lab.base.user_code import first_error
from k8slite.lab.experiments.capacity import clusters_max, why_alone
from k8slite.lab.experiments.experiment import PLAIN_PROCESSES, Experiment, plan, problem_of
from k8slite.lab.experiments.progress import run_with_brief_progress, run_with_progress, say
from k8slite.lab.journal.secrets.hiding import Passwords
from k8slite.lab.journal.verdict import Result
from k8slite.lab.scenario.passwords import saved_text
from k8slite.lab.tools.suites.preflight.findings import Findings, Obstructed
from k8slite.lab.tools.suites.preflight.sources import Source, split_names
from k8slite.lab.tools.suites.shared.deployment import Deployment, this_machine
from k8slite.lab.tools.suites.shared.images import ImageArchive, SharedImages, open_shared_images
from k8slite.lab.tools.suites.shared.output import prepare_report, show_check, show_results
from k8slite.lab.tools.suites.shared.parallel import JOBS_PER_CPU, Pool
from k8slite.lab.tools.suites.shared.plans import SuiteTest, document_of, scenario_of
from k8slite.lab.tools.suites.shared.progress import SuiteProgress, capturing_progress
from k8slite.lab.tools.suites.shared.results import Results, Row
from k8slite.lab.tools.suites.shared.rollback import Rollback
from k8slite.lab.tools.suites.shared.waiting import Waiter
from k8slite.lab.workloads import NotReady
from k8slite.lab.world import World, WorldError
from k8slite.lab.worlds.processes import clusters
from k8slite.lab.worlds.processes.tracking import cleaning_up
from k8slite.lab.worlds.processes.world import open_process_world

T = TypeVar("T")
RunTests = Callable[[Sequence[SuiteTest], dict[str, Row], SuiteProgress], None]
"""Runs tests, and stores each result under its name as soon as it has one."""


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
    archives: Sequence[ImageArchive] = ()
    jobs: int | None = None
    is_verbose: bool = False
    _image_warnings: list[str] = attrs.field(factory=list, init=False)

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
        findings = self._deployment.findings if self._deployment else Findings()
        return attrs.evolve(findings, warnings=[*findings.warnings, *self._image_warnings])

    @property
    def _cluster(self) -> dict[str, Any]:
        return (
            {**self.cluster, "nodes": self._deployment.nodes.settings} if self._deployment else {}
        )

    def _needs_ha(self, test: SuiteTest) -> bool:
        """Whether a test needs all control planes of `cluster`. The other tests get one."""
        return False

    def _plan_cluster(self, fields: Mapping[str, Any]) -> Experiment:
        """Choose a cluster that supports the manifests and the loads. Raises Invalid."""
        base = scenario_of("setup", {"cluster": dict(fields), "load": self._loads})
        if self._deployment:
            base = attrs.evolve(base, setup=(self._deployment.manifests,))
        return plan(base, name=self.name or None)

    @cached_property
    def _first_cluster(self) -> Experiment:
        """The cluster on which the tests are planned."""
        return self._plan_cluster(self._cluster)

    @cached_property
    def _why_one_cluster(self) -> str:
        """Why the tests cannot each have a fresh cluster, or ""."""
        if self.jobs and not self.name:
            return ""
        if self.commands or self._creates_objects:
            flag = "--setup" if self.commands else "--work"
            return f"{flag} commands may not be safe to run on several clusters"
        return why_alone(self._first_cluster)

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
        scenario_of("setup", {"cluster": self._cluster, "load": self._loads})
        if self.is_dry_run:
            return show_check(self.row.subject, self.title, self._findings, self.as_json)
        if self.report:
            prepare_report(self.report)
        spec = _spec_of(self._first_cluster)
        limit = self.jobs or clusters_max(JOBS_PER_CPU, is_upstream=bool(spec.upstream))
        with (
            terminating_like_ctrl_c(),
            self._open_images(spec) as images,
            contextlib.ExitStack() as first_cluster,
        ):
            layout = first_cluster.enter_context(self._open_cluster(spec, images))
            try:
                self._deploy(layout)
                subject, tests = self._plan(layout)
            except NotReady as error:
                tests = [SuiteTest(kind, kind) for kind in self.kinds]
                why = self.passwords.hide(str(error))
                return self._show([self.row.not_run(t, Result.INCONCLUSIVE, why) for t in tests])
            if self.save:
                return self._save(tests, self.save)
            if images is None or self._why_one_cluster:
                return self._run_all(tests, partial(self._run_in_turn, layout, subject))
            images.copy_from(layout)
            on_first = partial(self._run_on_deployed, layout, subject)
            on_fresh = partial(self._run_on_fresh, images)
            is_adaptive = self.jobs is None
            pool = Pool(on_first, first_cluster.close, on_fresh, self.row, limit, is_adaptive)
            return self._run_all(tests, partial(self._run_in_parallel, pool))

    @contextlib.contextmanager
    def _open_images(self, spec: ClusterSpec) -> Iterator[SharedImages | None]:
        """Load the archives before any cluster starts, so that a bad one is refused quickly."""
        if self._deployment is None:
            yield None
            return
        if problem := requirements.why_no_start(find(spec.name), spec):
            raise WorldError(f"cluster {spec.name!r} could not be started: {problem}")
        with open_shared_images(uses_user_namespace=spec.user_namespace) as images:
            for archive in self.archives:
                say(f"loading {'standard input' if archive.is_stdin else archive.path}")
                images.load(archive)
            for warning in images.warnings(() if self.commands else self._deployment.images):
                say(f"warning: {warning}")
                self._image_warnings.append(warning)
            yield images

    @contextlib.contextmanager
    def _open_cluster(self, spec: ClusterSpec, images: SharedImages | None) -> Iterator[Layout]:
        if self.name:
            layout = clusters.find_running(self.name)
            with cleaning_up(layout, say) if self._creates_objects else contextlib.nullcontext():
                yield layout
            return
        kind = "an upstream" if spec.upstream else "a realistic"
        say(f"starting {kind} cluster (nodes: {spec.nodes}, zones: {spec.zones})")
        with clusters.open_new_cluster(spec, False, say, audits_pods=self.audits_pods) as layout:
            if images:
                images.copy_to(layout)
            yield layout

    def _deploy(self, layout: Layout) -> None:
        """Run the setup in a new cluster. Raises NotReady, Obstructed and Invalid."""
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

    def _run_all(self, tests: Sequence[SuiteTest], run: RunTests) -> int:
        """Pass the tests that apply to `run`, and show the results even if it ends early."""
        rows = {t.name: self.row.not_run(t, Result.SKIPPED, t.skipped) for t in tests if t.skipped}
        names = [test.name for test in tests]
        why = "the tests were interrupted"
        is_interrupted = False
        progress = SuiteProgress(names, sys.stderr, is_verbose=self.is_verbose)
        try:
            for name in rows:
                progress.finish(name, Result.SKIPPED)
            run([test for test in tests if not test.skipped], rows, progress)
        except KeyboardInterrupt:
            is_interrupted = True
        except (NotReady, Invalid, *REQUEST_ERRORS) as error:
            why = self.passwords.hide(str(error))
        finally:
            progress.close()
        for test in tests:
            rows.setdefault(test.name, self.row.not_run(test, Result.INCONCLUSIVE, why))
        return self._show([rows[name] for name in names], is_interrupted)

    def _run_in_parallel(
        self, pool: Pool, tests: Sequence[SuiteTest], rows: dict[str, Row], progress: SuiteProgress
    ) -> None:
        # The first test gets the first cluster, which has all control planes.
        order = sorted(tests, key=lambda test: (not self._needs_ha(test), -test.estimated_seconds))
        pool.run(order, rows, progress)

    def _run_in_turn(
        self,
        layout: Layout,
        subject: Subject,
        tests: Sequence[SuiteTest],
        rows: dict[str, Row],
        progress: SuiteProgress,
    ) -> None:
        if len(tests) > 1 and not self.name:
            progress.say(
                f"note: the tests share one cluster, because {self._why_one_cluster}; "
                "pass --jobs N to run them in parallel"
            )
        is_broken = has_rolled = False

        def attempt(test: SuiteTest) -> Row:
            nonlocal is_broken
            progress.start(test.name, is_repeat=test.name in rows)
            with capturing_progress(partial(progress.report, test.name)):
                if is_broken:
                    in_world(layout, subject.reset)
                row = self._run_one(test, layout, subject)
            is_broken = row.result is not Result.PASS
            progress.finish(test.name, row.result)
            return row

        try:
            for test in tests:
                has_rolled |= test.kind == "rollout"
                first = rows[test.name] = attempt(test)
                if first.lacked_cpu:
                    rows[test.name] = attempt(test).repeating(first)
            progress.close()
            if is_broken and self.name:  # for the next run
                in_world(layout, subject.reset)
        finally:
            if self.name and has_rolled:
                progress.say("rolling back to the original pod template")
                try:
                    in_world(layout, subject.rollback.undo)
                except WorldError as error:
                    progress.say(f"warning: {error}")

    def _run_on_deployed(
        self, layout: Layout, subject: Subject, test: SuiteTest, started: Callable[[], None]
    ) -> Row:
        started()
        try:
            return self._run_one(test, layout, subject)
        except (NotReady, Invalid) as error:
            return self._row_of_error(test, error)

    def _run_on_fresh(
        self, images: SharedImages, test: SuiteTest, started: Callable[[], None]
    ) -> Row:
        """Start a cluster, deploy the software, run one test, and delete the cluster."""
        fields = self._cluster if self._needs_ha(test) else {**self._cluster, "controlPlanes": 1}
        row = None
        try:
            with self._open_cluster(_spec_of(self._plan_cluster(fields)), images) as layout:
                started()
                self._deploy(layout)
                # The plan depends on where the pods run, so each cluster makes its own.
                subject, tests = self._plan(layout)
                own = next((own for own in tests if own.name == test.name), None)
                if own is None or own.skipped:
                    raise NotReady("the software was deployed differently on this test's cluster")
                row = self._run_one(own, layout, subject)
                say("deleting the cluster")
        except Exception as error:
            if row is None:
                return self._row_of_error(test, error)
            say(f"warning: {problem_of(error)}")
        return row

    def _row_of_error(self, test: SuiteTest, error: Exception) -> Row:
        if isinstance(error, (NotReady, Invalid, Obstructed)):
            return self.row.not_run(test, Result.INCONCLUSIVE, self.passwords.hide(str(error)))
        return self.row.not_run(test, Result.ERROR, self.passwords.hide(problem_of(error)))

    def _run_one(self, test: SuiteTest, layout: Layout, subject: Subject) -> Row:
        """Run a test. Raises NotReady or Invalid if an earlier test has left the pods broken."""
        try:
            in_world(layout, subject.wait_until_serving)
            experiment = plan(scenario_of(test.name, test.spec), name=layout.read()[0].name)
            # Deleting objects between tests would disturb the software, so the suite does it last.
            experiment = attrs.evolve(experiment, command=self._command([test.kind]), keep=True)
            run = run_with_progress if self.is_verbose else run_with_brief_progress
            outcome = run(experiment, self.report and self.report / test.name)
        except (NotReady, Invalid):
            raise
        except Exception as error:
            return self._row_of_error(test, error)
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
        return show_results(results, self.report, self.as_json)

    def _save(self, tests: Sequence[SuiteTest], directory: Path) -> int:
        files = {directory / f"{each.name}.yaml": each for each in tests if not each.skipped}
        setup: dict[str, Any] = {}
        copies = {}
        if self._deployment:
            loads = [archive.command for archive in self.archives]
            setup = {"cluster": self._cluster, **self._deployment.as_fields(directory, loads)}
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
            self._write(path, document_of(test.name, {**setup, **test.spec}))
            flags = ["--name", self.name] if self.name else []
            print(shlex.join(["k8slite", "chaos", "run", str(path), *flags]))
        return 0 if files else Result.INCONCLUSIVE.exit_code

    def _write(self, path: Path, document: Mapping[str, Any]) -> None:
        text, messages = saved_text(document, self.passwords, str(path))
        for message in messages:
            say(message)
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text, encoding="utf-8")


def _spec_of(experiment: Experiment) -> ClusterSpec:
    assert experiment.spec is not None, "suites are never simulated"
    return experiment.spec


def in_world(layout: Layout, work: Callable[[World], Awaitable[T]]) -> T:
    with open_process_world(layout) as world:
        try:
            return trio.run(work, world)
        except BaseExceptionGroup as group:
            raise first_error(group) from None
