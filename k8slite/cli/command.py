"""`k8slite COMMAND`: parses the command line, and prints errors as one sentence.

Exit codes: 0 success; 1 failure, explained on stderr; 2 wrong command line; 3 the cluster is
stopped (`status`); 130 interrupted.
"""

from __future__ import annotations

import argparse
import contextlib
import os
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import Any, Final

from k8slite import pinned_code
from k8slite.cli import (
    backup,
    bench,
    chaos,
    cloud,
    dashboard,
    demo,
    describe,
    doctor,
    end,
    envtest,
    images,
    kind_launcher,
    logs,
    node,
    operate,
    proxy,
    repair,
    status,
    store,
    trash,
    up,
    version,
)
from k8slite.cli.common import DEFAULT_NAME
from k8slite.cli.examples import ARGUMENTS
from k8slite.cli.help_groups import group_commands
from k8slite.cli.output import CommandFailed, error_message
from k8slite.cli.spellings import add_spellings
from k8slite.cli.verdict_commands import INTERNAL_ERROR, gives_verdict
from k8slite.cluster.host.environment import add_system_directories
from k8slite.cluster.settings.egress import keeping_operands
from k8slite.cluster.settings.spec import InvalidSpec
from k8slite.cluster.state.layout import NoSuchCluster, find, home
from raftkv.base.atomic_files import FULL
from raftkv.base.cli import completion
from raftkv.base.cli.guidance import add_examples
from raftkv.base.cli.parser import Parser, UsageError

GROUPS: Final = {
    "get started": "demo doctor up status down",
    "test and observe": "chaos dashboard logs node store bench",
    "manage clusters": "list start stop restart scale wait describe kubeconfig image",
    "back up and repair": "backup restore trash repair remove replace",
    "use with other tools": "kind envtest completion",
}
LONG_RUNNING: Final = ("chaos run", "chaos search", "chaos operator", "chaos matrix", "dashboard")
"""Commands that may outlast an upgrade of k8slite, and therefore pin their code."""
EPILOG: Final = """\
examples:
  k8slite demo                       see a chaos test from start to finish
  k8slite up --detach                start 3 control planes and 2 nodes
  k8slite chaos kill raft-leader     kill the store's leader
  k8slite status                     see which member took over
  k8slite down                       delete the cluster
  k8slite bench quorum --sizes 3,5   measure both sizes, to choose a Raft quorum

Run `k8slite COMMAND --help` for a command's options.
To use kubectl, paste the `export KUBECONFIG=...` line that `up` prints.
Clusters are stored in $K8SLITE_HOME (default: ~/.local/share/k8slite).
Only the shim from `k8slite kind` changes ~/.kube.
"""


class _Version(argparse.Action):
    """Like argparse's own, but finds out the version only when it is asked for."""

    def __call__(self, parser: argparse.ArgumentParser, *_: Any) -> None:
        print(f"k8slite {version.own_version()}")
        parser.exit()


def parser(called: str = "bench") -> argparse.ArgumentParser:
    """Build the parser for all commands.

    The `chaos` and `bench` subcommands are slow to import, so they are added only if `called`
    names them. "bench" adds both.
    """
    made = Parser(
        prog="k8slite",
        description="Run a highly available Kubernetes cluster on this machine, and break it.",
        epilog=EPILOG,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    made.add_argument("--version", action=_Version, nargs=0, help="show the version and exit")
    commands = made.add_subparsers(title="commands", metavar="COMMAND")
    for group in (up, end, operate, repair, status, describe, logs, node, store, backup, trash):
        group.add_commands(commands)
    chaos.add_commands(commands, called=called in ("bench", "chaos"))
    for group in (dashboard, cloud, images, proxy, kind_launcher, envtest, doctor, demo, version):
        group.add_commands(commands)
    bench.add_commands(commands, called=called == "bench")
    completion.add_command(commands, "k8slite")
    add_examples(made, ARGUMENTS)
    group_commands(made, commands, GROUPS, rest="other commands", rare=("cloud", "proxy"))
    add_spellings(made)
    return made


def _open_standard_streams() -> None:
    """Reopen closed standard streams (`>&-`) on /dev/null, so no other file reuses their fds."""
    for number, name in ((0, "stdin"), (1, "stdout"), (2, "stderr")):
        if getattr(sys, name) is None:
            fd = os.open(os.devnull, os.O_RDWR)
            if fd != number:
                os.dup2(fd, number)
                os.close(fd)
            setattr(sys, name, open(number, "w" if number else "r"))  # noqa: SIM115  # for good


def main(arguments: Sequence[str] | None = None) -> int:
    """Run one command; return its exit code. `main.py` handles KeyboardInterrupt."""
    _open_standard_streams()
    add_system_directories()
    if completion.is_asked():
        from k8slite.cli.completion import values

        completion.answer(parser(completion.typed_command()), values)
    words = sys.argv[1:] if arguments is None else arguments
    made = parser(words[0] if words else "")
    parsed = made.parse_args(keeping_operands(words))
    if not hasattr(parsed, "run"):
        made.print_help(sys.stderr)
        return 2
    failed = INTERNAL_ERROR if gives_verdict(words) else 1
    try:
        if arguments is None and " ".join(words).startswith(LONG_RUNNING):
            pinned_code.pin(pinned_code.scan(), "run this command again")
        code: int = parsed.run(parsed)
        sys.stdout.flush()
        return code
    except (UsageError, InvalidSpec) as error:
        sys.stderr.write(f"error: {error}\n")
        return 2
    except (CommandFailed, NoSuchCluster) as error:
        _explain_failure(str(error), parsed)
        return failed
    except BrokenPipeError:
        os.dup2(os.open(os.devnull, os.O_WRONLY), 1)  # `k8slite logs | head` has seen enough
        return failed if gives_verdict(words) else 0
    except OSError as error:
        _explain_failure(error_message(error), parsed)
        return failed
    except ExceptionGroup as group:
        if (expected := group.subgroup(_is_expected)) is None:
            raise
        from raftkv.base.nursery import first_leaf

        _explain_failure(error_message(first_leaf(expected)), parsed)
        return failed


def _is_expected(error: BaseException) -> bool:
    is_full = isinstance(error, OSError) and error.errno in FULL
    return is_full or isinstance(error, pinned_code.CodeChanged)


def _explain_failure(message: str, parsed: argparse.Namespace) -> None:
    """Print an error, and name any full disk that the command writes to.

    A full disk often shows only in its effects, such as a component that ends without a word.
    """
    import tempfile

    from k8slite.cluster.host.file_systems import why_full

    places = [value for value in vars(parsed).values() if isinstance(value, Path)]
    with contextlib.suppress(InvalidSpec):
        places += [find(getattr(parsed, "name", None) or DEFAULT_NAME).root, home()]
    with contextlib.suppress(OSError):
        places.append(Path(tempfile.gettempdir()))
    if (output := Path(os.path.realpath("/proc/self/fd/1"))).is_file():
        places.append(output)
    why = why_full(*places)
    is_told = why.partition(":")[0] in message
    sys.stderr.write(f"error: {message}\n" if is_told else f"error: {message}\n{why}\n")
