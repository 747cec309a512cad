"""Plants random one-line bugs in safety-critical code, and shows those that no test catches.

Results are kept in build/mutants until an area's source or test files change, so you can interrupt
a run and continue it.

Cosmic Ray makes the mutants. For each, the tool runs all of the area's safety tests that execute
the changed statement, and then its other tests that do, fastest first, for up to `--seconds`. The
mutant is caught if a test fails or hangs. Tests marked `slow` and cluster simulations are left out,
so `make test` may catch a survivor.

`--without-safety` leaves out the safety tests, and `--seconds 0` runs nothing else.
"""

import argparse
import hashlib
import json
import math
import subprocess
import sys

from tests.mutants.areas import AREAS, ROOT, files_of

RESULTS = ROOT / "build/mutants"


def work(**job):
    command = [sys.executable, "-m", "tests.mutants.worker"]
    return subprocess.run(command, input=json.dumps(job), cwd=ROOT, capture_output=True, text=True)


def choose_tests(mutant, trace, seconds_max):
    """Return the mutant with the fastest tests that run its statement, up to a total time."""
    lines = trace["lines"][mutant["path"]]
    names = {name for line in mutant["lines"] for name in lines.get(str(line), ())}
    others = set()
    if "" in names:
        # It runs during the import, so any test may depend on it, even one that only reads a
        # constant. Those that run the module's code come first.
        mutant = mutant | {"function": ""}
        names = {name for each in lines.values() for name in each} - {""}
        others = trace["seconds"].keys() - names
    tests, total = [], 0
    ranked = sorted((name in others, trace["seconds"][name], name) for name in names | others)
    for _, seconds, name in ranked:
        if (total := total + seconds) > seconds_max and tests:
            break
        tests.append((name, seconds))
    return mutant | {"tests": tests}


class Suite:
    """Some test files, and what is known about their runs on an area's mutants."""

    def __init__(self, area, patterns, seconds_max=math.inf):
        self._seconds_max = seconds_max
        self._sources, self._files = files_of(area.sources), files_of(patterns)
        contents = b"".join((ROOT / path).read_bytes() for path in self._sources + self._files)
        name = hashlib.sha256(contents).hexdigest()[:16]
        self._trace, self._outcomes = RESULTS / f"{name}.json", RESULTS / f"{name}.jsonl"
        RESULTS.mkdir(parents=True, exist_ok=True)
        self._outcomes.touch()

    def outcomes(self):
        return dict(map(json.loads, self._outcomes.read_text().splitlines()))

    def caught(self):
        return {diff for diff, outcome in self.outcomes().items() if outcome != "survived"}

    def trace(self):
        if not self._trace.exists():
            ran = work(files=self._files, sources=self._sources, output=str(self._trace))
            if ran.returncode:
                sys.exit(
                    f"{ran.stdout}{ran.stderr}The tests fail without a mutant. Fix them first."
                )
        return json.loads(self._trace.read_text())

    def run(self, mutants):
        known = self.outcomes()
        if not (mutants := [each for each in mutants if each["diff"] not in known]):
            return
        trace = self.trace()
        chosen = (choose_tests(each, trace, self._seconds_max) for each in mutants)
        covered = [each for each in chosen if each["tests"]]
        if in_functions := [each for each in covered if each["function"]]:
            ran = self._try(in_functions)
            if ran.returncode:
                sys.exit(ran.stdout + ran.stderr)
        for mutant in covered:
            if not mutant["function"]:
                self._try([mutant])
                if mutant["diff"] not in self.outcomes():
                    with self._outcomes.open("a") as file:
                        print(json.dumps([mutant["diff"], "not importable"]), file=file)

    def _try(self, mutants):
        files = sorted({name.partition("::")[0] for each in mutants for name, _ in each["tests"]})
        return work(files=files, mutants=mutants, output=str(self._outcomes))


def survivors_of(mutants, suites):
    for suite in suites:
        caught = set().union(*(each.caught() for each in suites))
        suite.run([each for each in mutants if each["diff"] not in caught])
    caught = set().union(*(each.caught() for each in suites))
    return sorted(each["diff"] for each in mutants if each["diff"] not in caught)


def print_table(rows):
    print(f"{'AREA':11} MUTANTS  CAUGHT  SURVIVED  SHARE")
    total = ("all", sum(row[1] for row in rows), sum(row[2] for row in rows))
    for name, count, survived in [*rows, total]:
        caught = count - survived
        print(f"{name:11} {count:7} {caught:7} {survived:9} {caught / count:6.0%}")


def main():
    parser = argparse.ArgumentParser(prog="python -m tests.mutants", description=__doc__)
    parser.add_argument("areas", nargs="*", metavar="AREA", help=f"{', '.join(AREAS)} (all)")
    parser.add_argument("--seed", type=int, default=0, help="selects the sample (0)")
    parser.add_argument("--count", type=int, default=40, help="mutants in each area (40)")
    parser.add_argument("--seconds", type=float, default=5, help="of other tests per mutant (5)")
    parser.add_argument("--without-safety", action="store_true", help="skip the safety tests")
    options = parser.parse_args()
    if unknown := [name for name in options.areas if name not in AREAS]:
        parser.error(f"there is no area {unknown[0]}; choose from {', '.join(AREAS)}")
    if options.count < 1:
        parser.error("--count must be at least 1")
    try:
        from tests.mutants.sampling import sample
    except ModuleNotFoundError as error:
        sys.exit(f"{error.name} is not installed: run make mutants")
    rows = []
    for name in options.areas or AREAS:
        area = AREAS[name]
        mutants = sample(area, options.seed, options.count)
        # The safety tests are short, so that they need no time limit.
        suites = [] if options.without_safety else [Suite(area, area.safety_tests)]
        if options.seconds:
            suites.append(Suite(area, area.other_tests, options.seconds))
        survivors = survivors_of(mutants, suites)
        for diff in survivors:
            print(diff, end="\n\n", flush=True)
        rows.append((name, len(mutants), len(survivors)))
    print_table(rows)


if __name__ == "__main__":
    try:
        main()
    except KeyboardInterrupt:
        sys.exit("interrupted; run the same command to continue")
