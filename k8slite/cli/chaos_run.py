"""`k8slite chaos run | scenarios | schema`: run or list scenarios, or print their schema."""

from __future__ import annotations

import argparse
import re
from pathlib import Path
from typing import Any, Final

from k8slite.cli import chaos_operator
from k8slite.cli.common import add_command, add_output
from k8slite.cli.output import print_json, print_table
from k8slite.cluster.options.reading import expanded
from k8slite.cluster.settings import egress
from k8slite.cluster.settings.mounts import SYNTAX, with_host_paths
from k8slite.lab.engines import client_names
from raftkv.base.cli.parser import UsageError

RUN: Final = """\
Run chaos experiments: create a cluster, put it under load, inject faults, heal them, and print a
verdict. Each FILE is a scenario file, or the name of a scenario that ships with k8slite.
"""
RUN_EPILOG: Final = """\
examples:
  k8slite chaos run leader-kill --report out      then open out/report.html
  k8slite chaos scenarios leader-kill > my.yaml   a scenario to start from
  k8slite chaos run my.yaml --name local          on a cluster that is running
  k8slite chaos run my.yaml --fast                with short timeouts and hidden failovers
  k8slite chaos run my.yaml --simulate --seeds 0:100
  k8slite chaos run leader-kill --vary controlPlanes=1,3,5 --repeat 3 --report out

exit codes: 0 pass, 1 fail, 2 bad file or usage, 3 inconclusive, 4 internal error
"""
REALISTIC: Final = "use a cluster that fails as a kubeadm HA cluster does (default: {default})"
FAST: Final = "use a cluster that hides failovers and has short timeouts; a PASS may not carry over"
UPSTREAM: Final = "use the real etcd and Kubernetes control plane from the PATH"
UPSTREAM_DIR: Final = "like --upstream, with the programs in this directory"
MOUNT: Final = "share a directory, file or device of this machine with the nodes; may be repeated"
SEED_MAX: Final = 2**63 - 1


def seed_number(text: str) -> int:
    if not re.fullmatch(r"[0-9]{1,19}", text) or int(text) > SEED_MAX:
        raise argparse.ArgumentTypeError(f"{text!r} is not a whole number of at least 0")
    return int(text)


def _seeds(text: str) -> range:
    first, colon, end = text.partition(":")
    if not colon or seed_number(first) >= seed_number(end):
        raise argparse.ArgumentTypeError(f"{text!r} is not a range such as 0:100 (0 to 99)")
    return range(int(first), int(end))


def shard_of(text: str) -> tuple[int, int]:
    """The value of `--shard`."""
    found = re.fullmatch(r"([1-9][0-9]{0,3})/([1-9][0-9]{0,3})", text)
    if not found or int(found[1]) > int(found[2]):
        raise argparse.ArgumentTypeError(
            f"{text!r} is not a shard such as 1/3; shards are numbered from 1"
        )
    return int(found[1]), int(found[2])


def setting(text: str) -> tuple[str, str]:
    """The value of `--set`."""
    name, equals, value = text.partition("=")
    if not name or not equals:
        raise argparse.ArgumentTypeError(f"{text!r} is not NAME=VALUE")
    return name, value


def add_cluster_switch(parser: argparse._ActionsContainer, name: str, words: str) -> None:
    """Add --NAME as the short form of --set NAME=true."""
    parser.add_argument(
        f"--{name}", dest="set", action="append_const", const=(name, "true"), help=words
    )


def mount_of(text: str) -> str:
    """The value of `--mount`, with absolute paths, so that saved scenarios work anywhere."""
    try:
        return with_host_paths(text, expanded)
    except ValueError as error:
        raise argparse.ArgumentTypeError(str(error)) from None


class _AddMount(argparse.Action):
    """Makes --mount the short form of --set mount=, with all values that were given so far."""

    def __call__(self, parser: Any, namespace: Any, values: Any, option_string: Any = None) -> None:
        settings = dict(namespace.set or ())
        settings["mount"] = ",".join(filter(None, (settings.get("mount"), values)))
        namespace.set = list(settings.items())


def add_kind_switches(parser: argparse._ActionsContainer, default: str) -> None:
    """Add --realistic and --fast. `default` says when a cluster is realistic without a flag."""
    kinds = parser.add_mutually_exclusive_group()
    add_cluster_switch(kinds, "realistic", REALISTIC.format(default=default))
    add_cluster_switch(kinds, "fast", FAST)


