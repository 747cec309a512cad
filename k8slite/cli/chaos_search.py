"""`k8slite chaos search`: look for a schedule of faults that breaks an application."""

from __future__ import annotations

import argparse
import math
from pathlib import Path
from typing import Any, Final

from k8slite.cli.chaos_run import seed_number, setting, shard_of, whole_number
from k8slite.cli.common import add_command
from k8slite.cli.output import UsageError, error_message, print_json

__all__ = ["add_commands"]

DESCRIPTION: Final = """\
Look for a failure that nobody has scripted: run the scenario's setup and load under ever new
schedules of faults, and shrink the first that fails. The scenario needs no steps. The faults are
aimed at its `apps`, or without any at k8slite's control plane. They strike at random times, during
`maintenance`, and at each point at which a program changes its files.

A finding is a violation of safety, such as a lost write, or a system that does not recover. It is
written to DIR/failure.yaml, an ordinary scenario. The same command continues a search that was
interrupted. Ctrl-C while shrinking keeps the best so far.
"""
EPILOG: Final = """\
examples:
  k8slite chaos search app.yaml --for 10m --report out     then: k8slite chaos run out/failure.yaml
  k8slite chaos search app.yaml --until-covered            each fault at each point
  k8slite chaos search app.yaml --keep-going               one failure does not hide the next
  k8slite chaos search app.yaml --faults fair,corrupt
  k8slite chaos search leader-kill --simulate --for 1m     look for bugs in k8slite's own store
  k8slite chaos search app.yaml --shard 2/3 --report out/2 then: k8slite chaos report out

exit codes: 0 nothing found, 1 a finding, 2 bad file or usage, 3 inconclusive, 4 error of the tool
"""
INTERRUPTED: Final = 130
USUAL_SECONDS: Final = 600.0
"""The default of --for. Its identity tells it from a limit that was given."""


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
        "look for a schedule of faults that breaks an application",
        _run,
        DESCRIPTION,
    )
    parser.epilog = EPILOG
    add = parser.add_argument
    add("file", metavar="FILE", help="a scenario file, or the name of a shipped one")
    add(
        "--for",
        dest="seconds",
        metavar="TIME",
        type=_duration,
        default=USUAL_SECONDS,
        help="start no trial after this time (default: 10m, or no limit with --until-covered)",
    )
    add(
        "--until-covered",
        action="store_true",
        help="run until each point has had each fault that fits it. It goes on with a search "
        "in DIR that has left some",
    )
    add("--trials", metavar="N", type=whole_number, help="stop after so many, if that comes first")
    add(
        "--shrink-for",
        metavar="TIME",
        type=_duration,
        default=300.0,
        help="how long shrinking may take besides (default: 5m)",
    )
    add(
        "--seed",
        metavar="N",
        type=seed_number,
        help="decides the schedules (default: the scenario's; else random, or 0 with --shard)",
    )
    add(
        "--report",
        metavar="DIR",
        type=Path,
        help="write failure.yaml, report.html and junit.xml there (default: NAME-search)",
    )
    add(
        "--faults",
        metavar="A,B",
        type=_words,
        default=["fair"],
        help="the kinds to use. The default, fair, is kill, restart, pause, partition, delay, "
        "power-loss, slow-disk, io-error, rolling-restart, evict and reschedule. There are also "
        "skew, corrupt, lose-disk and those of plug-ins",
    )
    add(
        "--no-points",
        action="store_true",
        help="aim no faults at the calls of programs on their files",
    )
    add(
        "--skip-stages",
        metavar="A,B",
        type=_words,
        action="extend",
        help="leave out the points of first-start, load, recovery, catch-up, shutdown, of all "
        "tasks (task) or of one by its name",
    )
    add(
        "--skip-paths",
        metavar="A,B",
        type=_words,
        action="extend",
        help="leave out the points on these files or directories, such as '*.pid,/data/tmp'",
    )
    add(
        "--keep-going",
        action="store_true",
        help="search on after a finding, and report each distinct failure once",
    )
    add(
        "--spare-none",
        action="store_true",
        help="let skew, corrupt and lose-disk hit a majority too",
    )
    add(
        "--shard",
        metavar="K/N",
        type=shard_of,
        default=(1, 1),
        help="run part K of N; `chaos report` merges their directories",
    )
    add(
        "-j",
        "--jobs",
        metavar="N",
        type=whole_number,
        help="trials at once, each on its own cluster (default: as many as the machine bears)",
    )
    where = parser.add_mutually_exclusive_group()
    where.add_argument("--simulate", action="store_true", help="run on virtual time")
    where.add_argument("--name", metavar="CLUSTER", help="use this running cluster")
    add(
        "--set",
        metavar="NAME=VALUE",
        type=setting,
        action="append",
        help="set a parameter of the scenario, or a field of its cluster",
    )
    add("-o", "--output", choices=("text", "json"), default="text", help="default: text")


def _run(arguments: argparse.Namespace) -> int:
    from k8slite.cluster.layout import NoSuchCluster
    from k8slite.grammar.documents import BadFile
    from k8slite.grammar.fields import Invalid
    from k8slite.lab.search.run import plan_search
    from k8slite.lab.search.terminal import TerminalProgress, summary

    progress, code = TerminalProgress(), None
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
            parameters=dict(arguments.set or ()),
            points=not arguments.no_points,
            keep_going=arguments.keep_going,
            until_covered=arguments.until_covered,
            skip_stages=arguments.skip_stages or (),
            skip_paths=arguments.skip_paths or (),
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
        code = INTERRUPTED
    result, page = search.result, (search.directory / "report.html").absolute()
    progress.say("")
    if arguments.output == "json":
        print_json({**result.to_json(), "report": str(page)})
    else:
        print(summary(result, page))
    return code or result.exit_code
