"""The flags with which the suites and the search choose their clusters."""

from __future__ import annotations

import argparse
import os
from collections.abc import Iterable
from typing import Any, Final

import attrs

from k8slite.cli.chaos_run import (
    MOUNT,
    UPSTREAM,
    UPSTREAM_DIR,
    add_kind_switches,
    mount_of,
    whole_number,
)
from k8slite.cluster.options.flags import add_stated_values
from k8slite.cluster.settings import egress
from k8slite.cluster.settings.mounts import SYNTAX, with_mounts
from k8slite.cluster.settings.up_options import UpOptions, Use
from k8slite.grammar.fields import key_of
from raftkv.base.cli.parser import UsageError

FIELDS: Final = {
    f.name: key_of(f) for f in attrs.fields(UpOptions) if Use.IN_SUITES in f.metadata["use"]
}
"""Maps each flag of the temporary cluster to its field in a scenario's `cluster`."""
CAN_BE_FALSE: Final = ("isolated_nodes",)


def _directory(text: str) -> str:
    """Make the path absolute, so that saved scenarios and printed commands work anywhere."""
    path = os.path.expanduser(text)
    if not os.path.isdir(path):
        raise argparse.ArgumentTypeError(f"{text!r} is not a directory")
    return os.path.abspath(path)


def add_flags(
    parser: argparse.ArgumentParser, *, nodes: str, zones: str, realistic: str, jobs: str
) -> argparse._MutuallyExclusiveGroup:
    """Add the flags, given the words for their defaults. Returns the alternatives to --name."""
    group = parser.add_argument_group("cluster")
    add = group.add_argument
    words = f"nodes of the temporary cluster (default: {nodes})"
    add("--nodes", metavar="N", type=whole_number, help=words)
    words = f"zones of the temporary cluster (default: {zones})"
    add("--zones", metavar="N", type=whole_number, help=words)
    words = "pod runtime of the temporary cluster, as for `up` (default: containers)"
    add("--runtime", metavar="KIND", help=words)
    add_kind_switches(group, realistic)
    add("--upstream", action="store_true", help=UPSTREAM)
    add("--upstream-dir", metavar="DIR", type=_directory, help=UPSTREAM_DIR)
    words = (
        "give each node its own root file system and process 1 (default: true for containers; "
        "--isolated-nodes=false lets pods change this machine's files)"
    )
    add("--isolated-nodes", action="store_const", const=True, help=words)
    add_stated_values(group, "isolated_nodes")
    add("--mount", metavar=SYNTAX, type=mount_of, action="append", help=MOUNT)
    words = "leave the pod network to an add-on, which the setup installs"
    add("--disable-default-cni", action="store_true", help=words)
    add("--allow-egress", help=egress.HELP, **egress.ARGUMENT)
    words = f"run up to N tests at once, each on its own cluster (default: {jobs})"
    add("-j", "--jobs", metavar="N", type=whole_number, help=words)
    where = group.add_mutually_exclusive_group()
    words = "use this running cluster instead of a temporary one"
    where.add_argument("--name", metavar="CLUSTER", help=words)
    return where


def check_flags(arguments: argparse.Namespace, temporary: Iterable[str] = FIELDS) -> None:
    """Raise UsageError if --name would leave --jobs or a `temporary` flag without effect."""
    if not arguments.name:
        return
    for key in temporary:
        if is_given(arguments, key):
            raise UsageError(
                f"{flag_of(key)} is for a temporary cluster, and cannot be combined with --name"
            )
    if (arguments.jobs or 1) > 1:
        raise UsageError("--jobs must be 1 with --name, because all tests use that cluster")


def given_fields(arguments: argparse.Namespace) -> dict[str, Any]:
    """Translate the flags that were given into fields of a scenario's `cluster`."""
    given = {FIELDS[key]: getattr(arguments, key) for key in FIELDS if is_given(arguments, key)}
    if "mount" in given:
        given["mount"] = with_mounts("", ",".join(given["mount"]))
    return given


def is_given(arguments: argparse.Namespace, key: str) -> bool:
    """Whether the user has given a flag. Only the switches that default to true can be false."""
    value = getattr(arguments, key)
    return value is not None if key in CAN_BE_FALSE else bool(value)


def flag_of(key: str) -> str:
    return f"--{key.replace('_', '-')}"