def _varied(text: str) -> tuple[str, list[str]]:
    name, _, listed = text.partition("=")
    values = [each.strip() for each in listed.split(",")]
    if not name or not all(values):
        raise argparse.ArgumentTypeError(f"{text!r} is not a name with values, as in replicas=3,5")
    if len(set(values)) < len(values):
        raise argparse.ArgumentTypeError(f"{text!r} has a value twice: use --repeat for more runs")
    return name, values


def whole_number(text: str) -> int:
    if not re.fullmatch(r"[1-9][0-9]{0,17}", text):
        raise argparse.ArgumentTypeError(f"{text!r} is not a whole number of at least 1")
    return int(text)


def add_commands(actions: Any) -> None:
    parser = add_command(actions, "run", "run a scenario and print its verdict", _run, RUN)
    parser.epilog = RUN_EPILOG
    add = parser.add_argument
    add(
        "files",
        metavar="FILE",
        nargs="+",
        help="a scenario file, or a name from `k8slite chaos scenarios`",
    )
    add(
        "--report",
        metavar="DIR",
        type=Path,
        help="write report.html, junit.xml, trace.json and journal.jsonl to this directory; "
        "several scenarios get a subdirectory each",
    )
    add("--name", metavar="CLUSTER", help="use this running cluster instead of creating one")
    add("--simulate", action="store_true", help="run a deterministic simulation in virtual time")
    add_kind_switches(parser, "unless the scenario says `fast`")
    add_cluster_switch(parser, "upstream", UPSTREAM)
    add(
        "--upstream-dir",
        metavar="DIR",
        dest="set",
        action="append",
        type=lambda text: ("upstreamDir", str(Path(text).expanduser().absolute())),
        help=UPSTREAM_DIR,
    )
    add("--mount", metavar=SYNTAX, type=mount_of, dest="set", action=_AddMount, help=MOUNT)
    words = "load this image archive or OCI layout before the setup; repeatable"
    add("--load-image", metavar="[NAME=]PATH", action="append", help=words)
    add("--allow-egress", help=egress.HELP, **egress.ARGUMENT)
    seeds = parser.add_mutually_exclusive_group()
    seeds.add_argument(
        "--seed",
        metavar="N",
        type=seed_number,
        help="random seed (default: the scenario's seed; otherwise 0 with --simulate, else random)",
    )
    seeds.add_argument(
        "--seeds",
        metavar="A:B",
        type=_seeds,
        help="simulate seeds A to B-1 on all CPUs, and shrink a failing scenario",
    )
    words = "run only shard K of N of the --seeds; `chaos report` merges the shards"
    add("--shard", metavar="K/N", type=shard_of, help=words)
    add(
        "--set",
        metavar="NAME=VALUE",
        type=setting,
        action="append",
        help="set a scenario parameter, or a cluster field such as controlPlanes",
    )
    add(
        "--vary",
        metavar="NAME=A,B",
        type=_varied,
        action="append",
        help="like --set with several values: run all combinations and compare them",
    )
    add(
        "--repeat",
        metavar="N",
        type=whole_number,
        help="run each combination N times with consecutive seeds, and show the spread",
    )
    add(
        "-j",
        "--jobs",
        metavar="N",
        type=whole_number,
        help="run up to N scenarios, seeds or repeats at once, each on its own cluster "
        "(default: one for each CPU if seeds or repeats are simulated, otherwise 1)",
    )
    add(
        "--keep",
        action="store_true",
        help="after healing, keep the cluster and the scenario's objects",
    )
    add("--dry-run", action="store_true", help="validate the files without running them")
    add("-o", "--output", choices=("text", "json"), default="text", help="default: text")

    words = "list the shipped scenarios, or print one"
    scenarios = add_output(add_command(actions, "scenarios", words, _scenarios))
    scenarios.add_argument(
        "name", metavar="NAME", nargs="?", help="print this scenario, to use as a template"
    )
    parser = add_command(actions, "client", "print a client to adapt to your own store", _client)
    words = f"print this built-in client instead of the template: {', '.join(client_names())}"
    parser.add_argument("name", metavar="NAME", nargs="?", help=words)
    add_command(actions, "schema", "print the JSON Schema of scenario files, for editors", _schema)


