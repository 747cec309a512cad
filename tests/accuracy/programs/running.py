"""Runs `k8slite chaos leader` on a program, as a user would."""

import functools
import json
import shlex
import string
import subprocess

from tests.accuracy.programs.packages import DRIVERS, PYTHON


@functools.cache
def _usage(k8slite):
    return subprocess.check_output([k8slite, "chaos", "leader", "--help"], text=True)


def known_tests(k8slite, tests):
    """Leave out the tests that an older k8slite lacks."""
    return [test for test in tests if f" {test}" in _usage(k8slite)]


def batches(tests):
    """Divide tests among clusters, because their flags and control planes differ."""
    groups = (
        ("renewal", "rollout", "crash"),
        ("partition", "freeze", "slow-api"),
        ("node", "control-plane"),
    )
    return [batch for group in groups if (batch := [test for test in group if test in tests])]


def _manifest(program, package, logs):
    variables = [
        f"LEASE={program.lease_seconds}",
        f"DEADLINE={program.deadline_seconds}",
        f"RETRY={program.retry_seconds}",
        *(f"{switch}=1" for switch in program.switches),
    ]
    values = {
        "image": "runtime:1" if program.package.runtime else "busybox",
        "command": ["env", *variables, *program.command.split()],
        "package": str(package),
        "drivers": str(DRIVERS),
        "logs": str(logs),
    }
    template = string.Template((DRIVERS / "controller.yaml").read_text())
    return template.substitute({name: json.dumps(value) for name, value in values.items()})


def _image_command(k8slite, package):
    words = ["build-rootfs", "runtime:1", "--program", package.runtime]
    if package is PYTHON:
        script = str(DRIVERS / "recording.py")
        words = ["build-python", "runtime:1", script, "--python", package.runtime]
    return f"{shlex.join([k8slite, 'image', *words])} --name $K8SLITE_CLUSTER"


def _new_directory(parent):
    """Create the next numbered directory. Other threads may be doing the same."""
    number = 1
    while True:
        directory = parent / f"{number:02}"
        try:
            directory.mkdir(parents=True)
        except FileExistsError:
            number += 1
        else:
            return directory


def run_batch(program, tests, package, output, k8slite, flags):
    """Run tests in one cluster, and keep the report and the logs in a new numbered directory."""
    directory = _new_directory(output / program.name)
    (directory / "logs").mkdir()
    (directory / "manifest.yaml").write_text(_manifest(program, package, directory / "logs"))
    words = [k8slite, "chaos", "leader", f"default/{program.lease}", "-f", "manifest.yaml", *flags]
    if "--mount" in _usage(k8slite):  # the nodes of an older k8slite see the whole machine
        words += ["--mount", f"{package}:ro,{DRIVERS}:ro,{directory / 'logs'}"]
    if (objects := DRIVERS / f"{program.package.name}.yaml").exists():
        words += ["-f", objects]
    # With --setup, the tests run in turn. Parallel clusters would mix their elections in the logs.
    setup = _image_command(k8slite, program.package) if program.package.runtime else "true"
    words += ["--setup", setup, "--setup-timeout", "5m"]
    if program.work:
        words += ["--work", program.work]
    if {"partition", "freeze"} & set(tests):
        words += ["--work-log", program.work_log]
    words += ["--nodes", "2" if "node" in tests else "1", "--only", *tests]
    words += ["--report", ".", "--output", "json"]
    print(f"{program.name}: running {', '.join(tests)} in {directory}", flush=True)
    with (directory / "output.json").open("w") as out, (directory / "progress").open("w") as log:
        subprocess.run(words, cwd=directory, stdout=out, stderr=log, check=False)
