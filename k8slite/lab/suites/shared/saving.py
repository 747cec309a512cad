"""Writes a suite's tests as scenario files, for `--save`."""

from __future__ import annotations

import os
import shlex
import textwrap
from collections.abc import Mapping, Sequence
from pathlib import Path
from types import MappingProxyType
from typing import Any

from k8slite.grammar.fields import Invalid
from k8slite.lab.experiments.progress import say, warn
from k8slite.lab.journal.secrets.hiding import Passwords
from k8slite.lab.journal.verdict import Result
from k8slite.lab.objects.older_volumes import describe_loss
from k8slite.lab.scenario.format import dump
from k8slite.lab.scenario.passwords import saved_text
from k8slite.lab.suites.shared.clusters import SuiteClusters
from k8slite.lab.suites.shared.plans import SuiteTest, document_of


def save_tests(
    clusters: SuiteClusters,
    tests: Sequence[SuiteTest],
    directory: Path,
    losses: Mapping[str, Sequence[str]] = MappingProxyType({}),
) -> int:
    """Write the tests and print the commands that run them. Returns the exit code.

    `losses` names the data in the user's cluster that each test can destroy.
    """
    flags = clusters.flags
    files = {directory / f"{test.name}.yaml": test for test in tests if not test.skipped}
    setup: dict[str, Any] = {}
    copies = {}
    issued = {}
    if deployment := clusters.deployment:
        loads = [archive.command for archive in flags.archives]
        setup = {"cluster": clusters.fields, **deployment.as_fields(directory, loads)}
        copies = {directory / name: copy for name, copy in deployment.copies().items()}
        issued = {directory / name: file for name, file in deployment.certificate_files().items()}
    for path in filter(os.path.lexists, [*files, *copies, *issued]):
        raise Invalid(f"--save would overwrite {path}: delete it, or choose another directory")
    for line in clusters.findings.lines():
        say(line)
    for path, copy in copies.items():
        _write(path, copy, clusters.passwords)
    for path, content in issued.items():
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(dump(content), encoding="utf-8")
    for test in tests:
        if test.skipped:
            say(f"{test.name} is skipped: {test.skipped}")
    for path, test in files.items():
        warning = ""
        if volumes := losses.get(test.name):
            warning = f"with --name {flags.name}, {describe_loss([test.name], volumes)}"
            warn(f"{path}: {warning}")
        _write(path, document_of(test.name, {**setup, **test.spec}), clusters.passwords, warning)
        name = ["--name", flags.name] if flags.name else []
        print(shlex.join(["k8slite", "chaos", "run", str(path), *name]))
    return 0 if files else Result.INCONCLUSIVE.exit_code


def _write(
    path: Path, document: Mapping[str, Any], passwords: Passwords, warning: str = ""
) -> None:
    lines = textwrap.wrap(warning and f"WARNING: {warning}.", 98, break_on_hyphens=False)
    header = "".join(f"# {line}\n" for line in lines)
    text, messages = saved_text(document, passwords, str(path), header)
    for message in messages:
        say(message)
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text, encoding="utf-8")
