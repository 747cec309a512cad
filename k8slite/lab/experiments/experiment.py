"""Plans and runs one experiment: validates the scenario, runs it, and writes the report.

The runner is imported only for a run, so that a dry run is quick.
"""

from __future__ import annotations

import contextlib
import logging
import re
import secrets
import shlex
import tempfile
import traceback
from collections.abc import Callable, Iterable, Mapping, Sequence
from pathlib import Path
from typing import IO, TYPE_CHECKING, Any

import attrs

from k8slite.cluster.settings.spec import ClusterSpec
from k8slite.cluster.state.layout import NoSuchCluster
from k8slite.grammar.documents import BadFile
from k8slite.grammar.fields import Invalid, key_of
from k8slite.lab.base.fast_help import VERDICTS
from k8slite.lab.base.table import extended
from k8slite.lab.base.user_code import as_invalid
from k8slite.lab.checkers import CHECKERS, Checker, judge
from k8slite.lab.faults.values import Fault
from k8slite.lab.faults.vocabulary import FAULTS
from k8slite.lab.journal import Journal, Record, read_journal
from k8slite.lab.journal.secrets.hiding import Passwords
from k8slite.lab.journal.verdict import Result, Verdict
from k8slite.lab.report.directory import JOURNAL, RESULTS, check_report
from k8slite.lab.report.results import write_results
from k8slite.lab.scenario.files import read_scenario, scenario_in
from k8slite.lab.scenario.observer import OBSERVERS, Observer
from k8slite.lab.scenario.origin import is_shipped_only
from k8slite.lab.scenario.parameters import text_of
from k8slite.lab.scenario.passwords import shown_parameters
from k8slite.lab.scenario.plugins import admit
from k8slite.lab.scenario.values import Scenario, WantedCluster
from k8slite.lab.workloads.table import WORKLOADS
from k8slite.lab.workloads.workload import Workload
from k8slite.lab.world import WorldError
from k8slite.lab.worlds.processes import clusters
from k8slite.lab.worlds.processes.without_containers import with_own_pods

if TYPE_CHECKING:
    from k8slite.lab.worlds.processes.series import Series

# The journal has what the clients of the load would complain of.
for _package in ("k8slite", "raftkv"):
    logging.getLogger(_package).addHandler(logging.NullHandler())


@attrs.frozen
class Outcome:
    """The result of an experiment. It is truthy if the experiment passed."""

    verdict: Verdict
    journal: Journal = attrs.field(repr=False)
    report: Path | None
    """The path of report.html, if a report was asked for."""
    cluster: str = ""
    """The name of the cluster, if it is still running."""
    passwords: Passwords = attrs.field(factory=Passwords, kw_only=True, eq=False)
    """What the journal of a real cluster hides, for other files that are saved from the run."""

    def __bool__(self) -> bool:
        return self.verdict.result is Result.PASS

    def __repr__(self) -> str:
        verdict = self.verdict
        told = verdict.headline if self and verdict.caveats else verdict.reason
        return f"<{verdict.name}: {verdict.result}: {told}>"

    @property
    def is_interrupted(self) -> bool:
        """Whether a signal such as Ctrl-C has ended the run early."""
        return self.journal.end is not None and self.journal.end.reason == "interrupted"


