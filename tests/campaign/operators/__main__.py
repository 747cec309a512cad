"""Shows that the explorer finds known mistakes, and nothing in their corrected twins.

python -m tests.campaign.operators mistakes         each planted mistake, with all plans
python -m tests.campaign.operators twins --runs 20  the corrected twins
python -m tests.campaign.operators install DIR      releases of kopf from PyPI
python -m tests.campaign.operators kopf DIR         kopf's known bugs, before and after their fixes
python -m tests.campaign.operators bench            the time of a plan of a small kopf operator
"""

from __future__ import annotations

import argparse
import os
import shlex
import statistics
import subprocess
import sys
import time
from pathlib import Path

from tests.campaign.operators.cases import KOPF, ON_LIBRARIES, PLANTED, explore, is_found

CASES = {**PLANTED, **ON_LIBRARIES}
QUICK = {"settle": 0.4, "patience": 10}
"""The planted operators react in milliseconds, and retry after 0.2 s."""
KOPF_BUGS = {
    # name: the releases before and after the fix, the perturbation, the operator's environment
    # Adding kopf's finalizer removes another controller's.
    "foreign-finalizer": ("1.43.0", "1.44.0", "conflict", ""),
    # The event for the handler's own patch arrives late.
    "handler-runs-twice": ("1.41.0", "1.42.0", "lagging-watch", "MISTAKE=generated-name"),
    "watch-ends-at-429": ("1.36.0", "1.36.1", "refusal", ""),
}


def _options(name):
    return QUICK if name in PLANTED else {"settle": 1, "patience": 20}


def mistakes(arguments):
    missed = 0
    for name in arguments.cases or CASES:
        exploration = explore(CASES[name].mistaken, only=arguments.only, **_options(name))
        print(f"=== {name}\n{exploration.summary(color=False)}\n", flush=True)
        missed += not is_found(CASES[name], exploration)
    print(f"{missed} mistakes were missed")
    return missed


def twins(arguments):
    alarms = 0
    for run in range(1, arguments.runs + 1):
        for name in arguments.cases or PLANTED:
            options = {"only": arguments.only, "jobs": arguments.jobs, **_options(name)}
            exploration = explore(CASES[name].corrected, **options)
            verdict = exploration.verdict
            print(f"{name} run {run}: {verdict.result}, {len(exploration.outcomes)} plans")
            if verdict.exit_code:
                alarms += 1
                print(exploration.summary(color=False))
            sys.stdout.flush()
    print(f"{alarms} alarms")
    return alarms


def install(arguments):
    for release in sorted({each for bug in KOPF_BUGS.values() for each in bug[:2]}):
        target = arguments.directory / release
        pip = [sys.executable, "-m", "pip", "install", "--quiet", "--no-deps", "--target", target]
        subprocess.run([*pip, f"kopf=={release}"], check=True)
    return 0


def kopf(arguments):
    wrong = 0
    for name in arguments.cases or KOPF_BUGS:
        *releases, perturbation, environment = KOPF_BUGS[name]
        for release, is_fixed in zip(releases, (False, True), strict=True):
            path = (arguments.directory / release).resolve(strict=True)
            command = f"env PYTHONPATH={shlex.quote(str(path))} {environment} {KOPF}"
            exploration = explore(command, only=[perturbation], settle=1, patience=20)
            print(f"=== {name}, kopf {release}\n{exploration.summary(color=False)}\n", flush=True)
            wrong += exploration.verdict.exit_code != (0 if is_fixed else 1)
    print(f"{wrong} verdicts were not as expected")
    return wrong


def bench(arguments):
    begun = time.monotonic()
    exploration = explore(KOPF, jobs=arguments.jobs, only=arguments.only)
    seconds = sorted(each.seconds for each in exploration.outcomes)
    print(
        f"{len(seconds)} plans, {arguments.jobs} at a time, verdict {exploration.verdict.result}\n"
        f"one plan: median {statistics.median(seconds):.1f} s, longest {seconds[-1]:.1f} s\n"
        f"with learning: {time.monotonic() - begun:.0f} s; load {os.getloadavg()[0]:.1f}"
    )
    return exploration.verdict.exit_code


def main():
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    commands = parser.add_subparsers(required=True)
    for function in (mistakes, twins, install, kopf, bench):
        command = commands.add_parser(function.__name__)
        command.set_defaults(run=function)
        if function in (install, kopf):
            command.add_argument("directory", type=Path)
        if function in (mistakes, twins, kopf):
            command.add_argument(
                "--cases", nargs="+", choices=KOPF_BUGS if function is kopf else CASES
            )
        if function in (mistakes, twins, bench):
            command.add_argument("--only", nargs="+", default=(), metavar="PERTURBATION")
    commands.choices["twins"].add_argument("--runs", type=int, default=1)
    commands.choices["twins"].add_argument("--jobs", type=int)
    commands.choices["bench"].add_argument("--jobs", type=int, default=2)
    arguments = parser.parse_args()
    return 1 if arguments.run(arguments) else 0


if __name__ == "__main__":
    sys.exit(main())
