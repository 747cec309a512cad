"""`k8slite chaos operator`: search an operator for bugs automatically."""

from __future__ import annotations

import argparse
import contextlib
import signal
import sys
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

import attrs

from k8slite.cli.common import add_command
from k8slite.cli.output import print_json
from k8slite.cluster.settings import egress
from raftkv.base.cli.parser import UsageError

if TYPE_CHECKING:
    from k8slite.lab.journal.verdict import Result
    from k8slite.lab.kits.operator.explorer.subject import OperatorSpec

DESCRIPTION: Final = """\
Test an unmodified operator, written in any language, against API faults. k8slite applies the
--workload files in order, waits for the operator to settle after each, and deletes them at the
end. Three fault-free runs record what the operator normally does. k8slite then makes test plans
for each write and event, such as a crash just after it, and runs each plan on a new cluster with
fake nodes.
"""
EPILOG: Final = """\
examples:
  k8slite chaos operator --run 'kopf run op.py -A' --setup crd.yaml --workload a.yaml b.yaml
  k8slite chaos operator --run ./manager --setup config/default --workload config/samples
  k8slite chaos run out/bug-1.yaml      reproduce one bug

exit codes: 0 pass, 1 fail, 2 bad file or usage, 3 inconclusive, 4 internal error
"""


def add_commands(actions: Any) -> None:
    words = "test an operator against API faults"
    parser = add_command(actions, "operator", words, _run, DESCRIPTION)
    parser.epilog = EPILOG
    add = parser.add_argument
    files: dict[str, Any] = {"metavar": "FILE", "nargs": "+", "action": "extend"}
    words = "the command that runs the operator; KUBECONFIG points to the test cluster"
    add("--run", dest="operator", metavar="COMMAND", required=True, help=words)
    add("--setup", **files, help="manifests or kustomizations to apply before the operator starts")
    add("--workload", **files, required=True, help="manifests to apply in order, one per step")
    words = (
        "write report.html, junit.xml, trace.json, journal.jsonl and a file for each bug to this "
        "directory"
    )
    add("--report", metavar="DIR", type=Path, help=words)
    words = "try only these API faults, such as crash-after-write (default: all)"
    add("--only", metavar="NAME", nargs="+", action="extend", help=words)
    words = (
        "how long the operator must be idle to count as settled (default: 2s, or longer if it is "
        "seen to pause)"
    )
    add("--settle", metavar="TIME", help=words)
    words = (
        "how long the operator may take to recover (default: 70s, because kopf retries after a "
        "minute; 15s for an operator that polls)"
    )
    add("--patience", metavar="TIME", help=words)
    words = "do not compare these fields (status.attempts) or objects ('configmaps/log-*')"
    add("--ignore", metavar="PATTERN", nargs="+", action="extend", help=words)
    words = (
        "run the operator as this ServiceAccount, with the roles from --setup (default: "
        "cluster-admin)"
    )
    add("--service-account", metavar="NAMESPACE/NAME", help=words)
    add(
        "--may-exit",
        action="store_true",
        help="restart the operator if it exits, instead of failing",
    )
    add(
        "--directory",
        metavar="DIR",
        help="working directory for the operator and the files (default: the current directory)",
    )
    add("--allow-egress", help=egress.HELP, **egress.ARGUMENT)
    words = "number of plans to run in parallel (default: 3 per CPU)"
    add("-j", "--jobs", metavar="N", type=int, help=words)
    add("-o", "--output", choices=("text", "json"), default="text", help="default: text")


def _run(arguments: argparse.Namespace) -> int:
    from k8slite.grammar.fields import Invalid, record
    from k8slite.lab.faults.options import loosely, options_of
    from k8slite.lab.kits.operator.explorer.subject import OperatorSpec

    values = {**vars(arguments), "run": arguments.operator}
    given = [(each, values[each.attribute]) for each in options_of(OperatorSpec)]
    flags = {each.key: each.attribute.replace("_", "-") for each, _ in given}
    try:
        spec = record(OperatorSpec).read({e.key: loosely(e, v) for e, v in given if v is not None})
    except Invalid as error:
        raise UsageError(f"--{flags[str(error.path[0])]}: {error.message}") from None
    only = [name for names in arguments.only or () for name in names.split(",")]
    jobs = {} if arguments.jobs is None else {"jobs": arguments.jobs}
    return _explore(spec, arguments.output, only=only, report=arguments.report, **jobs).exit_code


def is_plan(file: str) -> bool:
    """Whether a file of `k8slite chaos run` repeats the bug of an operator."""
    from k8slite.grammar.documents import BadFile, read_documents

    try:
        documents = read_documents(Path(file))
    except (OSError, ValueError, BadFile):
        return False
    return any(isinstance(d.data, dict) and d.data.get("kind") == "OperatorPlan" for d in documents)


def repeat(arguments: argparse.Namespace) -> int:
    """Rerun saved operator bugs for `k8slite chaos run`, and return the most severe exit code."""
    from k8slite.grammar.documents import BadFile
    from k8slite.lab.journal.verdict import Result, overall
    from k8slite.lab.kits.operator.explorer.plan_files import read_plan

    for flag in ("name", "simulate", "seed", "keep", "set", "vary", "repeat", "jobs"):
        if getattr(arguments, flag, None) not in (None, False):
            raise UsageError(
                f"--{flag} does not apply to an OperatorPlan, which creates its own clusters"
            )
    files = list(map(Path, arguments.files))
    if not all(map(is_plan, arguments.files)) or (len(files) > 1 and arguments.output == "json"):
        raise UsageError(
            "run an OperatorPlan separately from scenarios; -o json takes only one plan"
        )
    try:
        plans = [(file, *read_plan(file)) for file in files]
    except (BadFile, OSError) as error:
        raise UsageError(str(error)) from None
    results = [Result.PASS]
    for file, spec, plan in () if arguments.dry_run else plans:
        report = arguments.report and arguments.report / (file.stem if len(files) > 1 else "")
        options = {"plans": [plan], "report": report, "file": file}
        spec = attrs.evolve(spec, allow_egress=arguments.allow_egress or spec.allow_egress)
        results.append(_explore(spec, arguments.output, **options))
    return overall(results).exit_code


def _say(line: str) -> None:
    with contextlib.suppress(OSError):
        print("".join(each if each.isprintable() else " " for each in line), file=sys.stderr)


def _explore(spec: OperatorSpec, output: str, **options: Any) -> Result:
    from k8slite.api.status import ApiError
    from k8slite.cluster.launcher.start import CannotStart
    from k8slite.grammar.fields import Invalid
    from k8slite.lab.journal.verdict import Result
    from k8slite.lab.kits.operator.explorer.exploring import Options, explore
    from k8slite.lab.world import WorldError

    signal.signal(signal.SIGTERM, signal.default_int_handler)
    try:
        exploration = explore(spec, Options(say=_say, **options))
    except Invalid as error:
        raise UsageError(f"--{error}") from None
    except ValueError as error:
        raise UsageError(str(error)) from None
    except (CannotStart, WorldError, ApiError, OSError) as error:
        _say(f"error: {error}")
        return Result.ERROR
    if output == "json":
        print_json(exploration.to_json())
    else:
        print(f"\n{exploration.summary(color=True)}")
    return exploration.verdict.result
