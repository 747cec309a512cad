"""Runs the trials of `doctor --full` on small temporary clusters."""

from __future__ import annotations

import contextlib
import os
import socket
import tempfile
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Final

from k8slite.api.status import ApiError
from k8slite.cluster.control_socket.control import NotRunning, Refused
from k8slite.cluster.host.doctor import Finding, Report
from k8slite.cluster.host.file_systems import nearest_directory
from k8slite.cluster.host.problem import HostCheck
from k8slite.cluster.host.user_namespace import is_machines_root
from k8slite.cluster.launcher.cleanup import leftovers
from k8slite.cluster.launcher.janitor import deleted_if_killed
from k8slite.cluster.launcher.start import CannotStart
from k8slite.cluster.launcher.stop import CannotEnd
from k8slite.cluster.state.layout import find
from k8slite.lab.injection.processes.pods.connections import connections_of
from k8slite.lab.tools.doctor.pods import NoEffect, Pods
from k8slite.lab.tools.doctor.trials import SERVICES, TRIALS, FeatureTrial
from k8slite.lab.worlds.processes.fixture import open_processes

FAILURES: Final = (NoEffect, Refused, NotRunning, ApiError, CannotStart, CannotEnd, OSError)


def try_everything(report: Report, directory: Path, tell: Callable[[str], None]) -> list[Finding]:
    """Run the trials, and return the report's findings updated with their results.

    A trial that fails is an error, since the report has found all that it needs. This changes the
    environment of the process. `tell` gets the name of each trial as it begins.
    """
    findings = {each.check: each for each in report.findings}
    if why := _why_no_resets():
        findings[HostCheck.RESETS] = Finding(HostCheck.RESETS, "missing", why)
    lacking = {each.check for each in findings.values() if each.status != "ok"}
    usual_proxy = HostCheck.IPTABLES if report.runtime == "oci" else HostCheck.USERSPACE
    with _own_home(directory):
        for service in SERVICES:
            possible = []
            for trial in (service, *TRIALS) if service.check == usual_proxy else (service,):
                if trial.check in lacking:
                    continue
                lacks = [each for each in (*trial.needs, *service.needs) if each in lacking]
                if lacks or (trial.needs_root and not is_machines_root()):
                    detail = f"not tried, since it needs {lacks[0] if lacks else 'root'}"
                    findings[trial.check] = Finding(trial.check, "missing", detail)
                else:
                    possible.append(trial)
            if possible:
                findings |= {each.check: each for each in _on_cluster(possible, tell)}
    return list(findings.values())


def _why_no_resets() -> str:
    """Why no process can copy a socket; "" if it can. Docker forbids that, but allows tracing."""
    try:
        with socket.socket():
            connections_of([os.getpid()])
    except OSError as error:
        needs = "Linux 5.6, and in a container --cap-add SYS_PTRACE"
        return f"pod sockets are not accessible ({error.strerror}): that needs {needs}"
    return ""


@contextlib.contextmanager
def _own_home(directory: Path) -> Iterator[None]:
    """Keep clusters and caches apart from the user's, but on the same file system."""
    with tempfile.TemporaryDirectory(prefix=".k8slite-", dir=nearest_directory(directory)) as home:
        os.environ.update(K8SLITE_HOME=home, K8SLITE_CACHE=f"{home}/.cache", K8SLITE_OFFLINE="1")
        yield


def _on_cluster(trials: Sequence[FeatureTrial], tell: Callable[[str], None]) -> list[Finding]:
    """Run trials on a new cluster. The first must be a Service trial, which the others need."""
    service, *others = trials
    name = f"doctor-{os.urandom(3).hex()}"
    findings = []
    layout = find(name)
    runtime = "process" if service.check is HostCheck.USERSPACE else "auto"  # the pods are ours
    tell(service.check)
    try:
        with (
            deleted_if_killed(name, layout),
            open_processes(
                name=name,
                control_planes=1,
                nodes=2,
                fast=True,
                runtime=runtime,
                proxy=service.check.value,
                allow_egress=True,
            ) as cluster,
        ):
            pods = Pods(cluster)
            pods.start()
            service.run(pods)
            for trial in others:
                tell(trial.check)
                findings.append(_outcome(trial, pods))
        if left := leftovers(name, layout):
            raise NoEffect(f"the test cluster left behind: {'; '.join(left)}")
    except FAILURES as error:
        untried = f"not tried, since {service.check} has failed"
        rest = [Finding(each.check, "missing", untried) for each in others[len(findings) :]]
        return [_failure(service, error), *findings, *rest]
    return [Finding(service.check, "ok", service.success), *findings]


def _outcome(trial: FeatureTrial, pods: Pods) -> Finding:
    try:
        trial.run(pods)
    except FAILURES as error:
        pods.cluster.heal()
        return _failure(trial, error)
    return Finding(trial.check, "ok", trial.success)


def _failure(trial: FeatureTrial, error: Exception) -> Finding:
    without_logs = str(error).partition("\n--- ")[0]
    return Finding(trial.check, "error", " ".join(without_logs.split()))
