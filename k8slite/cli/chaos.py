"""`k8slite chaos ACTION`: registers the subcommands, which other modules implement."""

from __future__ import annotations

import argparse
from typing import Any, Final

from k8slite.cli.help_groups import group_commands

GROUPS: Final = {
    "run chaos tests": "service leader database run scenarios search operator",
    "process faults": "kill pause restart power-loss",
    "network faults": "partition delay drop bandwidth reset fail-dns",
    "disk faults": "slow-disk hang-disk fill lose-disk corrupt io-error",
    "other faults": "skew stress api stall-leases chaos-mesh",
    "manage faults": "list heal resume prepare-disks trace",
    "reports and tools": "report check matrix client schema",
}
FAULTS_OF_TESTS: Final = {
    "crash": "kill",
    "freeze": "pause",
    "disk-loss": "lose-disk",
    "renewal": "stall-leases",
    "slow-api": "api",
}
"""The command that injects the fault of a suite's test, where their names differ."""
EPILOG: Final = """\
examples:
  k8slite chaos service web -f web.yaml        test a web service's availability
  k8slite chaos leader my-lock -f ctl.yaml     test a controller's leader election
  k8slite chaos database -f redis.yaml         test databases and brokers for lost writes
  k8slite chaos run leader-kill --report out   test a temporary cluster
  k8slite chaos run leader-kill --simulate     the same test, in virtual time

examples on a running cluster (`k8slite up --detach`):
  k8slite chaos kill raft-leader               force a leader election
  k8slite chaos partition node-1 --for 30s     isolate a node
  k8slite chaos heal                           undo all faults

Most faults take a TARGET, such as raft-leader, node-1 or pods:default/app=web.
Run `k8slite chaos kill --help` for the full target syntax.
"""


def add_commands(commands: Any, *, called: bool = True) -> None:
    """Add the command. Its actions are imported only if it is `called`."""
    parser = commands.add_parser(
        "chaos",
        help="run chaos tests, or inject faults into a running cluster",
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    if not called:
        return
    from k8slite.cli import (
        chaos_check,
        chaos_database,
        chaos_faults,
        chaos_leader,
        chaos_operator,
        chaos_report,
        chaos_run,
        chaos_search,
        chaos_service,
        fault_matrix,
    )

    parser.description = "Run chaos tests, or inject faults into a running cluster."
    parser.epilog = EPILOG
    actions = parser.add_subparsers(metavar="ACTION", required=True)
    chaos_service.add_commands(actions)
    chaos_leader.add_commands(actions)
    chaos_database.add_commands(actions)
    chaos_run.add_commands(actions)
    chaos_search.add_commands(actions)
    chaos_report.add_commands(actions)
    chaos_check.add_commands(actions)
    chaos_faults.add_commands(actions)
    chaos_operator.add_commands(actions)
    fault_matrix.add_command(actions)
    group_commands(parser, actions, GROUPS, rest="other faults", rare=("matrix",))
    parser.advice_on = _advice_on


def _advice_on(word: str) -> str:
    """Lead from the name of a suite's test to the fault that it injects, and to the suites."""
    from k8slite.lab.kits.database.suite.results import DatabaseRow
    from k8slite.lab.kits.leader.suite.results import LeaderRow
    from k8slite.lab.kits.service.suite.results import ServiceRow

    rows = {"service": ServiceRow, "leader": LeaderRow, "database": DatabaseRow}
    suites = [f"`chaos {suite}`" for suite, row in rows.items() if word in row.questions]
    if not suites:
        return ""
    test = f"To run the test of that name, pass `--only {word}` to {' or '.join(suites)}."
    return f"Did you mean `{FAULTS_OF_TESTS[word]}`? {test}" if word in FAULTS_OF_TESTS else test
