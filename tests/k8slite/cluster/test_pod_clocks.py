"""Skewed clocks of pods on real clusters. The pods run a static busybox."""

from __future__ import annotations

import os
import signal
import subprocess
import time

import pytest

from k8slite.lab.faults.vocabulary import parse_step
from tests.k8slite.cluster.test_pod_faults import PODS, open_lab
from tests.needs import require_privileges
from tests.waiting import eventually

pytestmark = [
    pytest.mark.long,
    pytest.mark.machine,
    pytest.mark.slow,
    pytest.mark.skipif(os.uname().machine != "x86_64", reason="needs x86_64"),
]

DAY = 86_400
# awk reads the clock in one process that goes on running.
CLOCK = (
    "date +%s; exec awk 'BEGIN { while (1) { print systime(); fflush(); system(\"sleep .1\") } }'"
)


@pytest.fixture(
    scope="module",
    params=["root oci", pytest.param("user oci", marks=pytest.mark.campaign), "user process"],
)
def lab(request):
    user, runtime = request.param.split()
    if user == "root":
        require_privileges()
    if runtime == "process" and is_ptrace_restricted():
        pytest.skip("needs kernel.yama.ptrace_scope=0")
    with open_lab("--runtime", runtime, "--nodes", "1", "--fast", as_root=user == "root") as made:
        yield made


def is_ptrace_restricted():
    try:
        with open("/proc/sys/kernel/yama/ptrace_scope") as file:
            return int(file.read()) > 0
    except FileNotFoundError:
        return False


def start(lab, name, app, script=CLOCK, containers=("main",), **spec):
    base = {"image": "busybox", "command": ["sh", "-c", script]}
    spec |= {"containers": [{**base, "name": each} for each in containers]}
    spec["terminationGracePeriodSeconds"] = 0
    lab.cluster.get(PODS, {"metadata": {"name": name, "labels": {"app": app}}, "spec": spec})
    eventually(lambda: all(log(lab, name, each) for each in containers), explain=lab.cluster.logs)


def days(seconds):
    return round((int(seconds) - time.time()) / DAY)


def log(lab, pod, container="main"):
    """By how many days each line of a container's log is off."""
    command = ["kubectl", f"--kubeconfig={lab.cluster.layout.kubeconfig}", "logs", pod]
    done = subprocess.run([*command, "-c", container], capture_output=True, timeout=60, check=False)
    return [days(line) for line in done.stdout.split()]


def reaches(lab, pod, by, container="main"):
    return eventually(lambda: log(lab, pod, container)[-1:] == [by])


def inject(lab, kind, target, **options):
    return lab.faults.inject(parse_step({kind: {"target": target, **options}}))


def test_skews_reach_all_processes_of_a_pod_add_up_and_heal_in_any_order(lab):
    start(lab, "a", "skewed")
    start(lab, "other", "other")
    first = inject(lab, "skew", "pods:default/app=skewed", by="48h")
    assert first.evidence.took_effect
    assert "+172800.000s measured in default/a" in first.evidence.text
    assert reaches(lab, "a", 2)
    assert days(lab.run("a", "date +%s")) == 2
    start(lab, "later", "skewed")
    assert set(log(lab, "later")) == {2}

    second = inject(lab, "skew", "pod:default/a", by="-120h")
    assert reaches(lab, "a", -3)
    pause = inject(lab, "pause", "pod:default/a")
    assert pause.evidence.took_effect
    first.heal()
    pause.heal()
    assert reaches(lab, "a", -5)
    assert reaches(lab, "later", 0)
    inject(lab, "kill", "pod:default/a", **{"for": "0s"})
    assert eventually(lambda: set(log(lab, "a")) == {-5})

    second.heal()
    assert days(lab.run("a", "date +%s")) == 0
    assert reaches(lab, "a", 0)
    assert set(log(lab, "other")) == {0}


def test_time_chaos_skews_the_first_container_and_outlasts_the_injector(lab):
    start(lab, "two", "web", containers=("main", "side"))
    fault = lab.mesh("TimeChaos", "timeOffset: 24h")
    assert reaches(lab, "two", 1)
    os.kill(lab.injector(), signal.SIGKILL)
    assert fault.evidence.took_effect
    assert eventually(lambda: days(lab.run("two", "date +%s")) == 1)
    fault.heal()
    assert reaches(lab, "two", 0)
    assert set(log(lab, "two", "side")) == {0}
