"""Other spellings of flags: aliases, and the abbreviations that earlier releases accepted."""

from __future__ import annotations

import argparse
from typing import Final

from raftkv.base.cli.spellings import add_alias, add_usual_aliases, keep_abbreviations

ALIASES: Final = {
    "chaos service": {"--setup": "--setup-command"},
    "chaos leader": {"--setup": "--setup-command"},
    "chaos database": {"--setup": "--setup-command"},
    "chaos operator": {"--setup": "--setup-files", "--workload": "--workload-files"},
    "chaos run": {"--keep": "--keep-cluster"},
    "chaos power-loss": {"--keep": "--keep-unsynced"},
    "image prune": {"--keep": "--keep-size"},
    "bench pods": {"--repeats": "--samples"},
}
"""An unambiguous name for each flag that means something else in another command."""
NEWER_FLAGS: Final = {
    "chaos service": ("--fixes", "--realistic", "--upstream-dir"),
    "chaos leader": ("--fixes", "--realistic", "--upstream-dir", "--disable-default-cni"),
    "chaos database": (
        "--fixes",
        "--realistic",
        "--upstream-dir",
        "--failover",
        "--failover-timeout",
        "--operator",
    ),
    "down": ("--delete-store-data",),
    "chaos search": ("--nodes", "--zones", "--upstream", "--upstream-dir"),
    "chaos stall-leases": ("--no-allow-idle",),
    "up": (
        "--heartbeat-interval",
        "--disable-default-cni",
        "--disable-service-load-balancer",
        "--runtime-handlers",
        "--control-plane-endpoint",
        "--control-plane-files",
        "--static-pods",
        "--apiserver-health-check",
    ),
    "image build-python": ("--archive",),
}
"""The flags that begin like a flag of an earlier release, which keeps its abbreviations."""


def add_spellings(parser: argparse.ArgumentParser) -> None:
    """Add the spellings to a complete parser and to all its subcommands."""
    command = parser.prog.partition(" ")[2]
    stated = [flag for flag in parser._option_string_actions if "=" in flag]  # --fast=false
    keep_abbreviations(parser, *NEWER_FLAGS.get(command, ()), *stated)
    for flag, alias in ALIASES.get(command, {}).items():
        add_alias(parser, flag, alias)
    add_usual_aliases(parser)
    for action in parser._actions:
        if isinstance(action, argparse._SubParsersAction):
            for child in action.choices.values():
                add_spellings(child)
