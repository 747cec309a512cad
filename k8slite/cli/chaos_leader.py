"""`k8slite chaos leader`: run the ready-made tests on a controller's leader election."""

from __future__ import annotations

import argparse
from typing import Any, Final

from k8slite.cli import chaos_suites
from k8slite.cli.common import add_command
from raftkv.base.cli.parser import UsageError, seconds

TESTS: Final = (
    "crash",
    "node",
    "freeze",
    "partition",
    "renewal",
    "slow-api",
    "rollout",
    "control-plane",
)
NODES: Final = 3
DESCRIPTION: Final = """\
Test a controller that elects its leader with a Lease, and name the cause of each failure. Use -f
to deploy it into a temporary realistic cluster, or --name to test it in a running cluster.

  crash, node     Does a pod take over in time when the leader or its node dies?
  freeze          Does the former leader stop after it wakes up, and can it lead again?
  partition       Cut off from the API, does it stop before its Lease expires?
  renewal         Does it also stop in time if only its Lease renewals stall?
  slow-api        How slow may the API get before the leader gives up?
  rollout         Does an update finish, and how long does nobody lead?
  control-plane   Does work resume after the store's leader dies, and after an API outage?

A pod's work is its API writes, and its log lines that match --work-log. If none is seen, freeze,
partition, renewal and control-plane are inconclusive, so keep an idle controller busy with --work.
"""
EPILOG: Final = f"""\
examples:
  k8slite chaos leader -f config/default --load-image operator.tar --work ./create-sample.sh
  k8slite chaos leader default/my-operator -f k8s --work-log Reconciling --report out
  k8slite chaos leader jobs/mailer --name local --work-log 'sent mail' --only partition

{chaos_suites.EXIT_CODES}
"""


def add_commands(actions: Any) -> None:
    words = "test a controller's leader election, without a scenario"
    parser = add_command(actions, "leader", words, _run, DESCRIPTION)
    parser.epilog = EPILOG
    add = parser.add_argument
    words = "the Lease that the leader holds (default: the one that the pods renew)"
    add("lease", metavar="NAMESPACE/LEASE", nargs="?", help=words)
    chaos_suites.add_cluster_flags(parser, TESTS, NODES)
    words = "run this every second, to give the controller new work each time"
    add("--work", metavar="COMMAND", help=words)
    words = "a regular expression for log lines that show work outside the API"
    add("--work-log", metavar="PATTERN", help=words)
    words = (
        "the longest time without a leader, unless the API is slow or down (default: the "
        "Lease's duration plus the longest of that duration, 10s and five retry periods; a slow "
        "start adds to it if a new pod must take over)"
    )
    add("--max-failover", metavar="TIME", type=seconds, help=words)
    words = "the longest time without a leader's work, unless the API is slow or down"
    add("--max-work-gap", metavar="TIME", type=seconds, help=words)
    words = "a limit below the Lease's duration on how long a frozen leader works after waking"
    add("--max-overlap", metavar="TIME", type=seconds, help=words)
    chaos_suites.add_output_flags(parser)


def _run(arguments: argparse.Namespace) -> int:
    chaos_suites.check_flags(arguments, "controller")
    from k8slite.grammar.fields import Invalid, record
    from k8slite.lab.kits.leader.suite.scenarios import Options
    from k8slite.lab.kits.leader.suite.suite import LeaderSuite
    from k8slite.lab.targets.apps import LeaderRule

    def check_rule(flag: str, **rule: str) -> None:
        try:
            record(LeaderRule).read(rule)
        except Invalid as error:
            raise UsageError(f"{flag}: {error.message}") from None

    named = [] if arguments.lease is None else [arguments.lease]
    lease = ""
    if named:
        lease = chaos_suites.qualified(arguments.lease, arguments)
        lease = lease if "/" in lease else f"default/{lease}"
        check_rule("the Lease", lease=lease)
    if arguments.work_log is not None:
        check_rule("--work-log", lease=lease or "any", logs=arguments.work_log)
    if arguments.max_failover == 0:
        raise UsageError("--max-failover must be longer than 0s")
    if arguments.max_work_gap == 0:
        raise UsageError("--max-work-gap must be longer than 0s")
    options = Options(
        work=arguments.work or "",
        logs=arguments.work_log or "",
        max_failover=arguments.max_failover,
        max_overlap=arguments.max_overlap,
        max_work_gap=arguments.max_work_gap,
    )
    flags = chaos_suites.repeated_flags(
        arguments, ("work", "work_log", "max_failover", "max_work_gap", "max_overlap")
    )
    # Only one test needs a store that can fail over, and further control planes cost CPU time.
    planes = 3 if any("control-plane" in tests for tests in arguments.only or [TESTS]) else 1
    suite = LeaderSuite(
        lease=lease,
        options=options,
        words=["k8slite", "chaos", "leader", *named, *flags],
        **chaos_suites.suite_fields(arguments, TESTS, nodes=NODES, control_planes=planes),
    )
    return chaos_suites.run_suite(suite)
