"""The flags and the error handling that `chaos service`, `leader` and `database` share."""

from __future__ import annotations

import argparse
import re
import sys
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from k8slite.cli import cluster_flags
from k8slite.cli.output import print_json
from k8slite.cluster.settings.cluster_kind import KIND_OPTIONS, why_no_kind
from raftkv.base.cli.parser import UsageError, seconds

if TYPE_CHECKING:
    from k8slite.lab.suites.shared.base import BaseSuite
    from k8slite.lab.suites.shared.images import ImageArchive

EXIT_CODES: Final = (
    "exit codes: 0 pass, 1 fail, 2 bad file or usage, 3 inconclusive, 4 internal error"
)
TEMPORARY: Final = ("filename", "recursive", "load_image", "setup", *cluster_flags.FIELDS)
"""The flags that describe the temporary cluster."""


def _namespace(text: str) -> str:
    if not re.fullmatch(r"[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?", text):
        raise argparse.ArgumentTypeError(
            "must have at most 63 lower-case letters, digits and dashes"
        )
    return text


def qualified(name: str, arguments: argparse.Namespace) -> str:
    """Put the namespace of -n before a name that has none."""
    return f"{arguments.namespace}/{name}" if arguments.namespace and "/" not in name else name


def add_cluster_flags(
    parser: argparse.ArgumentParser, tests: Sequence[str], nodes: int, named: Sequence[str] = ()
) -> None:
    """Add the flags that say where to test, and which of the `tests` to run.

    The tests in `named` also exist with a suffix, as `rollout-db` does.
    """

    def test_names(text: str) -> list[str]:
        from k8slite.grammar.fields import unknown

        for name in (names := text.split(",")):
            kind, _, suffix = name.partition("-")
            if name not in tests and not (suffix and kind in named):
                raise argparse.ArgumentTypeError(unknown("test", name, tests))
        return names

    add = parser.add_argument
    words = "deploy this file, directory, URL or kustomization, or - for standard input; repeatable"
    add("-f", "--filename", metavar="PATH", action="append", help=words)
    add("-R", "--recursive", action="store_true", help="also read the subdirectories of -f")
    words = "the namespace for manifests and names that have none (default: default)"
    add("-n", "--namespace", type=_namespace, help=words)
    words = "load this image archive or OCI layout, or - for standard input; repeatable"
    add("--load-image", metavar="[NAME=]PATH", action="append", help=words)
    words = "run this first in the temporary cluster, such as `helm install`; repeatable"
    add("--setup", metavar="COMMAND", action="append", help=words)
    words = "apply the patches that an earlier report has in its `fixes` directory"
    add("--fixes", metavar="DIR", type=Path, help=words)
    words = "how long each command and the pods' start may take (default: 2m plus probe delays)"
    add("--setup-timeout", metavar="TIME", type=seconds, help=words)
    add("--dry-run", action="store_true", help="only check the manifests, without a cluster")
    words = "with --name, accept that the tests may destroy data that the cluster already has"
    add("--allow-data-loss", action="store_true", help=words)
    words = "run only these tests"
    add("--only", metavar="TEST", type=test_names, nargs="+", action="extend", help=words)
    jobs = "as many as CPU and memory allow; but with your own commands, all in turn on one cluster"
    cluster_flags.add_flags(
        parser,
        nodes=f"{nodes}, or more if the zones or the pods need them",
        zones="3, but at most one per node",
        realistic="unless --fast",
        jobs=jobs,
    )


def add_output_flags(parser: argparse.ArgumentParser) -> None:
    add = parser.add_argument
    words = "write report.html, junit.xml, summary.md, fixes/ and each test's report there"
    add("--report", metavar="DIR", type=Path, help=words)
    words = (
        "write each test as a scenario file instead of running it; without --name, this still "
        "starts a cluster and deploys into it, because the tests depend on what runs there"
    )
    add("--save", metavar="DIR", type=Path, help=words)
    add("-o", "--output", choices=("text", "json"), default="text", help="default: text")
    add("-v", "--verbose", action="store_true", help="print every step of every test")


def check_flags(arguments: argparse.Namespace, noun: str) -> None:
    """Raise UsageError if the shared flags contradict each other. `noun` is what is tested."""
    cluster_flags.check_flags(arguments, (*TEMPORARY, "fixes"))
    kind = _chosen_kind(arguments)
    if arguments.name and kind:
        raise UsageError(f"--{kind} is for a temporary cluster, and cannot be combined with --name")
    if problem := why_no_kind({**vars(arguments), "fast": kind == "fast"}):
        raise UsageError(problem)
    if not (arguments.name or arguments.filename or arguments.setup):
        raise UsageError(f"give the {noun}'s manifests with -f, or its running cluster with --name")
    if arguments.dry_run and (arguments.name or not arguments.filename):
        raise UsageError("--dry-run checks manifests: give them with -f")
    if arguments.setup_timeout is not None and arguments.setup_timeout <= 0:
        raise UsageError("--setup-timeout must be longer than 0s")
    if arguments.save and (arguments.report or arguments.output == "json"):
        raise UsageError("--save runs no test, so it cannot be combined with --report or -o json")
    for flag in ("report", "save"):
        if (path := getattr(arguments, flag)) and path.is_file():
            raise UsageError(f"--{flag} {path}: this is a file, not a directory")


