"""`k8slite chaos search`: look for a schedule of faults that breaks an application."""

from __future__ import annotations

import argparse
import math
from pathlib import Path
from typing import Any, Final

from k8slite.cli import cluster_flags
from k8slite.cli.chaos_run import seed_number, setting, shard_of, whole_number
from k8slite.cli.common import add_command
from k8slite.cli.output import error_message, print_json
from k8slite.cluster.settings.mounts import with_mounts
from k8slite.lab.targets.tasks import KUBERNETES_TASKS
from k8slite.lab.tools.search.fault_kinds import FAIR, IO_ERROR, KINDS
from raftkv.base.cli.parser import UsageError

DESCRIPTION: Final = """\
Run the scenario's setup and load repeatedly with generated faults, and shrink the first failing
run to a short scenario. The scenario needs no steps. Faults target its `apps`, or k8slite's
control plane if it has none. They are injected at random times, during `maintenance` tasks, and
at crash points: the syscalls with which a program changes its files.

A failure is a safety violation, such as a lost write, or a system that does not recover. It is
saved as DIR/failure.yaml, which `k8slite chaos run` replays. To resume an interrupted search, run
the same command again. Ctrl-C during shrinking keeps the smallest failure so far.
"""
EPILOG: Final = """\
examples:
  k8slite chaos search app.yaml --for 10m --report out     then: k8slite chaos run out/failure.yaml
  k8slite chaos search app.yaml --until-covered            try every fault at every crash point
  k8slite chaos search app.yaml --keep-going               continue after the first failure
  k8slite chaos search app.yaml --faults fair,corrupt
  k8slite chaos search leader-kill --simulate --for 1m     look for bugs in k8slite's own store
  k8slite chaos search app.yaml --shard 2/3 --report out/2 then: k8slite chaos report out

exit codes: 0 no failure, 1 failure found, 2 bad file or usage, 3 inconclusive, 4 tool error
"""
USUAL_SECONDS: Final = 600.0
"""The default of --for. It is compared with `is`, to tell it from an explicit 10m."""


def _duration(text: str) -> float:
    from k8slite.grammar.fields import DURATION, Invalid

    try:
        seconds: float = DURATION.read(text)
    except Invalid as error:
        raise argparse.ArgumentTypeError(error.message) from None
    return seconds


def _words(text: str) -> list[str]:
    return [word.strip() for word in text.split(",")]


def add_commands(actions: Any) -> None:
    parser = add_command(
        actions,
        "search",
        "search for a sequence of faults that breaks an application",
        _run,
        DESCRIPTION,
    )
    parser.epilog = EPILOG
    fair = ", ".join([*FAIR, IO_ERROR, *KUBERNETES_TASKS])
    unfair = ", ".join(kind for kind in KINDS if kind not in FAIR)
    add = parser.add_argument
    add("file", metavar="FILE", help="a scenario file, or the name of a built-in scenario")
    add(
        "--for",
        dest="seconds",
        metavar="TIME",
        type=_duration,
        default=USUAL_SECONDS,
        help="stop starting trials after this time (default: 10m; unlimited with --until-covered)",
    )
    add(
        "--until-covered",
        action="store_true",
        help="run until every applicable fault was tried at every crash point; continues an "
        "incomplete search in DIR",
    )
    add("--trials", metavar="N", type=whole_number, help="stop after at most N trials")
    add(
        "--shrink-for",
        metavar="TIME",
        type=_duration,
        default=300.0,
        help="additional time for shrinking a failure (default: 5m)",
    )
    add(
        "--seed",
        metavar="N",
        type=seed_number,
        help="random seed (default: the scenario's seed; otherwise random, or 0 with --shard)",
    )
    add(
        "--report",
        metavar="DIR",
        type=Path,
        help="directory for failure.yaml, report.html and junit.xml (default: NAME-search)",
    )
    add(
        "--faults",
        metavar="A,B",
        type=_words,
        default=["fair"],
        help="the faults to inject. The default, fair, selects those under which a correct system "
        f"keeps its data: {fair}. Also available: {unfair}, and plugin faults",
    )
    add(
        "--no-points",
        action="store_true",
        help="do not inject faults at crash points (syscalls that change files)",
    )
    add(
        "--skip-stages",
        metavar="A,B",
        type=_words,
        action="extend",
        help="skip the crash points of these stages: first-start, load, recovery, catch-up, "
        "shutdown, task (all maintenance tasks), or the name of one task",
    )
    add(
        "--skip-paths",
        metavar="A,B",
        type=_words,
        action="extend",
        help="skip crash points on these files or directories, such as '*.pid,/data/tmp'",
    )
    add(
        "--keep-going",
        action="store_true",
        help="keep searching after a failure, and report each distinct failure once",
    )
    add(
        "--spare-none",
        action="store_true",
        help=f"allow destructive faults ({unfair}) to hit a majority of the replicas",
    )
    add(
        "--allow-data-loss",
        action="store_true",
        help="with --name, let faults and tasks destroy data that the cluster already has",
    )
    add(
        "--shard",
        metavar="K/N",
        type=shard_of,
        default=(1, 1),
        help="run shard K of N; merge the shards' directories with `chaos report`",
    )
    usual = "as in the scenario"
    where = cluster_flags.add_flags(
        parser,
        nodes=usual,
        zones=usual,
        realistic="unless the scenario says `fast`",
        jobs="adapts to CPU load",
    )
    where.add_argument("--simulate", action="store_true", help="use a simulated cluster")
    add(
        "--set",
        metavar="NAME=VALUE",
        type=setting,
        action="append",
        help="set a scenario parameter, or a field of the scenario's cluster",
    )
    add(
        "-o",
        "--output",
        choices=("text", "json"),
        default="text",
        help="output format (default: text)",
    )


