"""Removes everything that proxies have written in a network namespace, in any mode."""

from __future__ import annotations

import shutil
from collections.abc import Sequence
from typing import Final

from k8slite.proxy.modes.iptables.writer import TOOLS, IptablesWriter
from k8slite.proxy.modes.ipvs.writer import BALANCER, Enter, IpvsWriter
from k8slite.proxy.modes.nftables.writer import NftablesWriter
from k8slite.proxy.writer import WriteFailed, Writer

EVERYWHERE: Final = "0.0.0.0/0,::/0"
"""Both IP families."""


async def cleanup(command: Sequence[str], enter: Enter) -> list[str]:
    """Remove the rules of all proxy modes, and return a message for each failure.

    `command` and `enter` lead into the namespace, for programs and for this thread.
    """
    writers: list[Writer] = [NftablesWriter(EVERYWHERE, enter=enter)]
    if all(map(shutil.which, TOOLS.values())):
        writers.append(IptablesWriter(EVERYWHERE, command=command))
    if BALANCER.exists() and shutil.which("nft"):
        writers.append(IpvsWriter("", [], command=command, enter=enter))
    problems = []
    for writer in writers:
        try:
            await writer.cleanup()
        except WriteFailed as error:
            problems.append(str(error))
    return problems
