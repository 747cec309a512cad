"""Real clusters name what is wrong with them: changed code, a full disk, or dead DNS."""

from __future__ import annotations

import os
import shutil
import signal

import pytest

from k8slite.cluster.control_socket import control
from k8slite.cluster.launcher import cleanup, janitor
from k8slite.cluster.state.layout import Layout
from k8slite.pinned_code import PACKAGES, CodeChanged
from tests.k8slite.cluster.real import cluster
from tests.ordinary import PROJECT, as_user, make_home
from tests.waiting import eventually

pytestmark = [pytest.mark.long, pytest.mark.machine, pytest.mark.slow]

UP = ("up", "--detach", "--fast", "--control-planes", "1", "--nodes", "1")
CHANGED = "the installed version of k8slite has changed"


@pytest.fixture(params=["own user", pytest.param("rootless", marks=pytest.mark.campaign)])
def made(request):
    """A cluster whose commands prefer the packages in the directory `code` beside its home."""
    home = make_home()
    prefix = (*(as_user() if request.param == "rootless" else ()), "env", "PYTHONSAFEPATH=1")
    try:
        with cluster(home / "clusters", "causes", (*prefix, f"PYTHONPATH={home}/code")) as made:
            yield made
    finally:
        shutil.rmtree(home)


def wait_for_reason(made, *parts):
    def reasons():
        return made.status()["reasons"]

    eventually(
        lambda: any(all(part in each for part in parts) for each in reasons()),
        explain=lambda: f"{reasons()}{made.logs()}",
    )


def test_changed_code_is_named_and_never_loaded(made):
    code = made.home.with_name("code")
    for package in PACKAGES:
        ignore = shutil.ignore_patterns("*.pyc.*")  # bytecode that other tests are writing
        shutil.copytree(PROJECT / package, code / package, ignore=ignore)
    made.must(*UP)
    made.write("before")
    late_import = code / "k8slite/lab/injection/processes/injector.py"
    source = late_import.read_text()
    late_import.unlink()
    late_import.write_text(source)
    made.must("wait")

    record = made.layout.lock.with_name("code.json")
    hidden = record.rename(record.with_suffix(".hidden"))  # 1.2.0 writes none
    assert "another release started it" in made.must("status")
    hidden.rename(record)

    late_import.write_text(source[:3] + source[3].swapcase() + source[4:])  # of the same size
    for command in (("wait", "--timeout", "inf"), ("chaos", "kill", "raft-leader"), ("start",)):
        exit_code, output = made.run(*command)
        assert exit_code == 1
        assert "`k8slite stop --name causes && k8slite start --name causes`" in output
    assert "ready component=raftkv-1" in made.must("logs", "raftkv-1")
    with pytest.raises(control.Refused, match=CHANGED):
        control.ask(made.layout.socket, {"op": "heal"})
    os.kill(made.status()["own"]["zygote"]["pid"], signal.SIGKILL)
    wait_for_reason(made, "zygote", CHANGED)

    made.must("stop")
    made.must("start")
    made.must("wait")
    assert made.has("before")

    made.must("chaos", "pause", "scheduler-1", "--for", "inf")
    late_import.write_text(source)
    assert "healed: scheduler-1" in made.must("chaos", "heal", "--id", "1")


def test_a_command_with_outdated_code_still_deletes_its_temporary_cluster(tmp_path, monkeypatch):
    def refuse(*_):
        raise CodeChanged(CHANGED)

    monkeypatch.setenv("K8SLITE_HOME", str(tmp_path / "home"))
    monkeypatch.setattr(cleanup, "clean", refuse)
    layout = Layout(tmp_path / "home" / "temporary")
    layout.claim("temporary")
    janitor.delete_now("temporary", layout)
    assert not layout.root.exists()


def test_errors_that_no_log_has_and_dead_dns_are_named(made):
    made.must(*UP)
    eventually(lambda: made.get("/api/v1/namespaces/kube-system/services/kube-dns"))
    log = made.layout.log("raftkv-1")
    log.unlink()
    log.symlink_to("/dev/full")
    data = made.layout.data("raftkv-1")
    saved = data.rename(data.with_name("saved"))
    data.touch()
    try:
        os.kill(made.row("raftkv-1")["pid"], signal.SIGKILL)
        eventually(lambda: "raftkv-1" in made.row("raftkv-1")["last_words"])
    finally:
        log.unlink()
    data.unlink()
    saved.rename(data)
    made.must("wait")

    path = "/api/v1/namespaces/kube-system"
    service = made.get(f"{path}/services/kube-dns")
    service["spec"]["selector"] = {"app": "dns"}
    del service["metadata"]["resourceVersion"]
    made.get(f"{path}/services/kube-dns", service, method="PUT")
    made.must("wait")  # the built-in server still answers
    container = {"name": "c", "image": "busybox", "command": ["sleep", "600"]}
    pod = {
        "metadata": {"name": "mute", "labels": {"app": "dns"}},
        "spec": {"containers": [container], "terminationGracePeriodSeconds": 0},
    }
    made.get(f"{path}/pods", pod)
    eventually(lambda: made.status()["dns_add_on"])
    if made.layout.read()[0].bridged:
        wait_for_reason(made, "cluster DNS is down: pod kube-system/mute does not answer")
    made.get(f"{path}/pods/mute", method="DELETE")
    wait_for_reason(made, "cluster DNS is down", "no pod matches its selector")
    made.get(f"{path}/services/kube-dns", method="DELETE")
    made.must("wait")
