"""Defines the flags of `raftkv serve`. The command itself is in `raftkv.cli.member`."""

from __future__ import annotations

import argparse
import os
import sys
from collections.abc import Mapping
from typing import Any

from raftkv.base.cli.parser import UsageError, seconds
from raftkv.cli.access_flags import add_access_flags
from raftkv.cli.etcd_flags import DEFAULTS, OWN_ARGUMENTS, add_etcd_flags
from raftkv.cli.flags import add_tls, at_least

DESCRIPTION = """\
Run one member of the store until it gets SIGTERM or SIGINT. Without --peers it is the only one.

Every member of a cluster gets the same --peers: the name and address of each member. Any distinct
names work. If a name ends with a number that no other one ends with, that is its id (m2 has id 2).

A data directory belongs to one member for good. A member that has lost its directory must not start
under its old name: remove it, and add it under a new one (`raftkv member remove`, `member add`).

To join a running cluster: `raftkv member add`, then start the new member with --join and the client
addresses of some members.

etcd's flags can also be given as its variables (ETCD_NAME and so on), or in its --config-file.
Those for tuning that are not listed here are accepted with a warning.

With --tls-ca, clients need a certificate of that CA. Without it, TLS only encrypts. Renewed
files are used without a restart.
"""


class _Store(argparse.Action):
    """Stores a value, and notes in `flags` that it is on the command line."""

    def __call__(
        self,
        parser: argparse.ArgumentParser,
        namespace: argparse.Namespace,
        values: Any,
        option_string: str | None = None,
    ) -> None:
        setattr(namespace, self.dest, values)
        namespace.flags |= {self.option_strings[0].removeprefix("--").replace("-", "_")}


