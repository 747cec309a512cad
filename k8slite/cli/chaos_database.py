"""`k8slite chaos database`: fail the leader of a database or broker, and report what was lost."""

from __future__ import annotations

import argparse
import re
import shlex
from pathlib import Path
from typing import Any, Final

from k8slite.cli import chaos_suites
from k8slite.cli.common import add_command
from k8slite.lab import engines
from k8slite.lab.engines.unsupported import advice_about, unsupported_in
from raftkv.base.cli.parser import UsageError, seconds

TESTS: Final = (
    "crash", "replace", "node", "partition", "outage", "power", "disk-loss", "freeze", "drain",
    "operator",
)  # fmt: skip
NODES: Final = 3
ENGINES: Final = {
    name: engine.name
    for engine in engines.ENGINES.values()
    for name in (engine.name, *engine.aliases)
}
TITLES: Final = ", ".join(engine.title for engine in engines.ENGINES.values())
OWN_FLAGS: Final = (
    "engine", "pods", "port", "container", "primary", "service", "sentinel_group", "user",
    "password", "database", "client_env", "max_loss", "max_outage",
    "operator", "failover", "failover_timeout", "client",
)  # fmt: skip
BUILT_IN_FLAGS: Final = ("engine", "service", "sentinel_group")
"""The flags that only the built-in clients can follow."""
DESCRIPTION: Final = f"""\
Test databases and brokers: fail the primary under load, and report the lost writes, the outage, and
the setting that fixes each failure. Use -f to deploy into a temporary realistic cluster. The
members, the primary, the Service, the login and TLS are discovered. On a broker, each test creates
and removes a replicated stream, queue or topic, whose leader counts as the primary.

The engines are {TITLES}.
Compatible servers, such as Valkey and MariaDB, work too. For any other store, adapt the client that
`k8slite chaos client` prints, and pass its command with --client.

  crash       Kill the primary's container, which restarts at once.
  replace     Evict each pod in turn, beginning with the primary.
  node        Cut the power of the primary's node until a replica has taken over.
  partition   Cut off the primary's node, with one client beside the primary.
  outage      Delete all pods at once.
  power       Cut the power of all members' nodes, and bring them back one by one.
  disk-loss   Recreate a follower, and then the primary, with an empty volume.
  freeze      Pause the primary until a replica has taken over.
  drain       Drain the primary's node.
  operator    Kill the operator, or a Sentinel, together with the primary's node.

A test fails if replicated data is lost, the settings promise no loss, the loss grows with a
partition, a configured failover does not happen, or the database does not recover. A bounded loss
of unreplicated writes passes. A broker must also keep the order, but may deliver duplicates.
"""
EPILOG: Final = f"""\
examples:
  k8slite chaos database -f manifests/ --report out
  k8slite chaos database orders-db -f manifests/ --max-loss 0 --max-outage 30s
  k8slite chaos database -f manifests/ --client 'python client.py'
  k8slite chaos database --name local --allow-data-loss --only crash

{chaos_suites.EXIT_CODES}
"""


def _port(text: str) -> int:
    if not (text.isdecimal() and 0 < int(text) < 65536):
        raise argparse.ArgumentTypeError("must be a number from 1 to 65535")
    return int(text)


def _engine(text: str) -> str:
    if title := unsupported_in(text):
        raise argparse.ArgumentTypeError(advice_about(title))
    return text


def _command(text: str) -> str:
    if not text.strip():
        raise argparse.ArgumentTypeError("must be a command, such as 'python client.py'")
    return text


def _client_of(arguments: argparse.Namespace) -> str:
    """The shell command of --client, or "". Raises UsageError."""
    command: str = arguments.client or ""
    for flag in BUILT_IN_FLAGS if command else ():
        if getattr(arguments, flag):
            name = flag.replace("_", "-")
            raise UsageError(
                f"--{name} does not apply to --client, which uses its own pod's server"
            )
    if command and arguments.save:  # a scenario's commands run in the directory of its file
        return f"cd {shlex.quote(str(Path.cwd()))} && {command}"
    return command


def _variable(text: str) -> str:
    if not re.match(r"[A-Za-z_][A-Za-z0-9_.]*=", text):
        raise argparse.ArgumentTypeError("must be NAME=VALUE, such as CLIENT_REPLICAS=1")
    return text


def _built_in_variable(name: str) -> str:
    """Read `acks` as CLIENT_ACKS. Refuse other such settings, which no client would notice."""
    from k8slite.grammar.fields import unknown

    if not name.islower() or name.endswith("_proxy"):
        return name
    variables = (variable for engine in engines.ENGINES.values() for variable in engine.variables)
    known = {variable.removeprefix("CLIENT_").lower(): variable for variable in variables}
    if variable := known.get(name.replace(".", "_")):
        return variable
    raise UsageError(f"--client-env: {unknown('setting', name, known)}")


