"""Checks the host's own packet filter rules, which a cluster must not change."""

from __future__ import annotations

import os
import shutil
import subprocess
from typing import Final

COMMANDS: Final = (("iptables-save",), ("nft", "list", "ruleset"))
MARKS: Final = ("KUBE-", "K8SLITE", "k8slite")


def rules_of_ours() -> list[str]:
    """Rules in the host's namespace with names that clusters use; empty without root."""
    if os.geteuid() != 0:
        return []
    found = []
    for command in COMMANDS:
        if shutil.which(command[0]):
            done = subprocess.run(command, capture_output=True, text=True, check=False)
            found += [
                f"rule {line.strip()}"
                for line in done.stdout.splitlines()
                if any(mark in line for mark in MARKS)
            ]
    return found