@attrs.frozen(kw_only=True)
class Experiment:
    """A validated scenario that is ready to run. Use `plan` to create one."""

    scenario: Scenario
    seed: int
    command: str
    """The command that repeats it."""
    spec: ClusterSpec | None
    """The cluster of real processes to run on; None for a simulation."""
    is_new: bool
    keep: bool
    announces_runtime: bool = True
    """False if the caller has already told the user why pods are plain processes."""
    passwords: Passwords = attrs.field(factory=Passwords, eq=False, repr=False)
    """What its runs hide. Copies share it, so each run knows the Secrets of the earlier ones."""

    def with_seed(self, seed: int) -> Experiment:
        """Return a copy with another seed, and a new cluster name if it creates a cluster."""
        command = re.sub(r"--seed \d+$", f"--seed {seed}", self.command)
        spec = self.spec
        if spec is not None and self.is_new:
            spec = _plan_cluster(self.scenario, self.keep)
        return attrs.evolve(self, seed=seed, command=command, spec=spec)

    def run(
        self,
        report: Path | None = None,
        listeners: Sequence[Callable[[Record], None]] = (),
        series: Series | None = None,
    ) -> Outcome:
        """Run the experiment and its checks. After Ctrl-C, return the outcome so far.

        With a `series`, the cluster stays for its next run, until the series is closed. Raises
        Invalid for a mistake that only the cluster sees, WorldError if there is no cluster, and
        OSError if the report cannot be written.
        """
        if series is None:
            from k8slite.lab.worlds.processes.series import Series

            with Series(is_single=True) as single:
                return self.run(report, listeners, single)
        with _open_journal(report, self.scenario) as file, extended(self.scenario.extensions):
            if self.spec is None:
                from k8slite.lab.worlds.simulation.world import simulate

                simulate(self.scenario, self.seed, file, self.command, listeners)
            else:
                from k8slite.lab.experiments.on_processes import run_on_processes

                run_on_processes(
                    self.scenario,
                    self.spec,
                    series,
                    file,
                    listeners,
                    seed=self.seed,
                    command=self.command,
                    is_new=self.is_new,
                    keep=self.keep,
                    announces_runtime=self.announces_runtime,
                    passwords=self.passwords,
                )
            file.seek(0)
            journal = read_journal(file)
            verdict = judge(journal)
        if report is not None:
            write_results(journal, verdict, report)
        running = self.spec.name if self.spec and (self.keep or not self.is_new) else ""
        page = report and report / RESULTS[0]
        return Outcome(verdict, journal, page, running, passwords=self.passwords)


def _open_journal(
    report: Path | None, scenario: Scenario
) -> contextlib.AbstractContextManager[IO[bytes]]:
    if report is None:
        return tempfile.TemporaryFile()
    files = check_report(report, (load.name for load in scenario.load or ()))
    files.remove(*RESULTS)  # or a run that is killed would seem to have the verdict of the last one
    return files.open(JOURNAL)


def _plan_cluster(scenario: Scenario, keep: bool) -> ClusterSpec:
    spec = clusters.plan_cluster(scenario.cluster, scenario.directory)
    # The user will apply their own manifests to a cluster that is kept.
    spec = spec if keep else with_own_pods(scenario, spec)
    if is_shipped_only(scenario):
        return attrs.evolve(spec, runs_only_shipped=not keep)
    if reason := spec.why_egress_is_open:
        raise Invalid(reason, "spec", "cluster")
    return spec


@as_invalid()
def plan(
    scenario: Scenario,
    file: str = "",
    *,
    name: str | None = None,
    simulate: bool = False,
    seed: int | None = None,
    keep: bool = False,
) -> Experiment:
    """Validate a scenario against the cluster that it will run on, without starting anything.

    `file` is how the command that repeats the run names it. Raises Invalid, NoSuchCluster.
    """
    if simulate and (name or keep):
        raise ValueError("a simulated cluster has no name and cannot be kept")
    for key in map(key_of, attrs.fields(WantedCluster)):
        if name and key in dict(scenario.parameters):
            problem = (
                f"cannot be set for the running cluster {name}: give that setting to "
                "`k8slite up` instead, or leave out --name to get a temporary cluster"
            )
            raise Invalid(problem, "spec", "cluster", key)
    if seed is None:
        seed = scenario.seed
    if seed is None:
        seed = 0 if simulate else secrets.randbelow(1_000_000)
    spec = None
    if simulate:
        from k8slite.lab.worlds.simulation import limits

        limits.check(scenario)
    elif name:
        spec, place = clusters.find_running(name).read()
        clusters.check_options(scenario, spec, place)
        clusters.check(scenario, spec)
        # Saved files name the kind of cluster that they ran on.
        scenario = attrs.evolve(scenario, cluster=scenario.cluster.of_kind(fast=spec.fast))
    else:
        spec = _plan_cluster(scenario, keep)
        clusters.check(scenario, spec)
    flags = ["--simulate"] if simulate else ["--name", name] if name else []
    flags += [word for pair in shown_parameters(scenario) for word in ("--set", "=".join(pair))]
    command = shlex.join(["k8slite", "chaos", "run", file, *flags, "--seed", str(seed)])
    return Experiment(
        scenario=scenario,
        seed=seed,
        command=command if file else "",
        spec=spec,
        is_new=not name,
        keep=keep,
    )