def add_commands(actions: Any) -> None:
    words = "test databases and brokers for lost writes, without a scenario"
    parser = add_command(actions, "database", words, _run, DESCRIPTION)
    parser.epilog = EPILOG
    add = parser.add_argument
    words = "the StatefulSet or other owner of the database's pods (default: the only database)"
    add("workload", metavar="[NAMESPACE/]WORKLOAD", nargs="?", help=words)
    chaos_suites.add_cluster_flags(parser, TESTS, NODES)
    words = (
        "the most unreplicated or unsynced writes to lose: a number, a time or `bounded` "
        "(default: bounded, or 0 with --client)"
    )
    add("--max-loss", metavar="N|TIME", help=words)
    words = "the longest time without an acknowledged write (default: no limit)"
    add("--max-outage", metavar="TIME", type=seconds, help=words)
    words = "how long to wait until a replica has taken over and gets the writes (default: 3m)"
    add("--failover-timeout", metavar="TIME", type=seconds, help=words)
    words = "test any store through this program, which runs beside each of its pods"
    add("--client", metavar="COMMAND", type=_command, help=words)
    add = parser.add_argument_group("overriding the discovery").add_argument
    add("--engine", type=_engine, choices=ENGINES, help="look only for this engine")
    add("--pods", metavar="SELECTOR", help="the labels of the members, such as app=db")
    add("--port", type=_port, help="the members' port, if the pods do not declare it")
    add("--container", metavar="NAME", help="the container that runs the database")
    add("--primary", metavar="SELECTOR", help="the primary's label, instead of asking the servers")
    add("--service", metavar="NAME[:PORT]", help="the Service that the application writes to")
    add("--sentinel-group", metavar="NAME", help="the name under which Sentinel monitors it")
    words = "the Deployment or other workload that manages the failover"
    add("--operator", metavar="[NAMESPACE/]WORKLOAD", help=words)
    words = "whether a replica must take over (default: required if a failover manager is found)"
    add("--failover", choices=("required", "optional"), help=words)
    add("--user", help="the database user")
    add("--password", help="the user's password")
    add("--database", metavar="NAME", help="the database in which the tests create a table or key")
    words = "a setting of the application, such as CLIENT_REPLICAS=1 or acks=1; repeatable"
    add("--client-env", metavar="NAME=VALUE", type=_variable, action="append", help=words)
    chaos_suites.add_output_flags(parser)


def _run(arguments: argparse.Namespace) -> int:
    chaos_suites.check_flags(arguments, "database")
    from k8slite.api.selectors import parse_labels
    from k8slite.grammar.fields import Invalid
    from k8slite.lab.kits.database.losses import BOUNDED, LOSS_LIMIT
    from k8slite.lab.kits.database.suite.logins import Login
    from k8slite.lab.kits.database.suite.scenarios import Options
    from k8slite.lab.kits.database.suite.suite import DatabaseSuite
    from k8slite.lab.kits.database.suite.survey import Hints

    for flag in ("pods", "primary"):
        try:
            parse_labels(getattr(arguments, flag) or "")
        except ValueError as error:
            raise UsageError(f"--{flag} must be a label selector: {error}") from None
    client = _client_of(arguments)
    usual = 0 if client else BOUNDED  # nothing says that an unknown store may lose writes
    try:
        max_loss = LOSS_LIMIT.read(usual if arguments.max_loss is None else arguments.max_loss)
    except Invalid as error:
        raise UsageError(f"--max-loss {error.message}") from None
    for flag in ("max-outage", "failover-timeout"):
        if getattr(arguments, flag.replace("-", "_")) == 0:
            raise UsageError(f"--{flag} must be longer than 0s")
    env = dict(text.split("=", 1) for text in arguments.client_env or ())
    if not arguments.client:
        env = {_built_in_variable(name): value for name, value in env.items()}
    login = (arguments.user or "", arguments.password or "", arguments.database or "")
    hints = Hints(
        workload=arguments.workload or "",
        engine=ENGINES.get(arguments.engine, ""),
        pods=arguments.pods or "",
        port=arguments.port or 0,
        container=arguments.container or "",
        service=arguments.service or "",
        sentinel_group=arguments.sentinel_group or "",
        operator=arguments.operator or "",
        login=Login(*login, source="--password"),
        env=env,
        client=client,
    )
    options = Options(
        max_loss=max_loss,
        max_outage=arguments.max_outage,
        primary=arguments.primary or "",
        env=env,
        failover=arguments.failover or "auto",
        failover_timeout=arguments.failover_timeout,
    )
    named = [arguments.workload] if arguments.workload else []
    flags = chaos_suites.repeated_flags(arguments, OWN_FLAGS)
    suite = DatabaseSuite(
        hints=hints,
        options=options,
        words=["k8slite", "chaos", "database", *named, *flags],
        **chaos_suites.suite_fields(arguments, TESTS, nodes=NODES, control_planes=1),
    )
    return chaos_suites.run_suite(suite)
