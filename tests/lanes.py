"""Runs a test suite on all CPUs.

    python -m tests.lanes short|long|campaigns|machines [OPTIONS OF PYTEST]
    python -m tests.lanes failed    # only what failed in the last run of each suite

Each failure is printed at once. `campaigns` and `machines` resume an unfinished run of the same
code. `sharing.py` decides which tests run side by side.
"""

import hashlib
import os
import subprocess
import sys
from pathlib import Path

from tests.failures import recorded
from tests.suites import SUITES

RECORDS = Path(".pytest_cache/failed")
"""It has a file for each suite, which lists the failed tests."""
PROGRESS = Path(".pytest_cache/passed")
PYTEST = (sys.executable, "-m", "pytest", "-q", "-rfE")


def fingerprint():
    """Identify the code under test, and the user and Python that run it."""
    digest = hashlib.sha256(f"{os.geteuid()} {sys.version}".encode())
    for top in ("raftkv", "netsim", "k8slite", "bench", "tests", "docs", "examples"):
        for path in sorted(Path(top).rglob("*")):
            if path.is_file() and not any(part.startswith((".", "__pyc")) for part in path.parts):
                digest.update(bytes(path) + path.read_bytes())
    return digest.hexdigest()[:12]


def command_of(suite):
    jobs = len(os.sched_getaffinity(0)) + 1  # many tests wait for part of their time
    command = [*PYTEST, f"--jobs={jobs}", f"--failures={RECORDS / suite}", "-m", SUITES[suite]]
    if suite in ("campaigns", "machines"):
        command.append(f"--resume={PROGRESS / suite}-{fingerprint()}")
    return command


def repeat_failures(records):
    """Run the recorded tests, each in its lane. Returns whether all pass now."""
    codes = []
    for record in sorted(records.glob("*")):
        if tests := recorded(record):
            command = [*PYTEST, "--jobs=1", f"--failures={record}", *tests]
            codes.append(subprocess.run(command).returncode)
    if not codes:
        print("No test has failed in the last runs.")
    return not any(codes)


if __name__ == "__main__":
    if sys.argv[1:] == ["failed"]:
        sys.exit(not repeat_failures(RECORDS))
    if len(sys.argv) < 2 or sys.argv[1] not in SUITES:
        sys.exit(__doc__)
    os.execv(sys.executable, [*command_of(sys.argv[1]), *sys.argv[2:]])
