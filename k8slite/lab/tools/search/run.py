"""The entry points of the search: validates the options, then starts or resumes a search."""

from __future__ import annotations

import hashlib
import json
import math
import secrets
import shlex
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Final

import attrs

from k8slite.cluster.settings.cluster_kind import asks_realistic, without_kind
from k8slite.grammar.documents import BadFile
from k8slite.grammar.fields import Invalid
from k8slite.lab.base.table import extended
from k8slite.lab.experiments.experiment import Experiment, directory_names, plan
from k8slite.lab.journal.secrets.hashed import hidden_for_hash
from k8slite.lab.objects.older_volumes import describe_loss, refuse_loss
from k8slite.lab.report.directory import check_report, report_files
from k8slite.lab.scenario.files import find_file, read_scenarios, shipped
from k8slite.lab.scenario.format import mapping_of
from k8slite.lab.scenario.parameters import text_of
from k8slite.lab.scenario.passwords import hashed_documents
from k8slite.lab.scenario.values import Scenario, holds_under_any_faults
from k8slite.lab.tools.search.directory import FILE, RUN, STATE, read_part
from k8slite.lab.tools.search.failure_file import secret_parameters
from k8slite.lab.tools.search.fault_kinds import KINDS
from k8slite.lab.tools.search.loop import Progress, Search
from k8slite.lab.tools.search.results import Part, SearchResult
from k8slite.lab.tools.search.scope import Scope
from k8slite.lab.tools.search.subject import asked_kinds, jobs_of, steps_of, subject_of
from k8slite.lab.worlds.processes.clusters import find_running
from k8slite.lab.worlds.processes.data_guard import endangered, read_volume_users

USUAL_SECONDS: Final = 600.0
"""The default for `seconds`. It is compared with `is`, to tell it from an explicit 600."""
OWN_STEPS: Final = (
    "the scenario's steps: the search generates its own, and runs the `maintenance` tasks"
)
BACK_OFF: Final = "the crash back-off: containers restart as soon as their fault ends"
SPELLINGS: Final[Mapping[bool, Sequence[Mapping[str, bool]]]] = {
    True: [{}],
    False: [{"realistic": True}, {"fast": False}, {"fast": False, "realistic": True}],
}
"""How an identity names a fast cluster, and a realistic one. New searches use the first spelling.
Searches of 1.9 and older have any of them, since their clusters were fast unless they said more."""


def identity_of(scenario: Scenario, *flags: object) -> str:
    """Hash the scenario and flags, leaving out passwords and the scenario's location."""
    return _identity(scenario, flags, SPELLINGS[bool(scenario.cluster.fast)][0])


def _identity(scenario: Scenario, flags: Sequence[object], kind: Mapping[str, bool]) -> str:
    document = mapping_of(attrs.evolve(scenario, plugins=(), seed=None))
    if cluster := {**without_kind(document["spec"].pop("cluster")), **kind}:
        document["spec"]["cluster"] = cluster
    hidden = hidden_for_hash(document, hashed_documents(scenario))
    text = json.dumps([hidden, flags], sort_keys=True, default=str)
    return hashlib.sha256(text.encode()).hexdigest()[:16]


def _identities(scenario: Scenario, flags: Sequence[object], *, fast: bool) -> list[str]:
    """List the identities that this search may have been saved with on one kind of cluster."""
    return [_identity(scenario, flags, kind) for kind in SPELLINGS[fast]]


def _interrupted_identity(directory: Path, until_covered: bool) -> str:
    """Return the identity of a saved search that may be resumed, or "". Raises BadFile."""
    report_files(directory).check(STATE)
    earlier = read_part(directory) if (directory / STATE).exists() else None
    return earlier.identity if earlier and (until_covered or not earlier.is_finished) else ""