def run_scenario(
    scenario: Scenario | Mapping[str, Any] | str | Path,
    *,
    name: str | None = None,
    simulate: bool = False,
    seed: int | None = None,
    report: str | Path | None = None,
    keep: bool = False,
    parameters: Mapping[str, object] | None = None,
    faults: Iterable[type[Fault]] = (),
    workloads: Iterable[type[Workload]] = (),
    observers: Iterable[type[Observer]] = (),
    checkers: Iterable[type[Checker]] = (),
) -> Outcome:
    """Run a scenario and return its outcome. The arguments mirror `k8slite chaos run`.

    `scenario` is a file, the name of a shipped one, or a mapping: a whole document, or just its
    `spec`. `parameters` is `--set`. `faults`, `workloads`, `observers` and `checkers` are classes
    of your own. A mistake raises BadFile or Invalid. The outcome is true if it has passed:

        assert run_scenario("leader-kill", simulate=True)
    """
    file = str(scenario) if isinstance(scenario, str | Path) else ""
    own = [*admit(faults, FAULTS), *admit(workloads, WORKLOADS)]
    own += [*admit(observers, OBSERVERS), *admit(checkers, CHECKERS)]
    settings = {key: text_of(value) for key, value in (parameters or {}).items()}
    if isinstance(scenario, str | Path):
        scenario = read_scenario(scenario, own, settings)
    elif isinstance(scenario, Mapping):
        header = {"apiVersion": "k8slite.io/v1", "kind": "Scenario"}
        document = {**header, **(scenario if "spec" in scenario else {"spec": scenario})}
        scenario = scenario_in(Path(), document, extensions=own, settings=settings)
    elif settings:
        raise ValueError(
            "a Scenario's parameters are already resolved: pass its file or mapping instead"
        )
    else:
        scenario = attrs.evolve(scenario, extensions=(*scenario.extensions, *own))
    experiment = plan(scenario, file, name=name, simulate=simulate, seed=seed, keep=keep)
    outcome = experiment.run(None if report is None else Path(report))
    if outcome.is_interrupted:
        raise KeyboardInterrupt
    # An assertion that holds prints nothing.
    if outcome and (outcome.verdict.leniencies or outcome.verdict.blocked_egress):
        VERDICTS.warning("PASS %s: %s", outcome.verdict.name, outcome.verdict.headline)
    return outcome


def directory_names(names: Sequence[str]) -> list[str]:
    """Derive a safe, unique directory name from each name."""
    taken: list[str] = []
    for name in names:
        base = re.sub(r"[^\w.-]+", "-", name)[:60].strip(".-") or "scenario"
        candidates = (base, *(f"{base}-{number + 2}" for number in range(len(names))))
        taken.append(next(each for each in candidates if each not in taken))
    return taken


def problem_of(error: Exception) -> str:
    """Describe an error that ended a run. For an internal error, save the traceback to a file."""
    if isinstance(error, WorldError | OSError | BadFile | NoSuchCluster):
        return str(error)
    with tempfile.NamedTemporaryFile("w", prefix="k8slite-", suffix=".txt", delete=False) as file:
        traceback.print_exception(error, file=file)
    return f"a bug in k8slite: {error!r}. The traceback is in {file.name}"
