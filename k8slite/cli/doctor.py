"""Implements `k8slite doctor`, which checks the host's capabilities and suggests fixes."""

from __future__ import annotations

import argparse
import signal
import sys
import textwrap
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from k8slite.cli.common import add_command, add_output
from k8slite.cli.output import print_json, print_table
from k8slite.cluster.state.layout import home

if TYPE_CHECKING:
    from k8slite.cluster.host.doctor import Finding

DOCTOR: Final = """\
Check which k8slite features work on this machine, and print commands that fix what is missing.
Run it as the user who will run `k8slite up`.

With --full, doctor also starts small clusters to test resource limits, each proxy mode,
NetworkPolicies and each family of faults. That takes about a minute, and prints the details that
a bug report needs. Nothing is left behind, except for any kernel modules that were loaded.

Each check is `ok`, `missing` (clusters run without that feature) or `error` (`up` would fail, or
a --full test failed). The exit code is 1 if there is an error, otherwise 0.
"""
VERDICTS: Final = {
    "oci": "`k8slite up` will run pods as containers.",
    "none": "`k8slite up` will start a control plane, but no pods: they need containers.",
    "": "`k8slite up` will fail until the errors are fixed.",
}
TRIAL_FAILED: Final = "A test failed although its requirements are met. Please report this output."
COLOURS: Final = {"ok": "green", "missing": "yellow", "error": "red"}


def add_commands(commands: Any) -> None:
    doctor = add_command(
        commands, "doctor", "check which features work on this machine", _doctor, DOCTOR
    )
    doctor.add_argument("--dir", type=Path, help="check this directory instead of $K8SLITE_HOME")
    doctor.add_argument(
        "--full", action="store_true", help="also test each feature on process clusters"
    )
    add_output(doctor)


def _doctor(arguments: argparse.Namespace) -> int:
    from k8slite.cluster.host.doctor import Report, examine
    from k8slite.cluster.host.facts import machine_facts
    from k8slite.lab.tools.doctor.faults import examine_faults

    for number in (signal.SIGTERM, signal.SIGHUP):  # so that the trials clean up
        if signal.getsignal(number) is signal.SIG_DFL:
            signal.signal(number, signal.default_int_handler)
    directory = (arguments.dir or home()).resolve()
    runtime, findings = examine(directory)
    findings += examine_faults(directory, runtime)
    if arguments.full and runtime:
        from k8slite.lab.tools.doctor.full import try_everything

        findings = try_everything(Report(runtime, findings), directory, _print_progress)
    is_ok = all(finding.status != "error" for finding in findings)
    if arguments.output == "json":
        checks = [finding._asdict() for finding in findings]
        print_json({"ok": is_ok, "runtime": runtime, "checks": checks, "machine": machine_facts()})
    else:
        if arguments.full:
            print_table(("MACHINE", ""), list(machine_facts().items()))
            print()
        _print_findings(findings)
        print(f"\n{TRIAL_FAILED if runtime and not is_ok else VERDICTS[runtime]}")
    return 0 if is_ok else 1


def _print_progress(check: str) -> None:
    print(f"trying {check} ...", file=sys.stderr)


def _print_findings(findings: list[Finding]) -> None:
    rows = [finding[:3] for finding in findings]
    print_table(("CHECK", "STATUS", "DETAIL"), rows, colours={1: COLOURS})
    for fix in dict.fromkeys(finding.fix for finding in findings if finding.fix):
        checks = " and ".join(finding.check for finding in findings if finding.fix == fix)
        print(f"\nTo fix {checks}:\n{textwrap.indent(fix, '    ')}")
