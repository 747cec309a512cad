"""Lets tests of a benchmark's standard error pass on a busy machine."""

import re


def without_busy_warning(errors):
    return re.sub(r"\Awarning: this machine is busy, .*\n", "", errors)
