"""The command line of `kind`. As in kind, messages go to stderr and every error has exit code 1."""

from __future__ import annotations

import argparse
import contextlib
import io
import os
import platform
import re
import sys
from collections.abc import Callable, Sequence
from typing import Any, Final, NamedTuple, NoReturn

from k8slite.cli.kind import clusters, images
from k8slite.cli.main import INTERRUPTED, prepare_process
from k8slite.cli.output import CommandFailed, error_message
from k8slite.cli.version import own_version
from k8slite.cluster.host.environment import add_system_directories
from k8slite.cluster.identity.user_kubeconfig import BadKubeconfig
from k8slite.cluster.settings.spec import InvalidSpec
from k8slite.cluster.state.layout import NoSuchCluster
from raftkv.base.cli.parser import UsageError, seconds

VERSION: Final = "0.30.0"
"""The version of kind whose commands these are. Scripts compare it."""
ARGUMENTS: Final[dict[str, dict[str, Any]]] = {
    "--config": {"metavar": "FILE", "help": "a kind config file; - for standard input"},
    "--image": {"default": "", "help": "ignored with a note, because k8slite nodes have no image"},
    "--retain": {"action": "store_true", "help": "the logs of a failed start are always kept"},
    "--wait": {"type": seconds, "help": "the command always waits until the cluster is ready"},
    "--kubeconfig": {
        "default": "",
        "help": "the kubeconfig to use instead of $KUBECONFIG or ~/.kube/config",
    },
    "--internal": {"action": "store_true", "help": "use the API address that nodes and pods use"},
    "--nodes": {"action": "append", "default": [], "help": "all nodes share their images anyway"},
    "-A --all": {"action": "store_true", "help": "all clusters that kind created"},
    "-A --all-clusters": {"action": "store_true", "help": "list the nodes of all clusters"},
    "names": {"nargs": "*", "metavar": "NAME"},
    "images": {"nargs": "+", "metavar": "IMAGE"},
    "archives": {"nargs": "+", "metavar": "ARCHIVE"},
    "directory": {
        "nargs": "?",
        "metavar": "DIR",
        "help": "output directory (default: a temporary directory)",
    },
}


class Command(NamedTuple):
    run: Callable[[argparse.Namespace], None]
    words: str
    arguments: tuple[str, ...] = ()


def _version(arguments: argparse.Namespace) -> None:
    machine = {"x86_64": "amd64", "aarch64": "arm64"}.get(platform.machine(), platform.machine())
    print(VERSION if arguments.quiet else f"kind v{VERSION} k8slite{own_version()} linux/{machine}")


COMMANDS: Final = {
    "create cluster": Command(
        clusters.create,
        "create a cluster, and make it the current context",
        ("--config", "--image", "--retain", "--wait", "--kubeconfig"),
    ),
    "delete cluster": Command(
        clusters.delete, "delete a cluster and its context", ("--kubeconfig",)
    ),
    "delete clusters": Command(
        clusters.delete_several, "delete several", ("names", "-A --all", "--kubeconfig")
    ),
    "get clusters": Command(clusters.get_clusters, "list the clusters that kind created"),
    "get nodes": Command(clusters.get_nodes, "list the nodes", ("-A --all-clusters",)),
    "get kubeconfig": Command(clusters.get_kubeconfig, "print a kubeconfig", ("--internal",)),
    "export kubeconfig": Command(
        clusters.export_kubeconfig,
        "add a cluster's context to your kubeconfig",
        ("--kubeconfig", "--internal"),
    ),
    "export logs": Command(clusters.export_logs, "write logs into a directory", ("directory",)),
    "load docker-image": Command(
        images.load_images, "load images from docker or podman", ("images", "--nodes")
    ),
    "load image-archive": Command(
        images.load_archives, "load images from archives", ("archives", "--nodes")
    ),
    "version": Command(_version, "print the version"),
}


class _Parser(argparse.ArgumentParser):
    def error(self, message: str) -> NoReturn:
        raise UsageError(f"{message}; see `{self.prog} --help`")


def _common() -> _Parser:
    """Build the parser for the global flags, which may appear anywhere on the command line."""
    parser = _Parser(prog="kind", add_help=False, allow_abbrev=False)
    add = parser.add_argument
    add(
        "-n",
        "--name",
        help="cluster name (default: $KIND_CLUSTER_NAME, the name in the config file, or kind)",
    )
    add("-q", "--quiet", action="store_true", help="print only results and errors")
    add("-v", "--verbosity", "--loglevel", metavar="N", help="changes nothing")
    return parser


def parse(words: Sequence[str]) -> tuple[Command, argparse.Namespace]:
    """Parse a kind command line. Raises UsageError, or SystemExit after printing help."""
    switch = r"(--(?:retain|internal|quiet|all|all-clusters))=(true|false)"
    plain = [m[1] if (m := re.fullmatch(switch, word)) else word for word in words]
    plain = [word for word, given in zip(plain, words, strict=True) if given != f"{word}=false"]
    found, rest = _common().parse_known_args(plain)
    found.name = found.name or os.environ.get("KIND_CLUSTER_NAME", "")
    if rest[:1] == ["help"]:
        rest = [*rest[1:], "--help"]
    name = next((each for each in COMMANDS if rest[: each.count(" ") + 1] == each.split()), None)
    if name is None:
        _without_command(rest)
    command = COMMANDS[name]
    parser = _Parser(
        prog=f"kind {name}", description=command.words, parents=[_common()], allow_abbrev=False
    )
    for flags in command.arguments:
        parser.add_argument(*flags.split(), **ARGUMENTS[flags])
    return command, parser.parse_intermixed_args(rest[name.count(" ") + 1 :], found)


def _without_command(words: list[str]) -> NoReturn:
    listing = "".join(f"\n  kind {name:20}{command.words}" for name, command in COMMANDS.items())
    if words == ["--version"]:
        print(f"kind version {VERSION}")
    elif not words or {"-h", "--help"} & set(words):
        print(f"Manage k8slite clusters with kind's commands:\n{listing}")
    else:
        raise UsageError(f"k8slite's kind has no command {' '.join(words[:2])!r}; it has:{listing}")
    raise SystemExit(0)


def main(words: Sequence[str]) -> int:
    """Run one command; return its exit code."""
    add_system_directories()
    try:
        command, arguments = parse(words)
        with contextlib.redirect_stderr(io.StringIO() if arguments.quiet else sys.stderr):
            command.run(arguments)
        sys.stdout.flush()
    except BrokenPipeError:
        os.dup2(os.open(os.devnull, os.O_WRONLY), 1)  # `kind get clusters | grep -q` has enough
    except (UsageError, CommandFailed, InvalidSpec, NoSuchCluster, BadKubeconfig, OSError) as error:
        sys.stderr.write(f"ERROR: {error_message(error)}\n")
        return 1
    except KeyboardInterrupt:
        return INTERRUPTED
    return 0


if __name__ == "__main__":
    prepare_process()
    sys.exit(main(sys.argv[1:]))
