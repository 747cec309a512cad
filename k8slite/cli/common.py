"""Shared by the commands: common flags, and access to the cluster."""

from __future__ import annotations

import argparse
import contextlib
import os
import sys
from collections.abc import Callable
from typing import Any, Final

from k8slite.cli.output import CommandFailed
from k8slite.cluster.control_socket.running_code import why_outdated
from k8slite.cluster.settings.spec import ClusterSpec
from k8slite.cluster.state.layout import Layout, find, known
from raftkv.base.cli.parser import Parser

DEFAULT_NAME: Final = "local"


def add_command(
    commands: Any,
    name: str,
    words: str,
    run: Callable[[argparse.Namespace], int],
    description: str = "",
) -> Parser:
    """Add a subcommand.

    `words` is its summary in the command list, and also its help text if there is no `description`.
    """
    parser: Parser = commands.add_parser(
        name,
        help=words,
        description=description or f"{words[0].upper()}{words[1:]}.",
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.set_defaults(run=run)
    return parser


def add_name(parser: argparse.ArgumentParser) -> argparse.ArgumentParser:
    parser.add_argument(
        "--name", default=DEFAULT_NAME, help="name of the cluster (default: %(default)s)"
    )
    return parser


def add_output(parser: argparse.ArgumentParser) -> argparse.ArgumentParser:
    parser.add_argument(
        "-o",
        "--output",
        choices=("table", "json"),
        default="table",
        help="output format (default: table)",
    )
    return parser


def existing(name: str) -> Layout:
    """The files of an existing cluster. Raises CommandFailed."""
    layout = find(name)
    if not layout.exists():
        others = ", ".join(other for other, _ in known())
        raise CommandFailed(
            f"there is no cluster {name!r}"
            + (f"; there are {others}" if others else ": create one with `k8slite up`")
        )
    return layout


def running(name: str, *, any_version: bool = False) -> Layout:
    """The files of a running cluster. Raises CommandFailed.

    A cluster that runs another version of k8slite is an error, or with `any_version` only a note.
    """
    layout = existing(name)
    if not layout.is_running():
        raise CommandFailed(f"cluster {name!r} is not running: start it with {start_command(name)}")
    if any_version:
        note_if_outdated(layout)
    elif outdated := why_outdated(layout):
        raise CommandFailed(outdated)
    return layout


def pods_of(spec: ClusterSpec) -> str:
    """How a cluster runs pods: oci pods, no pods."""
    return f"{'no' if spec.runtime == 'none' else spec.runtime} pods"


def start_command(name: str) -> str:
    return f"`k8slite start --name {name}`"


def note_if_outdated(layout: Layout) -> None:
    """Print what to do if the installed code has changed under a running cluster."""
    if outdated := why_outdated(layout):
        with contextlib.suppress(OSError):
            sys.stderr.write(f"note: {outdated}\n")


def add_on_note(layout: Layout) -> str:
    """Return what to tell a user who has started a cluster without the default pod network."""
    return (
        "note: the nodes wait for a network, and are NotReady until an add-on such as Flannel or "
        f"Calico runs on them; the pod range is {layout.read()[1].cluster_cidr}"
    )


def notes_on_files(spec: ClusterSpec) -> list[str]:
    """Return what to tell a user about the machine's files when an existing cluster starts."""
    if not (spec.runs_pods and spec.node_numbers):
        return []
    mounts = (mount for number in spec.node_numbers for mount in spec.mounts_of(number))
    missing = dict.fromkeys(m.host_path for m in mounts if not os.path.exists(m.host_path))
    notes = [f"the mount {path} does not exist, so the nodes run without it" for path in missing]
    name = f"--name {spec.name}"
    if spec.runtime == "process":
        notes.append(
            "pods run as plain processes, which can change this machine's files. To move to "
            f"containers on isolated nodes, run `k8slite backup FILE --volumes {name}` and "
            "`k8slite restore FILE --name NEW --runtime oci --isolated-nodes`"
        )
    elif not spec.isolated_nodes:
        notes.append(
            "the nodes share this machine's files, so a hostPath volume can change them. To move "
            f"to isolated nodes, run `k8slite stop {name}` and `k8slite up --detach {name} "
            "--isolated-nodes`, with `--mount DIR` for each directory whose data pods need"
        )
    return notes


def note_if_stopped(name: str) -> None:
    """Print how to start the cluster if it is stopped, for example after a reboot.

    This is for commands that work on a stopped cluster, whose users would otherwise find out only
    when kubectl fails. A running cluster gets the note of `note_if_outdated`.
    """
    layout = find(name)
    note_if_outdated(layout)
    if layout.exists() and not layout.is_running():
        with contextlib.suppress(OSError):
            sys.stderr.write(
                f"note: cluster {name!r} is not running: start it with {start_command(name)}\n"
            )


def ask(name: str, request: dict[str, Any]) -> dict[str, Any]:
    """Send a request to the supervisor; return its response. Raises CommandFailed."""
    from k8slite.cluster.control_socket import control

    # A backup after an upgrade may need faults to be healed. `heal --id` inspects its fault first.
    is_undo = request.get("op") in ("heal", "resume", "inspect")
    try:
        return control.ask(running(name, any_version=is_undo).socket, request)
    except control.NotRunning as error:
        raise CommandFailed(f"cluster {name!r} does not answer: {error}") from error
    except control.Refused as error:
        raise CommandFailed(str(error)) from error
    except TimeoutError as error:
        raise CommandFailed(
            f"the supervisor of cluster {name!r} does not answer: see `k8slite logs supervisor "
            f"--name {name}`, or stop the cluster with `k8slite stop --name {name}`"
        ) from error
