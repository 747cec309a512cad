"""Checks a command's exit code and output (`command` in `expect`)."""

from __future__ import annotations

import textwrap

from attrs import frozen

from k8slite.grammar.fields import POSITIVE_DURATION, TEXT, integer, option
from k8slite.lab.base.command_field import COMMAND, Command, command_text
from k8slite.lab.checkers.conditions.condition import Condition


@frozen(kw_only=True)
class CommandProbe(Condition):
    """A command succeeds. It runs beside the scenario's file, with the cluster's KUBECONFIG."""

    kind = "command"
    short = "run"
    run: Command = option(COMMAND, "a shell command, or a list of arguments")
    exit_code: int = option(integer(0, 255), "the expected exit code", 0, is_criterion=True)
    contains: str = option(TEXT, "text that its output must contain", "", is_criterion=True)
    every: float = option(POSITIVE_DURATION, "the time between two probes", 2.0)

    @property
    def description(self) -> str:
        return f"`{textwrap.shorten(command_text(self.run), 60, placeholder=' ...')}`"
