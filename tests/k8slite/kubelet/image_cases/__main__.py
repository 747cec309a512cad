"""Compares the cases of a range of seeds, and exits with 1 if any differs."""

from __future__ import annotations

import argparse
import sys
import tempfile
from pathlib import Path

import trio

from tests.k8slite.kubelet.image_cases.cases import random_case
from tests.k8slite.kubelet.image_cases.compare import compare


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("seeds", metavar="FIRST:LAST")
    parser.add_argument("--runtime", choices=("runc", "crun"), default="runc")
    parser.add_argument("--refused", action="store_true", help="show why containerd refused cases")
    arguments = parser.parse_args()
    first, last = map(int, arguments.seeds.split(":"))
    cases = [random_case(seed) for seed in range(first, last + 1)]
    with tempfile.TemporaryDirectory() as root:
        result = trio.run(compare, cases, Path(root), arguments.runtime)
    for name, reason in result.refused.items() if arguments.refused else ():
        print(f"{name}, refused by containerd: {reason!a}")
    for difference in result.differences:
        print(difference)
    ran = len(cases) - len(result.refused)
    print(f"containerd ran {ran} of {len(cases)} cases; {len(result.differences)} differences")
    return 1 if result.differences else 0


sys.exit(main())
