"""Implements Services by iptables, in the current network namespace.

Only changed chains are written. The first sync reads what earlier runs left: its jumps are kept,
its chains are replaced or deleted. Each IP family has its own tools and rules.
"""

from __future__ import annotations

import logging
import shlex
from collections.abc import Sequence
from typing import Final

from k8slite.proxy.command import run_command
from k8slite.proxy.modes.iptables.rules import CANARY, JUMPS, ChainBuilder, Chains, changes
from k8slite.proxy.table import IPV4, IPV6, Table, by_family
from k8slite.proxy.writer import WriteFailed

log = logging.getLogger(__name__)

PREFIX: Final = "KUBE-"
LOCK_SECONDS: Final = 10
TOOLS: Final = {IPV4: "iptables", IPV6: "ip6tables"}
TABLES: Final = ("filter", "nat")
FIRST_CHAINS_AT_ONCE: Final = 100
"""Until a jump leads into our chains, the kernel checks none, so small transactions are fastest."""


class IptablesWriter:
    """Implements Services with iptables rules.

    `cluster_cidr` gives the pods' ranges, one for each IP family to serve, like kube-proxy's flag.
    `command` precedes every program, to enter a namespace in tests.
    """

    def __init__(self, cluster_cidr: str, *, command: Sequence[str] = ()) -> None:
        ranges = by_family(cluster_cidr)
        self._command = list(command)
        self._sides = [
            _Side(TOOLS[family], ChainBuilder(ranges[family], family), self._command)
            for family in ranges
        ]

    async def sync(self, table: Table) -> list[str]:
        """Write the rules for the table, atomically for each IP family."""
        for side in self._sides:
            await side.sync(table)
        return []

    async def check(self) -> None:
        """Check that the rules still exist. Like kube-proxy, this tests only a canary chain."""
        for side in self._sides:
            await side.check()

    async def cleanup(self) -> None:
        """Remove our jumps, then our chains, including those of earlier runs."""
        for side in self._sides:
            await side.cleanup()

    @property
    def is_written(self) -> bool:
        """Whether all rules exist, as far as is known."""
        return all(side.written is not None for side in self._sides)


class _Side:
    """The rules of one IP family. `written` is None while the existing rules are unknown."""

    def __init__(self, tool: str, builder: ChainBuilder, command: list[str]) -> None:
        self._tool = tool
        self._builder = builder
        self._command = command
        self.written: Chains | None = None

    async def sync(self, table: Table) -> None:
        wanted = self._builder.build(table)
        if wanted is self.written:
            return
        written, self.written = self.written, None  # unknown in case this fails
        if written is None:
            there, present = await self._read()
            if there:
                texts = changes(there, wanted)
            else:
                texts = ["".join(changes({}, wanted, at_once=FIRST_CHAINS_AT_ONCE))]
            jumps = _jumps([jump for jump in JUMPS if jump not in present])
        else:
            texts = changes(written, wanted, self._builder.touched)
            jumps = ""
        for text in (*texts, jumps):
            if text:
                await self._restore(text)
        self.written = wanted
        if texts:
            log.debug("rules written tool=%s bytes=%d", self._tool, sum(map(len, texts)))

    async def check(self) -> None:
        if self.written is None:
            return
        for table in TABLES:
            command = [self._tool, "-w", str(LOCK_SECONDS), "-t", table, "-S", CANARY]
            try:
                await run_command([*self._command, *command], "")
            except WriteFailed:
                log.warning("rules of %s in table %s are gone, written again", self._tool, table)
                self.written = None
                return

    async def cleanup(self) -> None:
        self.written = None
        lines: list[str] = []
        for table in TABLES:
            saved = await self._save(table)
            names = [line[1:].split()[0] for line in saved if line.startswith(f":{PREFIX}")]
            jumps = [line for line in saved if _leads_in(line)]
            if names or jumps:
                lines += [f"*{table}", *(f":{name} - [0:0]" for name in names)]
                lines += [f"-D{line.removeprefix('-A')}" for line in jumps]
                lines += [*(f"-X {name}" for name in names), "COMMIT"]
        if lines:
            await self._restore("\n".join([*lines, ""]))

    async def _read(self) -> tuple[Chains, list[tuple[str, str, str]]]:
        """Return our existing chains (with unknown contents), and our jumps."""
        chains: Chains = {}
        present: list[tuple[str, str, str]] = []
        for table in TABLES:
            for line in await self._save(table):
                if line.startswith(f":{PREFIX}"):
                    chains[table, line[1:].split()[0]] = ("unknown",)
                elif _leads_in(line):
                    _, chain, *_, target = shlex.split(line)
                    present += [
                        jump
                        for jump in JUMPS
                        if jump[:2] == (table, chain)
                        and jump[2].endswith(f" {target}")
                        and jump not in present
                    ]
        return chains, present

    async def _save(self, table: str) -> list[str]:
        text = await run_command([*self._command, f"{self._tool}-save", "-t", table], "")
        return text.splitlines()

    async def _restore(self, text: str) -> None:
        command = [f"{self._tool}-restore", "--noflush", "-w", str(LOCK_SECONDS)]
        await run_command([*self._command, *command], text)


def _leads_in(line: str) -> bool:
    """Return whether the rule is a jump from another chain into ours."""
    return (
        line.startswith("-A ")
        and not line.startswith(f"-A {PREFIX}")
        and line.rpartition(" -j ")[2].startswith(PREFIX)
    )


def _jumps(missing: Sequence[tuple[str, str, str]]) -> str:
    lines: list[str] = []
    for table in TABLES:
        own = [f"-I {chain} {rule}" for where, chain, rule in missing if where == table]
        if own:
            lines += [f"*{table}", *reversed(own), "COMMIT"]
    return "\n".join(lines) + "\n" if lines else ""