def plan_search(
    file: str | Path,
    *,
    seed: int | None = None,
    report: str | Path | None = None,
    faults: Sequence[str] = ("fair",),
    spare_majority: bool = True,
    shard: tuple[int, int] = (1, 1),
    jobs: int | None = None,
    simulate: bool = False,
    name: str | None = None,
    parameters: Mapping[str, object] | None = None,
    points: bool = True,
    keep_going: bool = False,
    until_covered: bool = False,
    skip_stages: Sequence[str] = (),
    skip_paths: Sequence[str] = (),
    allow_data_loss: bool = False,
) -> Search:
    """Validate a search without starting it, and load the state of an interrupted search.

    Raises BadFile, Invalid, NoSuchCluster and OSError.
    """
    if not 1 <= shard[0] <= shard[1]:
        raise Invalid(f"there is no shard {shard[0]} of {shard[1]}: shards are numbered from 1")
    if jobs is not None and (jobs < 1 or (name and jobs > 1)):
        raise Invalid(f"--jobs must be {'1 with --name' if name else 'at least 1'}, not {jobs}")
    settings = {key: text_of(value) for key, value in (parameters or {}).items()}
    (written, document), *others = read_scenarios(file, settings=settings)
    if others:
        raise BadFile(f"{file}: the file has {len(others) + 1} scenarios, and a search needs one")
    expect = tuple(filter(holds_under_any_faults, written.expect))
    # The values that a file sets for the one it extends stay in that file.
    scenario = attrs.evolve(written, steps=(), expect=expect, parameters=tuple(settings.items()))
    if scenario.load is None:  # the search times its faults by the requests that succeed
        scenario = attrs.evolve(scenario, background_load=True)
    with extended(scenario.extensions):
        kinds = asked_kinds(faults)
    # Fault kinds added after 1.0 affect the identity only if named explicitly, so that a search
    # begun by 1.0 can still be resumed.
    timed = [kind for kind in kinds if kind in KINDS]
    newer = [kind for kind in kinds if kind in faults and kind not in KINDS]
    hashed = (timed, spare_majority, simulate, *newer, *([] if points else ["no points"]))
    directory = Path(report or f"{directory_names([scenario.name])[0]}-search")
    saved = _interrupted_identity(directory, until_covered)
    was_fast = saved in _identities(scenario, hashed, fast=True)
    if was_fast and not (name or scenario.cluster.realistic):
        scenario = attrs.evolve(scenario, cluster=scenario.cluster.of_kind(fast=True))
    with document.located(), extended(scenario.extensions):
        experiment = plan(scenario, name=name, simulate=simulate, seed=0)
        subject = subject_of(experiment, kinds, spare_majority, points)
    if not any(each.kinds or each.point_kinds or each.routines for each in subject.space.groups):
        raise Invalid(f"none of these faults is possible here. {subject.left_out[0]}")
    if until_covered and (simulate or not points or not scenario.apps):
        raise Invalid(
            "--until-covered needs `apps`, and cannot be combined with --simulate or --no-points"
        )
    loss = ""
    if name:
        users = read_volume_users(find_running(name))
        with extended(scenario.extensions):
            loss = describe_loss(*endangered(users, scenario, steps_of(subject.space)))
        if not allow_data_loss:
            refuse_loss(loss)
            # Pods that only a command creates are unknown yet, so each injection checks again.
            guarded = attrs.evolve(experiment.scenario, protected_uids=users.uids)
            experiment = attrs.evolve(experiment, scenario=guarded)
    scope = Scope((), tuple(skip_stages), tuple(skip_paths), until_covered)
    scope.check([task.name for app in scenario.apps for task in app.maintenance])
    notes = [OWN_STEPS] if written.steps else []
    if _skips_back_off(experiment):
        notes.append(BACK_OFF)
        prompt = attrs.evolve(experiment.scenario, crash_back_off=False)
        experiment = attrs.evolve(experiment, scenario=prompt)
    if cut := [each.name or each.kind for each in written.expect if each not in expect]:
        notes.append(f"{', '.join(cut)} in `expect`: limits and windows assume scripted faults")
    if seed is None:
        seed = scenario.seed
    flags = ["--simulate"] if simulate else ["--name", name] if name else []
    flags += [word for each in secret_parameters(scenario) for word in ("--set", f"{each}=...")]
    is_fast = bool(experiment.scenario.cluster.fast)
    identities = _identities(scenario, hashed, fast=is_fast)
    if was_fast and (name or asks_realistic(without_kind(scenario.cluster.options))):
        identities.append(saved)  # the kind was implied, so 1.9 did not name it
    part = Part(
        name=scenario.name,
        identity=saved if saved in identities else identities[0],
        # Shards are disjoint only if they agree on the seed.
        seed=(0 if shard[1] > 1 else secrets.randbelow(10**6)) if seed is None else seed,
        shard=shard,
        is_simulated=simulate,
        cluster="fast" if is_fast else "realistic",
        subject=subject.name,
        flags=shlex.join(flags),
    )
    given = {
        "--report": directory,
        "--faults": list(faults) != ["fair"] and ",".join(faults),
        "--spare-none": not spare_majority,
        "--keep-going": keep_going,
        "--shard": shard[1] > 1 and f"{shard[0]}/{shard[1]}",
        "--jobs": jobs,
        "--name": name,
        "--allow-data-loss": allow_data_loss,
        "--skip-stages": ",".join(skip_stages),
        "--skip-paths": ",".join(skip_paths),
    }
    part = attrs.evolve(
        part,
        scope=scope.with_groups(subject.space.groups),
        sequel=_resume_command(file, scenario, given),
    )
    path = find_file(file)
    if path.resolve().parent == directory.resolve() and path.match("failure*.yaml"):
        raise Invalid(f"the search would overwrite its own input {file}: choose another --report")
    command = f"{shlex.join(['k8slite', 'chaos', 'run', str(directory / FILE)])} {part.flags}"
    return Search(
        experiment=attrs.evolve(experiment, command=command.strip()),
        subject=subject._replace(left_out=(*subject.left_out, *notes)),
        base=path.stem if shipped().get(path.stem) == path else str(path.absolute()),
        has_cut_expect=bool(cut),
        jobs=(jobs, jobs) if jobs else (1, jobs_of(experiment)),
        directory=directory,
        keep_going=keep_going,
        warning=loss and f"WARNING: with --name {name}, the search's {loss}.",
        part=_continued(part, directory, seed is None, [load.name for load in scenario.loads]),
    )