def _chosen_kind(arguments: argparse.Namespace) -> str:
    """Return "realistic" or "fast" if that flag was given, or else ""."""
    return next((kind for kind in KIND_OPTIONS if kind in dict(arguments.set or ())), "")


def repeated_flags(arguments: argparse.Namespace, own: Iterable[str]) -> Iterator[str]:
    """Rebuild the shared flags and a command's `own`, except those for tests and outputs."""
    if _chosen_kind(arguments) == "fast":
        yield "--fast"
    for key in (*TEMPORARY, "name", "namespace", "setup_timeout", "jobs", "allow_data_loss", *own):
        flag = cluster_flags.flag_of(key)
        given = getattr(arguments, key)
        for value in given if isinstance(given, list) else [given]:
            if value is True:
                yield flag
            elif value is False:
                yield from [f"{flag}=false"] if key in cluster_flags.CAN_BE_FALSE else ()
            elif value is not None:
                yield from (flag, ": ".join(value) if isinstance(value, tuple) else str(value))


def suite_fields(
    arguments: argparse.Namespace, tests: Sequence[str], *, nodes: int, control_planes: int
) -> dict[str, Any]:
    """Translate the shared flags into the fields of a `BaseSuite`."""
    wanted = [test for some in arguments.only or [tests] for test in some]
    kind = _chosen_kind(arguments) or "realistic"
    nodes = arguments.nodes or max(nodes, arguments.zones or 0)
    return {
        "kinds": [test for test in dict.fromkeys([*tests, *wanted]) if test in wanted],
        "name": arguments.name or "",
        "cluster": {
            "upstream" if arguments.upstream or arguments.upstream_dir else kind: True,
            "controlPlanes": control_planes,
            "nodes": nodes,
            "zones": min(3, nodes),
            **cluster_flags.given_fields(arguments),
        },
        "commands": arguments.setup or (),
        "files": arguments.filename or (),
        "namespace": arguments.namespace or "",
        "is_recursive": arguments.recursive,
        "may_add_nodes": not arguments.nodes,
        "setup_timeout": arguments.setup_timeout,
        "is_dry_run": arguments.dry_run,
        "report": arguments.report,
        "save": arguments.save,
        "as_json": arguments.output == "json",
        "archives": _archives(arguments),
        "jobs": arguments.jobs,
        "is_verbose": arguments.verbose,
        "fixes": arguments.fixes,
        "allows_data_loss": arguments.allow_data_loss,
    }


def _archives(arguments: argparse.Namespace) -> list[ImageArchive]:
    """Read --load-image. Raises UsageError."""
    from k8slite.grammar.fields import Invalid
    from k8slite.lab.suites.preflight.sources import split_names
    from k8slite.lab.suites.shared.images import STDIN, ImageArchive

    try:
        archives = [ImageArchive.parse(text) for text in arguments.load_image or ()]
    except Invalid as error:
        raise UsageError(error.message) from None
    paths = [*split_names(arguments.filename or ()), *(archive.path for archive in archives)]
    if archives and sum(path in STDIN for path in paths) > 1:
        raise UsageError("standard input can be read only once: give --load-image a file")
    if arguments.save and any(archive.is_stream for archive in archives):
        raise UsageError("a saved scenario cannot read a pipe again: give --load-image a file")
    return archives


def run_suite(suite: BaseSuite) -> int:
    """Run a suite, and return the exit code. Raises UsageError."""
    from k8slite.grammar.fields import Invalid
    from k8slite.lab.experiments.batch import UsageProblem, as_usage_problem
    from k8slite.lab.experiments.experiment import problem_of
    from k8slite.lab.journal.secrets.known import map_texts
    from k8slite.lab.journal.verdict import Result
    from k8slite.lab.suites.preflight.findings import Obstructed
    from raftkv.base.own_files import ForeignFile

    passwords = suite.passwords
    try:
        with as_usage_problem(passwords):
            return suite.run()
    except Obstructed as error:
        if suite.as_json:
            result = {"result": "error", "exitCode": 2, "headline": error.headline}
            setup = map_texts(error.findings.to_json(), passwords.hide_in_message)
            print_json({suite.row.subject: suite.title, **result, "setup": setup})
        raise UsageError(passwords.hide_in_message(str(error))) from None
    except (Invalid, UsageProblem, ForeignFile) as error:
        raise UsageError(
            passwords.hide_in_message(error.message if isinstance(error, Invalid) else str(error))
        ) from None
    except BrokenPipeError:
        raise
    except Exception as error:
        problem = passwords.hide_in_message(problem_of(error))
        code = Result.ERROR.exit_code
    print(f"error: {problem}", file=sys.stderr)
    if suite.as_json:
        print_json(
            {
                suite.row.subject: suite.title,
                "result": "error",
                "exitCode": code,
                "headline": problem,
            }
        )
    return code