def add_command(commands: Any) -> None:
    parser = commands.add_parser(
        "serve",
        help="run one member",
        description=DESCRIPTION,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    _add_flags(parser)


def _add_flags(parser: argparse.ArgumentParser) -> None:
    parser.register("action", None, _Store)
    parser.set_defaults(run=run, further_etcd_listen=(), flags=frozenset(), other_flags=())
    add = parser.add_argument
    add("--data-dir", metavar="DIR", help="where the log and snapshots are kept (required)")
    add("--name", default="", metavar="NAME", help="the name of this member (default: member-1)")
    add("--peers", default="", metavar="NAME=HOST:PORT,...", help="all members, including this one")
    add(
        "--join",
        default="",
        metavar="HOST:PORT,...",
        help="join the cluster whose members serve clients at these addresses",
    )
    add(
        "--cluster",
        default="raftkv",
        metavar="NAME",
        help="cluster name; members of other clusters are rejected",
    )
    _add_addresses(parser.add_argument_group("addresses"))
    tls = parser.add_argument_group("TLS")
    add_tls(tls, "--tls", "", ", for clients")
    add_tls(tls, "--peer-tls", "", ", between members (default: as for clients)")
    tls.add_argument(
        "--allow-plaintext-peers",
        action="store_true",
        help="also connect to peers that have no TLS; for turning peer TLS off without downtime",
    )
    add_access_flags(parser)
    _add_tuning(parser.add_argument_group("tuning"))
    _add_compaction(parser.add_argument_group("automatic compaction"))
    add_etcd_flags(parser.add_argument_group("etcd's flags"))


def _add_addresses(group: argparse._ArgumentGroup) -> None:
    for flag, default, words in (
        ("--client-listen", "", "listen for clients (default: 127.0.0.1:2379)"),
        ("--peer-listen", "", "listen for other members (default: the address in --peers)"),
        ("--etcd-listen", "", "also serve etcd's v3 API: gRPC, JSON, health and metrics"),
        ("--advertise", "", "address to advertise to clients (default: --client-listen)"),
        (
            "--peer-advertise",
            "",
            "address to advertise to other members, if it differs from --peer-listen",
        ),
        ("--etcd-advertise", "", "address to advertise to etcd clients (default: --etcd-listen)"),
    ):
        group.add_argument(flag, default=default, metavar="HOST:PORT", help=words)


def _add_tuning(group: argparse._ArgumentGroup) -> None:
    add = group.add_argument
    add(
        "--tick",
        type=_tick,
        default=0.1,
        metavar="TIME",
        help="length of a tick, the time between heartbeats of a busy leader (default: 100ms)",
    )
    add(
        "--election-ticks",
        type=at_least(2),
        default=10,
        metavar="N",
        help="election timeout in ticks (default: 10)",
    )
    add(
        "--snapshot-entries",
        type=at_least(1),
        default=DEFAULTS["snapshot_entries"],
        metavar="N",
        help="log entries between two snapshots (default: %(default)s)",
    )
    add(
        "--quota",
        type=at_least(0),
        default=DEFAULTS["quota"],
        metavar="BYTES",
        help="refuse writes that let the store grow beyond this size (default: 2 GiB)",
    )
    add(
        "--campaign",
        action="store_true",
        help="start an election immediately, to speed up the first start",
    )
    add(
        "--unsafe-no-fsync",
        action="store_true",
        help="acknowledge writes before they are on disk: a power failure loses them",
    )
    add(
        "--priority",
        type=at_least(0),
        default=0,
        metavar="N",
        help="take leadership over from a member with a lower priority (default: 0)",
    )
    add(
        "--slow-sync",
        type=seconds,
        default=0.0,
        metavar="TIME",
        help="for experiments: make each sync take this much longer",
    )
    add("--verbose", action="store_true", help="log more")


def _tick(text: str) -> float:
    if seconds(text) < 0.001:
        raise argparse.ArgumentTypeError(f"{text!r} is not a time of at least 1ms")
    return seconds(text)


def _add_compaction(group: argparse._ArgumentGroup) -> None:
    group.add_argument(
        "--auto-compaction-mode",
        choices=("periodic", "revision"),
        default="periodic",
        help="retain history by age or by number of revisions (default: periodic)",
    )
    group.add_argument(
        "--auto-compaction-retention",
        default="0",
        metavar="AMOUNT",
        help="history to retain: a duration such as 30m (a bare number means hours), or a number "
        "of revisions (default: 0, keep all)",
    )


def complete(arguments: argparse.Namespace, environment: Mapping[str, str]) -> list[str]:
    """Add etcd's variables or its file to the arguments. Returns warnings. Raises UsageError."""
    warnings = []
    if arguments.config_file or any(name.startswith("ETCD_") for name in environment):
        from raftkv.cli.etcd_settings import apply_etcd_settings  # here, as YAML takes time

        parser = argparse.ArgumentParser(exit_on_error=False)
        _add_flags(parser)
        warnings = apply_etcd_settings(arguments, environment, parser)
    if arguments.other_flags:
        from raftkv.cli.etcd_settings import check_other_flags

        warnings += check_other_flags(arguments.other_flags)
    if not arguments.data_dir:
        raise UsageError("--data-dir is required: say where the log and snapshots are kept")
    for flag, own in OWN_ARGUMENTS.items():
        if {flag.replace("-", "_"), own} <= arguments.flags:
            warnings.append(f"--{flag} and --{own.replace('_', '-')} set the same: give only one")
    for flag, certificate, ca in (
        ("client-cert-auth", arguments.tls_cert, arguments.tls_ca),
        ("peer-client-cert-auth", arguments.peer_tls_cert, arguments.peer_tls_ca),
    ):
        asked = getattr(arguments, flag.replace("-", "_"))
        if asked == "true" and not certificate:
            files = "--peer-cert-file" if flag.startswith("peer") else "--cert-file"
            raise UsageError(f"--{flag} needs TLS, or anybody could connect: give {files}")
        if asked == "false" and ca:
            warnings.append(f"{flag}=false has no effect: as in etcd, a trusted CA implies it")
    return warnings


def run(arguments: argparse.Namespace) -> int:
    from raftkv.cli import member  # here, so that other commands start quickly

    for warning in complete(arguments, os.environ):
        sys.stderr.write(f"raftkv: warning: {warning}\n")
    return member.run(arguments)
