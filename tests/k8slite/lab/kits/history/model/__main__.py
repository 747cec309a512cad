"""Prints the verdicts that each bug and habit gets, and exits with 1 if one of them is wrong."""

import argparse
import sys
from collections import Counter

from tests.k8slite.lab.kits.history.model.runs import BUGS, HABITS, mistake, run

parser = argparse.ArgumentParser(description=__doc__)
parser.add_argument("--seeds", type=int, default=20, help="for each row (default: 20)")
parser.add_argument("--first", type=int, default=0, help="the first seed")
parser.add_argument(
    "--only", default="", help="the rows that contain this text, such as 'set: lag'"
)
arguments = parser.parse_args()
mistakes = []
for title, cases in (("BUG", BUGS), ("HARMLESS HABIT", HABITS)):
    print(f"{title:32}VERDICTS")
    for case in (each for each in cases if arguments.only in str(each)):
        counts = Counter()
        for seed in range(arguments.first, arguments.first + arguments.seeds):
            outcome = run(case, seed)
            counts[outcome.words] += 1
            if wrong := mistake(case, outcome):
                mistakes.append(f"WRONG {case}, seed {seed}: {wrong}")
        verdicts = ", ".join(f"{count} {words}" for words, count in counts.most_common())
        print(f"{case!s:32}{verdicts}", flush=True)
print(*mistakes, sep="\n")
sys.exit(bool(mistakes))
