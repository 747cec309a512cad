"""`k8slite dashboard`: a live page of a running cluster."""

from __future__ import annotations

import argparse
import errno
import json
import logging
import signal
import sys
from collections.abc import Sequence
from typing import TYPE_CHECKING, Any, Final

from k8slite.cli.chaos_run import setting
from k8slite.cli.common import DEFAULT_NAME, add_command, add_name, running
from k8slite.cli.output import CommandFailed
from raftkv.base.cli.parser import UsageError
from raftkv.base.words import pluralize

if TYPE_CHECKING:
    from k8slite.cluster.state.layout import Layout
    from k8slite.lab.scenario.values import Scenario
    from k8slite.lab.workloads.workload import Workload

DESCRIPTION: Final = """\
Show a running cluster in the browser: leaders, quorum, network links, Leases, nodes, pods, and a
timeline of requests. Click to inject or heal a fault and see the equivalent command. You can save
your session as a scenario for `k8slite chaos run`.

  k8slite dashboard                        prints the URL to open
  k8slite dashboard --service default/web  also sends requests to your Service
  k8slite dashboard --scenario redis.yaml  also shows its application, and checks its data

The dashboard accepts only requests addressed to 127.0.0.1 or localhost, and its URL contains an
access token. Ctrl-C stops it and heals the faults that it injected.
"""


def add_commands(commands: Any) -> None:
    words = "watch a cluster and inject faults from the browser"
    add = add_name(add_command(commands, "dashboard", words, _run, DESCRIPTION)).add_argument
    add("--port", type=int, default=0, help="the port on 127.0.0.1 (default: a free one)")
    words = "listen on all addresses, so that a container can publish the port"
    add("--all-addresses", action="store_true", help=words)
    add(
        "--rate",
        type=float,
        default=20.0,
        metavar="N",
        help="requests per second to the API (in a separate namespace) and to each Service; 0 "
        "sends none (default: 20)",
    )
    add(
        "--service",
        action="append",
        default=[],
        metavar="NAMESPACE/NAME[:PORT]",
        help="also send GET / to this Service; may be repeated",
    )
    words = "run this scenario's setup and loads, but not its steps"
    add("--scenario", metavar="FILE", help=words)
    words = "set a scenario parameter"
    add("--set", metavar="NAME=VALUE", type=setting, action="append", help=words)
    add(
        "-o",
        "--output",
        choices=("text", "json"),
        default="text",
        help="json prints the address as one line (default: text)",
    )


def _loads(arguments: argparse.Namespace) -> list[Workload]:
    from k8slite.grammar.fields import Invalid
    from k8slite.lab.workloads.table import LOAD

    if arguments.rate == 0:
        if arguments.service:
            raise UsageError("--service needs a --rate above 0")
        return []
    rate = arguments.rate
    wanted: list[dict[str, Any]] = [{"api": {"rate": rate}}]
    try:
        for service in dict.fromkeys(arguments.service):
            name = service.replace("/", ".").replace(":", "-")[:100]
            wanted.append({"http": {"service": service, "rate": rate, "name": f"http-{name}"}})
        return [LOAD.read(each) for each in wanted]
    except Invalid as error:
        flag = "--rate" if "rate" in error.path else "--service"
        raise UsageError(f"{flag}: {error.message}") from None


def _scenario(arguments: argparse.Namespace) -> Scenario | None:
    from k8slite.grammar.documents import BadFile
    from k8slite.lab.scenario.files import read_scenario

    if arguments.scenario is None:
        if arguments.set:
            raise UsageError("--set needs --scenario")
        return None
    try:
        scenario = read_scenario(arguments.scenario, settings=dict(arguments.set or ()))
    except BadFile as error:
        raise UsageError(str(error)) from None
    print(f"Setting up {scenario.name} ...", file=sys.stderr)
    return scenario


def _run(arguments: argparse.Namespace) -> int:
    import trio

    from k8slite.lab.world import WorldError

    if not 0 <= arguments.port <= 65535:
        raise UsageError(f"--port {arguments.port}: must be from 0 to 65535")
    loads = _loads(arguments)
    logging.disable(logging.WARNING)  # clients complain about the faults, which the page shows
    try:
        trio.run(_serve, arguments, running(arguments.name), loads)
    except WorldError as error:
        raise CommandFailed(str(error)) from error
    except OSError as error:
        if error.errno != errno.EADDRINUSE:
            raise
        raise CommandFailed(f"port {arguments.port} is in use: leave out --port") from error
    return 0


async def _serve(arguments: argparse.Namespace, layout: Layout, loads: Sequence[Workload]) -> None:
    import trio

    from k8slite.lab.tools.dashboard.session import open_dashboard

    scenario = _scenario(arguments)
    named = "" if arguments.name == DEFAULT_NAME else arguments.name
    async with open_dashboard(
        layout,
        loads,
        port=arguments.port,
        named=named,
        scenario=scenario,
        all_addresses=arguments.all_addresses,
    ) as dashboard:
        endings = [signal.SIGINT, signal.SIGTERM]
        if signal.getsignal(signal.SIGHUP) != signal.SIG_IGN:  # not under nohup
            endings.append(signal.SIGHUP)
        with trio.open_signal_receiver(*endings) as signals:
            if arguments.output == "json":
                print(json.dumps({"name": arguments.name, "url": dashboard.url}), flush=True)
            else:
                print(f"The dashboard of cluster {arguments.name!r} is at\n\n    {dashboard.url}\n")
                print(
                    "Ctrl-C stops the dashboard and heals the faults that it injected.", flush=True
                )
            await anext(signals)
        own = [each for each in dashboard.nemesis.active.values() if each.is_own]
    if own:
        print(f"Healed {pluralize(len(own), 'fault')}.", file=sys.stderr)
