"""Runs a command repeatedly at a fixed rate (the `command` workload)."""

from __future__ import annotations

from typing import Final

import attrs

from k8slite.grammar.fields import number, option
from k8slite.lab.base.command_field import COMMAND, NOT_SIMULATED, Command
from k8slite.lab.journal import Op
from k8slite.lab.journal.secrets.foreign import redacted
from k8slite.lab.workloads import workload as w

ERROR_LENGTH_MAX: Final = 200


@attrs.frozen(kw_only=True)
class CommandLoad(w.Workload):
    """A command of your own, started again and again. An exit code other than 0 is an error."""

    kind = "command"
    short = "run"
    run: Command = option(COMMAND, "a shell command, or a list of arguments")
    rate: float = option(number(0.01, 100), "runs per second (default: 1)", 1.0)
    timeout: float = w.timeout_option(10.0)
    concurrency: int = w.concurrency_option(16)

    def why_not(self, cluster: w.Abilities) -> str:
        return NOT_SIMULATED if cluster.simulated else ""

    async def open(self, context: w.LoadContext) -> w.LoadClient:
        return _Client(self.run, context)


@attrs.define
class _Client(w.LoadClient):
    command: Command
    context: w.LoadContext

    async def invoke(self, op: Op) -> Op:
        result = await self.context.world.run_command(self.command, self.context.directory)
        last = redacted(result.output.strip().rpartition("\n")[2])[:ERROR_LENGTH_MAX]
        if not result.started:
            raise w.NotSent(last)
        if result.code:
            raise w.Failed(f"exit code {result.code}: {last}".removesuffix(": "), certain=True)
        return op
