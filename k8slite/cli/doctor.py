"""`k8slite doctor`: what this machine allows, what is missing, and how to get it."""

from __future__ import annotations

import argparse
from pathlib import Path
from typing import Any, Final

from k8slite.cli.common import add_command, add_output
from k8slite.cli.output import print_json, print_table
from k8slite.cluster.layout import home

__all__ = ["add_commands"]

DOCTOR: Final = """\
Try what clusters need from this machine, and show the command that provides whatever is missing.
Run it as the user who will run `up`. It changes nothing.

A check is `ok`, `missing` (clusters run without that feature) or `error` (`up` would fail). The
exit code is 1 if there is an error, else 0.
"""
VERDICTS: Final = {
    "oci": "`k8slite up` will run pods as containers.",
    "process": "`k8slite up` will run pods as plain processes, not as containers.",
    "": "`k8slite up` will fail until the errors are fixed.",
}
COLOURS: Final = {"ok": "green", "missing": "yellow", "error": "red"}


def add_commands(commands: Any) -> None:
    doctor = add_command(commands, "doctor", "check what this machine allows", _doctor, DOCTOR)
    doctor.add_argument("--dir", type=Path, help="check this directory instead of $K8SLITE_HOME")
    add_output(doctor)


def _doctor(arguments: argparse.Namespace) -> int:
    from k8slite.cluster.host.doctor import examine

    runtime, findings = examine((arguments.dir or home()).resolve())
    if arguments.output == "json":
        checks = [finding._asdict() for finding in findings]
        print_json({"ok": bool(runtime), "runtime": runtime, "checks": checks})
    else:
        rows = [finding[:3] for finding in findings]
        print_table(("CHECK", "STATUS", "DETAIL"), rows, colours={1: COLOURS})
        for finding in findings:
            if finding.fix:
                print(f"\nTo fix {finding.check}:\n    {finding.fix}")
        print(f"\n{VERDICTS[runtime]}")
    return 0 if runtime else 1
