"""Runs a suite in lanes side by side, and prints the time of each.

    python -m tests.lanes short|long|campaigns [OPTIONS OF PYTEST]
    python -m tests.lanes failed    # only what failed in the last run of each suite

Each failure is printed at once. Otherwise the lane `main` shows its output as it comes, and the
others when they end. `sharing.py` says which test belongs where.
"""

import contextlib
import os
import signal
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from tests.failures import ISOLATE, recorded
from tests.sharing import ISOLATED, SIMULATIONS

MARKERS = {
    "short": "not long and not campaign",
    "long": "long and not campaign",
    "campaigns": "campaign",
}
RECORDS = Path(".pytest_cache/failed")
"""It has a file `SUITE.LANE` with the failed tests of each lane."""
PYTEST = (sys.executable, "-m", "pytest", "-q")
IN_THE_BACKGROUND = (
    *("setsid", "sh", "-c"),
    '{ echo 19 >/proc/self/autogroup; } 2>/dev/null; exec nice -n 19 "$@"',
    "sh",
)
"""Linux shares the processors between sessions first, so a low priority needs a session."""


def can_isolate():
    return subprocess.run([ISOLATE, "true"], stderr=subprocess.DEVNULL).returncode == 0


def lanes_of(suite, options, *, isolates):
    """The command of each lane."""

    def pytest(lane):
        record = RECORDS / f"{suite}.{lane}"
        return [*PYTEST, "-rfE", "--times", f"--failures={record}", "-m", MARKERS[suite], *options]

    processors = len(os.sched_getaffinity(0))
    if suite == "short":  # the worker of the serial tests mostly waits, so it needs no processor
        return {"main": [*pytest("main"), "-n", str(processors + 1)]}
    # Only two tests with real deadlines run at once. The simulations get the time that is left.
    main, isolated = [*pytest("main"), "--lane=main"], [*pytest("isolated"), "--lane=isolated"]
    simulations = [*pytest("simulations"), "--lane=simulations", "-n", str(processors)]
    background = {"simulations": [*IN_THE_BACKGROUND, *simulations, *SIMULATIONS]}
    if isolates:
        return {"main": main, "isolated": [ISOLATE, *isolated, *ISOLATED]} | background
    return {"main": [*main, "--lane=isolated"]} | background


def repeat_failures(records):
    """Run the recorded tests one at a time, as their lanes would. Returns whether all pass now."""
    codes = []
    for record in sorted(records.glob("*")):
        if tests := recorded(record):
            command, lane = [*PYTEST, f"--failures={record}", *tests], record.suffix[1:]
            if lane == "isolated":
                command = [ISOLATE, *command, f"--lane={lane}"]
            codes.append(subprocess.run(command).returncode)
    if not codes:
        print("No test has failed in the last runs.")
    return not any(codes)


def idle_seconds():
    """The idle time of all processors since the boot."""
    return float(Path("/proc/uptime").read_text().split()[1])


def run(lanes):
    """Run all lanes to their ends. Returns whether all have passed."""
    began, running, results = time.monotonic(), {}, {}
    idle_before = idle_seconds()

    def stop_lanes(number, frame):
        for pid in running:
            with contextlib.suppress(ProcessLookupError):
                # Ctrl-C reaches the lanes of our own session directly.
                if number != signal.SIGINT or os.getsid(pid) != os.getsid(0):
                    os.kill(pid, signal.SIGTERM)

    # This process stays, since the lanes need time to remove their clusters.
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, stop_lanes)
    with contextlib.ExitStack() as stack:
        for name, command in lanes.items():
            log = None if name == "main" else stack.enter_context(tempfile.TemporaryFile())
            process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log)
            running[process.pid] = name, process, log
        while running:
            ended = os.waitid(os.P_ALL, 0, os.WEXITED | os.WNOWAIT)
            name, process, log = running.pop(ended.si_pid)
            results[name] = process.wait(), time.monotonic() - began
            if log:
                log.seek(0)
                print(f"\n--- lane {name}\n{log.read().decode(errors='replace')}", flush=True)
    print(f"\n{'LANE':12}{'RESULT':8}MINUTES")
    for name, (code, seconds) in results.items():
        print(f"{name:12}{'FAILED' if code else 'passed':8}{seconds / 60:.1f}")
    idle = (idle_seconds() - idle_before) / os.cpu_count() / (time.monotonic() - began)
    print(f"The CPUs were idle for {idle:.0%} of the time.")
    return not any(code for code, _ in results.values())


if __name__ == "__main__":
    if sys.argv[1:] == ["failed"]:
        sys.exit(not repeat_failures(RECORDS))
    if len(sys.argv) < 2 or sys.argv[1] not in MARKERS:
        sys.exit(__doc__)
    if not run(lanes_of(sys.argv[1], sys.argv[2:], isolates=can_isolate())):
        sys.exit("To run only the tests that failed: make test-failed")