def _skips_back_off(experiment: Experiment) -> bool:
    """Whether the trials must skip the crash back-off of a realistic cluster.

    A trial crashes a pod dozens of times. The back-off would grow to five minutes, and so fail an
    application that recovers. Kubernetes also restarts a container at once if crashes are rare.
    """
    scenario = experiment.scenario
    is_realistic = experiment.spec is not None and experiment.spec.realistic
    return is_realistic and bool(scenario.apps) and not scenario.crash_back_off


def _resume_command(file: str | Path, scenario: Scenario, flags: Mapping[str, object]) -> str:
    """Build the `--until-covered` command for a search, omitting flags with a false value."""
    words = ["k8slite", "chaos", "search", str(file), "--until-covered"]
    secret = secret_parameters(scenario)
    for flag, value in flags.items():
        if value:
            words += [flag] if value is True else [flag, str(value)]
    for name, value in scenario.parameters:
        words += ["--set", f"{name}={'...' if name in secret else value}"]
    return shlex.join(words)


def _continued(part: Part, directory: Path, any_seed: bool, loads: Sequence[str]) -> Part:
    """Return the saved state if it should be resumed, or else `part`. Raises BadFile, OSError."""
    directory.mkdir(parents=True, exist_ok=True)
    report_files(directory).check(STATE, FILE, "report.html", "junit.xml")
    check_report(directory / RUN, loads)
    if not (directory / STATE).exists():
        return part
    earlier = read_part(directory)
    is_same = (earlier.identity, earlier.shard) == (part.identity, part.shard)
    is_same &= any_seed or earlier.seed == part.seed
    scope = attrs.evolve(part.scope, groups=earlier.scope.groups or part.scope.groups)
    earlier = attrs.evolve(earlier, scope=scope, sequel=part.sequel, cluster=part.cluster)
    if earlier.is_finished:
        has_rest = SearchResult((earlier,), (str(directory),), is_one_shard=True).sequel
        if not (is_same and has_rest and scope.until_covered):
            return part
        return attrs.evolve(earlier, is_finished=False, earlier_runs=len(earlier.trials))
    if not is_same:
        raise BadFile(
            f"{directory} has an interrupted search with another scenario, seed or flags: "
            f"rerun its command to resume, delete {directory / STATE}, or choose another directory"
        )
    return earlier


def search_scenario(
    scenario: str | Path,
    *,
    seconds: float = USUAL_SECONDS,
    trials: int | None = None,
    shrink_seconds: float = 300.0,
    seed: int | None = None,
    report: str | Path | None = None,
    faults: Sequence[str] = ("fair",),
    spare_majority: bool = True,
    shard: tuple[int, int] = (1, 1),
    jobs: int | None = None,
    simulate: bool = False,
    name: str | None = None,
    parameters: Mapping[str, object] | None = None,
    points: bool = True,
    keep_going: bool = False,
    until_covered: bool = False,
    skip_stages: Sequence[str] = (),
    skip_paths: Sequence[str] = (),
    allow_data_loss: bool = False,
) -> SearchResult:
    """Search for a failure as `k8slite chaos search` does, whose flags are the arguments.

    `scenario` is a file, or the name of a shipped one. `seconds` is `--for`. A mistake raises
    BadFile or Invalid. The result is true if nothing was found:

        assert search_scenario("app.yaml", seconds=300, report="out")
    """
    search = plan_search(
        scenario,
        seed=seed,
        report=report,
        faults=faults,
        spare_majority=spare_majority,
        shard=shard,
        jobs=jobs,
        simulate=simulate,
        name=name,
        parameters=parameters,
        points=points,
        keep_going=keep_going,
        until_covered=until_covered,
        skip_stages=skip_stages,
        skip_paths=skip_paths,
        allow_data_loss=allow_data_loss,
    )
    if until_covered and seconds is USUAL_SECONDS:
        seconds = math.inf
    return search.run(seconds, shrink_seconds, math.inf if trials is None else trials, Progress())
