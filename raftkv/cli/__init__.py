"""The `raftkv` command.

command.py                        the parser, and the conversion of errors to exit codes; start here
flags.py requests.py output.py completion.py
                                  what all commands share

Running a member:
serve.py access_flags.py          the flags of `raftkv serve`
etcd_flags.py etcd_settings.py    etcd's flags, environment variables and config file
member.py joining.py peer_tls.py  run a member, find its identity, and choose TLS for its peers

Using a running store:
data.py transactions.py           keys, leases and transactions
locks.py lock_keeper.py           locks and elections, and the command that runs under a lock
status.py survey.py hashing.py    the health of the members, and whether their data agrees
members.py users.py               membership, users and roles

Other commands:
snapshots.py recovery.py directories.py
                                  backups, disaster recovery, and filling a data directory
bench.py plan.py                  pass their arguments to the benchmarks and the planner
"""

from __future__ import annotations

import sys
from collections.abc import Sequence

from raftkv.base.python import collect_less_often

INTERRUPTED = 130


def main(argv: Sequence[str] | None = None) -> int:
    """Run one command. Returns the exit code."""
    if (system := sys.platform) != "linux":
        sys.stderr.write(
            f"error: raftkv is Linux only, and this is {system}: use the Dockerfile in "
            "examples/container in the source tree, or a Linux VM.\n"
        )
        return 1
    try:
        if sys.argv[1:2] == ["serve"]:
            # The following imports take a third of a second, during which this process would slow
            # down other members on the same machine.
            from raftkv.base.linux.timeslice import set_low_priority

            set_low_priority(True)
        elif argv is None:
            collect_less_often()
        from raftkv.cli import command

        return command.main(argv)
    except KeyboardInterrupt:
        if argv is None:
            import signal

            # Python prints a traceback if another Ctrl-C interrupts its own shutdown.
            signal.signal(signal.SIGINT, signal.SIG_DFL)
        return INTERRUPTED
