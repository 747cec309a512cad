"""Run `k8slite chaos leader` on third-party programs, and compare its verdicts with their logs."""

import argparse
import shutil
import sys
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from k8slite.cli.chaos_run import whole_number
from raftkv.base.cli.table import format_table
from tests.accuracy.programs.catalog import ALL_TESTS, PROGRAMS
from tests.accuracy.programs.packages import installed
from tests.accuracy.programs.running import batches, known_tests, run_batch
from tests.accuracy.programs.runs import record, saved_runs
from tests.accuracy.programs.scoring import MISTAKES, judged_again, score

INCONCLUSIVE_MAX = 2


def absolute(text):
    return Path(text).resolve()


def executable(text):
    if not (path := shutil.which(text)):
        raise argparse.ArgumentTypeError(f"{text} is not an executable, nor on the PATH")
    return str(Path(path).absolute())


def parse_arguments():
    parser = argparse.ArgumentParser("python -m tests.accuracy.programs", description=__doc__)
    add = parser.add_argument
    add("--programs", nargs="+", choices=PROGRAMS, default=list(PROGRAMS))
    add("--tests", nargs="+", choices=ALL_TESTS, help="default: each program's usual tests")
    add("--k8slite", type=executable, default="k8slite", help="the executable to measure")
    add("--upstream", action="store_true", help="use the real Kubernetes control plane")
    add("--jobs", type=whole_number, default=3, help="how many clusters run at once (default: 3)")
    add("--output", type=absolute, default="build/accuracy-programs/runs", metavar="DIR")
    add("--packages", type=absolute, default="build/accuracy-programs/packages", metavar="DIR")
    add = parser.add_mutually_exclusive_group().add_argument
    add("--resume", action="store_true", help="run only the tests that have no saved run")
    add("--show", action="store_true", help="only score the saved verdicts")
    add("--judge", action="store_true", help="only judge the saved journals again, with this tree")
    add("--record", metavar="LABEL", help="only copy the saved runs for `make test`")
    return parser.parse_args()


def read_runs(arguments):
    programs = (PROGRAMS[name] for name in arguments.programs)
    runs = (run for program in programs for run in saved_runs(program, arguments.output))
    return [run for run in runs if run.test in (arguments.tests or ALL_TESTS)]


def missing_tests(arguments, runs):
    """Return the tests of each program that are wanted, but not among these runs."""
    known = set(known_tests(arguments.k8slite, ALL_TESTS))
    programs = (PROGRAMS[name] for name in arguments.programs)
    missing = {program: known & set(arguments.tests or program.tests) for program in programs}
    for run in runs:
        missing[run.program].discard(run.test)
    return missing


def run_tests(arguments, wanted):
    flags = ["--upstream"] if arguments.upstream else []
    # Programs share packages, so these are installed before any thread starts.
    jobs = [
        (program, batch, installed(program.package, arguments.packages))
        for program, tests in wanted.items()
        for batch in batches(tests)
    ]
    with ThreadPoolExecutor(arguments.jobs) as pool:
        list(
            pool.map(lambda job: run_batch(*job, arguments.output, arguments.k8slite, flags), jobs)
        )


def collect_runs(arguments):
    """Return the runs to score, and the tests that did not run."""
    earlier = read_runs(arguments)
    if arguments.show or arguments.judge or arguments.record:
        return earlier, []
    run_tests(arguments, missing_tests(arguments, earlier if arguments.resume else []))
    runs = [run for run in read_runs(arguments) if arguments.resume or run not in earlier]
    missing = missing_tests(arguments, runs).items()
    return runs, [f"{program.name}/{test}" for program, tests in missing for test in sorted(tests)]


def print_scores(runs, output):
    counts = Counter()
    rows = []
    for run in runs:
        outcome = score(run.program, run.truth, run.answer)
        counts[outcome] += 1
        causes = (f"{cause} {seconds:.1f}s" for cause, seconds in run.truth.causes.items())
        truth = " ".join([run.truth.result, *causes])
        answer = " ".join([run.answer.result, *run.answer.fixes])
        rows.append([str(run.journal.parent.relative_to(output)), truth, answer, outcome])
        if outcome != "right" and run.answer.reason:
            print(f"{run.journal.parent}: {run.answer.reason}")
    print(format_table(["RUN", "TRUTH", "VERDICT", "SCORE"], rows))
    print(f"{len(runs)} tests:", ", ".join(f"{n} {name}" for name, n in counts.most_common()))
    return counts


def with_new_answer(run):
    with run.journal.open("rb") as file:
        return run._replace(answer=judged_again(file))


def main():
    arguments = parse_arguments()
    runs, missing = collect_runs(arguments)
    if arguments.judge or arguments.record:
        runs = [with_new_answer(run) for run in runs]
    if arguments.record:
        for run in runs:
            record(run, arguments.record)
    counts = print_scores(runs, arguments.output)
    if missing or not runs:
        what = ", ".join(missing) or "any test"
        return f"no result for {what}: see the files named progress in {arguments.output}"
    undecided = counts["inconclusive"] + counts["unknown truth"]
    return int(any(counts[mistake] for mistake in MISTAKES) or undecided > INCONCLUSIVE_MAX)


if __name__ == "__main__":
    sys.exit(main())
