"""Run a command as root on a stock Debian in QEMU, with this checkout's wheel and tests.

The guest's clock counts instructions, so a busy host does not cause timeouts in the guest. One
second of CPU-bound work on that clock takes about ten real seconds.
"""

import argparse
import os
import shlex
import sys
import tempfile
from pathlib import Path

from tests.machines.debian import MACHINES
from tests.machines.guest import boot

parser = argparse.ArgumentParser(prog=".ci/kernel-vm", description=__doc__)
parser.add_argument("--machine", choices=MACHINES, default="debian-13")
parser.add_argument("--share", type=Path, metavar="DIR", help="what the guest sees as /shared")
parser.add_argument("command", nargs=argparse.PARSER)
arguments = parser.parse_args()
if os.geteuid() != 0:
    parser.error("building a guest needs root")
with tempfile.TemporaryDirectory() as empty:
    sys.exit(boot(arguments.machine, shlex.join(arguments.command), arguments.share or Path(empty)))
