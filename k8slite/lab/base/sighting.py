"""What an inspection of a pod has found, and the shell loop that runs `exec` rules. Pure."""

from __future__ import annotations

import re
from typing import Final, Literal

import attrs

OUTPUT_MAX: Final = 64 * 1024
ANSWER_SECONDS: Final = 30.0
"""How long a pod may take to answer. Connecting anew would slow a busy machine further."""
LOOP: Final = 'while read -r _; do (eval "$1") </dev/null 2>&1; echo "k8slite-exit-code $?"; done'
"""Runs a script for each line of input, because starting a process in a container is costly."""
ENDED: Final = re.compile(rb"k8slite-exit-code ([0-9]+)\n")


@attrs.frozen
class Sighting:
    """A pod as the kernel shows it, whatever its status in the API says."""

    state: Literal["running", "frozen", "stopped"]
    starts: tuple[float, ...] = ()
    """When each of its running containers started, on CLOCK_BOOTTIME."""
    unacknowledged: int = 0
    """How many of its TCP connections have sent data that has not arrived yet."""
    succeeded: bool | None = None
    """Whether the request or command succeeded. None if there was none, or it had no result."""
    result: str = ""
    output: str = ""


def excerpt(output: bytes, wanted: str) -> bytes:
    """Shorten an output, such as a page of metrics, to its end, but keep `wanted` if it occurs.

    More output can be appended to the result, which can then be shortened again.
    """
    text = wanted.encode()
    end = output[-OUTPUT_MAX:]
    return text + b" ... " + end if text in output and text not in end else end