def _run(arguments: argparse.Namespace) -> int:
    if arguments.seeds and not arguments.simulate:
        raise UsageError("--seeds needs --simulate: for several real runs, use --repeat")
    if arguments.simulate and (arguments.name is not None or arguments.keep):
        flag = "--keep" if arguments.keep else "--name"
        raise UsageError(f"{flag} is for process clusters, and cannot be combined with --simulate")
    if arguments.name == "":
        raise UsageError("--name is empty: name a running cluster, or leave the flag out")
    if arguments.name and (arguments.jobs or 1) > 1:
        raise UsageError("--jobs must be 1 with --name, because all runs use that cluster")
    is_plan = any(map(chaos_operator.is_plan, arguments.files))
    if arguments.load_image and (arguments.simulate or is_plan):
        what = "an operator's plan" if is_plan else "a simulation"
        raise UsageError(f"--load-image does not apply to {what}")
    if arguments.allow_egress and not is_plan:
        arguments.set = [*(arguments.set or ()), ("allowEgress", arguments.allow_egress)]
    _check_comparison(arguments)
    if arguments.shard and not arguments.dry_run:
        return _run_shard(arguments)
    if is_plan:
        return chaos_operator.repeat(arguments)
    from k8slite.lab.experiments.batch import Batch, UsageProblem

    batch = Batch(
        report=arguments.report,
        name=arguments.name,
        simulate=arguments.simulate,
        seed=arguments.seed,
        seeds=arguments.seeds,
        keep=arguments.keep,
        as_json=arguments.output == "json",
        settings=dict(arguments.set or ()),
        vary=dict(arguments.vary or ()),
        repeat=arguments.repeat,
        jobs=arguments.jobs,
        images={text: _loading_command(text) for text in arguments.load_image or ()},
    )
    try:
        if arguments.dry_run:
            return batch.check(arguments.files)
        from k8slite.lab.experiments.batch_runs import run_batch

        return run_batch(batch, arguments.files)
    except UsageProblem as error:
        raise UsageError(str(error)) from None


def _loading_command(text: str) -> str:
    """The setup command for a value of --load-image. Raises UsageError."""
    import attrs

    from k8slite.grammar.fields import Invalid
    from k8slite.lab.suites.shared.images import ImageArchive

    try:
        archive = ImageArchive.parse(text)
    except Invalid as error:
        raise UsageError(error.message) from None
    if archive.is_stream:
        raise UsageError("each run loads its images again: give --load-image a file, not a pipe")
    return attrs.evolve(archive, path=str(Path(archive.path).absolute())).command


def _run_shard(arguments: argparse.Namespace) -> int:
    from k8slite.grammar.documents import BadFile
    from k8slite.lab.tools.search.seeds import run_shard

    seeds, shard, (file, *more) = arguments.seeds, arguments.shard, arguments.files
    if not (seeds and arguments.report) or arguments.vary or more:
        raise UsageError("--shard needs --seeds, --report and one scenario, and no --vary")
    if seeds.stop - seeds.start < shard[1]:
        raise UsageError(f"--seeds has too few seeds for {shard[1]} shards")
    settings = dict(arguments.set or ())
    as_json = arguments.output == "json"
    try:
        result = run_shard(file, settings, seeds, shard, arguments.report, as_json, arguments.jobs)
    except BadFile as error:
        raise UsageError(str(error)) from None
    return result.exit_code


def _check_comparison(arguments: argparse.Namespace) -> None:
    taken = {name for name, _ in arguments.set or ()}
    for name, _ in arguments.vary or ():
        if name in taken:
            raise UsageError(f"{name} is given twice: put all its values into one --vary")
        taken.add(name)
    if arguments.repeat and arguments.seeds:
        raise UsageError("--seeds already says how often to run: leave out --repeat")
    if arguments.keep and (arguments.vary or arguments.repeat):
        raise UsageError("--keep is for a single run: use --set instead of --vary and --repeat")


def _scenarios(arguments: argparse.Namespace) -> int:
    from k8slite.grammar.fields import unknown
    from k8slite.lab.scenario.files import read_scenario, shipped

    files = shipped()
    if arguments.name is not None:
        if arguments.name not in files:
            raise UsageError(unknown("scenario", arguments.name, files))
        print(files[arguments.name].read_text(), end="")
        return 0
    rows = [(name, read_scenario(path).description) for name, path in files.items()]
    if arguments.output == "json":
        print_json([{"name": name, "description": text} for name, text in rows])
    else:
        print_table(("NAME", "WHAT IT SHOWS"), rows)
    return 0


def _client(arguments: argparse.Namespace) -> int:
    from k8slite.grammar.fields import unknown
    from k8slite.lab.workloads.clients import READY_MADE, TEMPLATE

    if arguments.name is not None and arguments.name not in READY_MADE:
        raise UsageError(unknown("client", arguments.name, READY_MADE))
    path = READY_MADE[arguments.name].path if arguments.name else TEMPLATE
    print(path.read_text(), end="")
    return 0


def _schema(arguments: argparse.Namespace) -> int:
    from k8slite.lab.scenario.format import json_schema

    print_json(json_schema())
    return 0
