"""`k8slite chaos service`: run the ready-made availability tests on an HTTP Service."""

from __future__ import annotations

import argparse
import sys
from pathlib import Path
from typing import Any, Final

from k8slite.cli.chaos_run import whole_number
from k8slite.cli.common import add_command
from k8slite.cli.output import UsageError, print_json
from raftkv.base.cli.parser import seconds

TESTS: Final = ("crash", "node", "zone", "dependency", "drain", "rollout")
DESCRIPTION: Final = """\
Test whether an HTTP Service stays available, and name the cause of each failure. Use -f to deploy
it into a temporary realistic cluster, or --name to test it in a running cluster.

  crash        Does the service stay up when one pod crashes?
  node, zone   Does it serve again once Kubernetes has noticed the loss?
  dependency   Does it recover, without restarts, from an outage of each --depends-on Service?
  drain        Does a node drain drop requests, or never finish?
  rollout      Does a rolling update drop requests?
"""
EPILOG: Final = """\
examples:
  k8slite chaos service default/web -f web.yaml --report out
  k8slite chaos service shop/api -f overlays/prod --path /orders --depends-on db
  k8slite chaos service default/web --name local --only rollout,drain

exit codes: 0 pass, 1 fail, 2 bad file or usage, 3 inconclusive, 4 internal error
"""
LOAD_FLAGS: Final = ("path", "method", "body", "status", "rate", "timeout")
RATE_MIN: Final = 5.0
"""With fewer requests per second, a test would miss an outage or have too few to judge."""


def _tests(text: str) -> list[str]:
    from k8slite.grammar.fields import unknown

    for name in (names := text.split(",")):
        if name not in TESTS:
            raise argparse.ArgumentTypeError(unknown("test", name, TESTS))
    return names


def _header(text: str) -> tuple[str, str]:
    name, colon, value = text.partition(":")
    if not colon:
        raise argparse.ArgumentTypeError("write a header as 'NAME: VALUE'")
    return name, value.strip()


def add_commands(actions: Any) -> None:
    words = "test a web service's availability, without a scenario"
    parser = add_command(actions, "service", words, _run, DESCRIPTION)
    parser.epilog = EPILOG
    add = parser.add_argument
    add(
        "service",
        metavar="NAMESPACE/NAME",
        help="the Service; add :PORT unless it is the first port",
    )
    words = "deploy this manifest, directory or kustomization; repeatable"
    add("-f", "--filename", metavar="PATH", action="append", help=words)
    words = "run this first in the temporary cluster, such as `helm install`; repeatable"
    add("--setup", metavar="COMMAND", action="append", help=words)
    add(
        "--nodes",
        metavar="N",
        type=whole_number,
        help="nodes of the temporary cluster (default: 4)",
    )
    add(
        "--zones",
        metavar="N",
        type=whole_number,
        help="zones of the temporary cluster (default: 3)",
    )
    add("--name", metavar="CLUSTER", help="test the Service in this running cluster instead")
    add(
        "--only",
        metavar="TEST",
        type=_tests,
        nargs="+",
        action="extend",
        help="run only these tests",
    )
    words = "a Service that it needs, as [NAMESPACE/]NAME; repeatable"
    add("--depends-on", metavar="SERVICE", action="append", help=words)
    add("--path", help="the URL path to request (default: /)")
    add("--method", type=str.upper, help="the HTTP method (default: GET)")
    add(
        "-H",
        "--header",
        type=_header,
        action="append",
        help="a header, as 'NAME: VALUE'; repeatable",
    )
    add("--body", metavar="TEXT", help="the request body")
    words = "an expected status code; repeatable (default: any below 400)"
    add("--status", metavar="CODE", type=int, action="append", help=words)
    add("--keep-alive", action="store_true", help="reuse connections")
    add("--rate", metavar="N", type=float, help="requests per second (default: 20)")
    words = "how long to wait for each response (default: 5s)"
    add("--timeout", metavar="TIME", type=seconds, help=words)
    words = "write report.html and junit.xml to this directory, and a subdirectory for each test"
    add("--report", metavar="DIR", type=Path, help=words)
    add(
        "--save",
        metavar="DIR",
        type=Path,
        help="write each test as a scenario file instead of running it",
    )
    add("-o", "--output", choices=("text", "json"), default="text", help="default: text")