def _settings(arguments: argparse.Namespace) -> dict[str, str]:
    """Add the cluster flags to --set, whose values failure.yaml keeps.

    Raises UsageError and BadFile.
    """
    from k8slite.lab.scenario.files import read_scenarios
    from k8slite.lab.scenario.parameters import text_of

    settings = dict(arguments.set or ())
    fields = cluster_flags.given_fields(arguments)
    if not fields:
        return settings
    settings = {field: text_of(value) for field, value in fields.items()} | settings
    (scenario, _), *_ = read_scenarios(arguments.file, settings=settings)
    for key, field in cluster_flags.FIELDS.items():
        value = getattr(scenario.cluster, key)
        if field in fields and not _has_effect(key, fields[field], value):
            raise UsageError(
                f"{cluster_flags.flag_of(key)} would have no effect, because --set or the "
                f"scenario's `parameters` also have `{field}`"
            )
    return settings


def _has_effect(key: str, given: Any, value: Any) -> bool:
    """Whether a cluster's field has a flag's value. --mount adds to the scenario's mounts."""
    return bool(with_mounts(value, given) == value if key == "mount" else given == value)


def _run(arguments: argparse.Namespace) -> int:
    from k8slite.cluster.state.layout import NoSuchCluster
    from k8slite.grammar.documents import BadFile
    from k8slite.grammar.fields import Invalid
    from k8slite.lab.journal.verdict import overall
    from k8slite.lab.tools.search.run import plan_search
    from k8slite.lab.tools.search.terminal import TerminalProgress, summary

    cluster_flags.check_flags(arguments)
    progress = TerminalProgress()
    is_interrupted = False
    try:
        search = plan_search(
            arguments.file,
            seed=arguments.seed,
            report=arguments.report,
            faults=arguments.faults,
            spare_majority=not arguments.spare_none,
            shard=arguments.shard,
            jobs=arguments.jobs,
            simulate=arguments.simulate,
            name=arguments.name,
            parameters=_settings(arguments),
            points=not arguments.no_points,
            keep_going=arguments.keep_going,
            until_covered=arguments.until_covered,
            skip_stages=arguments.skip_stages or (),
            skip_paths=arguments.skip_paths or (),
            allow_data_loss=arguments.allow_data_loss,
        )
    except (BadFile, Invalid, NoSuchCluster) as error:
        raise UsageError(str(error)) from None
    except OSError as error:
        raise UsageError(f"--report: {error_message(error)}") from None
    part = search.part
    how = f"continuing after {len(part.trials)} runs" if part.trials else "searching"
    progress.say(f"{part.name}: {how}, seed {part.seed}")
    is_endless = arguments.until_covered and arguments.seconds is USUAL_SECONDS
    seconds = math.inf if is_endless else arguments.seconds
    try:
        search.run(seconds, arguments.shrink_for, arguments.trials or math.inf, progress)
    except Invalid as error:
        raise UsageError(f"{arguments.file}: {error}") from None
    except KeyboardInterrupt:
        is_interrupted = True
    result = search.result
    page = (search.directory / "report.html").absolute()
    progress.say("")
    if arguments.output == "json":
        print_json({**result.to_json(), "report": str(page)})
    else:
        print(summary(result, page))
    return overall([result.result], is_interrupted=is_interrupted).exit_code
