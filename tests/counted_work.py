"""Finds work that grows faster than its input, by counting the lines that each function executes.

Unlike a time, a count does not depend on the machine, and it names the function. So small inputs
are enough: with three times the input, a scan for each event runs nine times as many lines.
"""

import sys
from collections import Counter
from contextlib import contextmanager
from pathlib import Path

import k8slite

ROOT = Path(k8slite.__file__).parent
ACTORS = tuple(str(ROOT / package) for package in ("client", "controllers", "scheduler"))
SLACK_LINES = 600
"""A function may run this many more lines by chance."""
TOLERANCE = 1.5


@contextmanager
def counting_lines(directories=ACTORS):
    """Count the lines that run in these directories during the block, by function."""
    by_code = Counter()
    counts = Counter()

    def on_line(frame, event, _):
        by_code[frame.f_code] += 1
        return on_line

    def on_call(frame, event, _):
        return on_line if frame.f_code.co_filename.startswith(directories) else None

    before = sys.gettrace()
    sys.settrace(on_call)
    try:
        yield counts
    finally:
        sys.settrace(before)
        for code, lines in by_code.items():
            function = code.co_qualname.removesuffix(".<locals>.<genexpr>")
            counts[f"{Path(code.co_filename).name}: {function}"] += lines


def superlinear(small, large, factor):
    """Describe the functions whose counts grew clearly more than `factor` times."""
    return [
        f"{function} ran {small[function]} lines, and {lines} for {factor} times the input"
        for function, lines in large.most_common()
        if lines > small[function] * factor * TOLERANCE + SLACK_LINES
    ]