def _check(arguments: argparse.Namespace) -> None:
    given = [f"--{e}" for e in ("filename", "setup", "nodes", "zones") if getattr(arguments, e)]
    if arguments.name and given:
        raise UsageError(
            f"{given[0]} is for a temporary cluster, and cannot be combined with --name"
        )
    if not (arguments.name or arguments.filename or arguments.setup):
        raise UsageError("give the service's manifests with -f, or its running cluster with --name")
    if arguments.save and (arguments.report or arguments.output == "json"):
        raise UsageError("--save runs no test, so it cannot be combined with --report or -o json")
    if arguments.rate is not None and arguments.rate < RATE_MIN:
        raise UsageError(f"--rate must be at least {RATE_MIN:g}, or short outages would be missed")
    for flag in ("report", "save"):
        if (path := getattr(arguments, flag)) and path.is_file():
            raise UsageError(f"--{flag} {path}: this is a file, not a directory")


def _load(arguments: argparse.Namespace) -> dict[str, Any]:
    """Translate the flags into the options of an `http` load."""
    from k8slite.grammar.fields import duration_text

    load = {key: getattr(arguments, key) for key in ("service", *LOAD_FLAGS)}
    if arguments.timeout is not None:
        load["timeout"] = duration_text(arguments.timeout)
    load |= {
        "headers": dict(arguments.header or ()) or None,
        "keepAlive": arguments.keep_alive or None,
    }
    return {key: value for key, value in load.items() if value is not None}


def _words(arguments: argparse.Namespace) -> list[str]:
    """Rebuild the command, without the flags that select tests and outputs."""
    words = ["k8slite", "chaos", "service", arguments.service]
    for key in ("filename", "setup", "nodes", "zones", "name", "depends_on", "header", *LOAD_FLAGS):
        given = getattr(arguments, key) or []
        for value in given if isinstance(given, list) else [given]:
            words += [
                f"--{key.replace('_', '-')}",
                ": ".join(value) if key == "header" else str(value),
            ]
    return [*words, "--keep-alive"] if arguments.keep_alive else words


def _run(arguments: argparse.Namespace) -> int:
    _check(arguments)
    from k8slite.grammar.fields import Invalid
    from k8slite.lab.experiments.batch import UsageProblem, as_usage_problem
    from k8slite.lab.experiments.experiment import problem_of
    from k8slite.lab.journal.hiding import Passwords
    from k8slite.lab.journal.verdict import Result
    from k8slite.lab.service_tests.suite import Suite
    from k8slite.lab.workloads.table import LOAD
    from raftkv.base.own_files import ForeignFile

    load = _load(arguments)
    nodes = arguments.nodes or max(4, arguments.zones or 0)
    passwords = Passwords(load, *arguments.setup or ())
    try:
        namespace, name, _ = LOAD.read({"http": load}).address
    except Invalid as error:
        flag = {"service": "the Service", "headers": "--header"}.get(str(error.path[1]))
        raise UsageError(
            passwords.hide(f"{flag or f'--{error.path[1]}'}: {error.message}")
        ) from None
    needed = (e.partition(":")[0] for text in arguments.depends_on or () for e in text.split(","))
    zones = arguments.zones or min(3, nodes)
    suite = Suite(
        service=f"{namespace}/{name}",
        load=load,
        kinds=[each for each in TESTS if any(each in some for some in arguments.only or [TESTS])],
        dependencies=list(dict.fromkeys(e if "/" in e else f"{namespace}/{e}" for e in needed)),
        name=arguments.name or "",
        # No test hits the control plane, so more than one would only cost CPU time.
        cluster={"realistic": True, "controlPlanes": 1, "nodes": nodes, "zones": zones},
        commands=arguments.setup or (),
        files=arguments.filename or (),
        report=arguments.report,
        save=arguments.save,
        as_json=arguments.output == "json",
        words=_words(arguments),
    )
    try:
        with as_usage_problem(passwords):
            return suite.run()
    except (Invalid, UsageProblem, ForeignFile) as error:
        raise UsageError(
            passwords.hide(error.message if isinstance(error, Invalid) else str(error))
        ) from None
    except BrokenPipeError:
        raise
    except Exception as error:
        problem = passwords.hide(problem_of(error))
        code = Result.ERROR.exit_code
    print(f"error: {problem}", file=sys.stderr)
    if suite.as_json:
        print_json(
            {"service": suite.service, "result": "error", "exitCode": code, "headline": problem}
        )
    return code
