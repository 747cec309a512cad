"""Host checks choose their fix by the type of a failure, and each fix is safe to paste."""

import errno
import os
import subprocess

import pytest

from k8slite.cluster.host import doctor, requirements, systemd, user_namespace
from k8slite.cluster.host.user_namespace import KernelFeature, ProbeFailed
from k8slite.lab.tools.doctor import faults
from k8slite.network import firewall

MANAGER = "user.slice/user-1000.slice/user@1000.service"


@pytest.mark.parametrize(
    ("error", "fix"),
    [
        (TimeoutError("Zeitüberschreitung"), "admit lo"),
        (OSError(errno.ECONNREFUSED, "Verbindungsaufbau abgelehnt"), "admit lo"),
        (OSError(errno.EHOSTUNREACH, "Host is unreachable"), "admit lo"),
        (OSError(errno.ENETUNREACH, "timed out"), "sudo ip link set lo up"),
    ],
)
def test_the_loopback_fix_does_not_depend_on_the_error_text(monkeypatch, error, fix):
    monkeypatch.setattr(firewall, "loopback_error", lambda: error)
    monkeypatch.setattr(firewall, "command_to_admit", "admit {}".format)
    assert requirements.loopback_problem().fix == fix


@pytest.mark.slow
@pytest.mark.parametrize(
    ("feature", "fix"),
    [
        (KernelFeature.OVERLAYFS, "export"),
        (KernelFeature.PROCFS, "run"),
        (KernelFeature.OTHER, ""),
    ],
)
def test_the_failed_feature_is_passed_from_the_probe_process(tmp_path, monkeypatch, feature, fix):
    def fail(_):
        raise ProbeFailed(user_namespace.NO_OVERLAY, feature)

    monkeypatch.setattr("os.geteuid", lambda: 1000)
    monkeypatch.setattr(requirements, "SYSCTLS", tmp_path)
    monkeypatch.setattr(user_namespace, "_isolate_child", lambda *_: None)
    monkeypatch.setattr(user_namespace, "_try_all", fail)
    assert requirements.kernel_problem(tmp_path).fix.partition(" ")[0] == fix
    assert user_namespace.missing(tmp_path) == user_namespace.NO_OVERLAY


@pytest.mark.parametrize(
    ("unit", "properties", "warns"),
    [
        ("app-gnome-code-42.scope", None, True),
        ("app-editor@1.service/child", "PartOf=a.target graphical-session.target\n", True),
        ("vte-spawn-1.scope", "PartOf=\nBindsTo=\n", False),
        ("run-u7.scope", None, False),
    ],
)
def test_a_lingering_user_is_warned_only_in_a_desktop_scope(monkeypatch, unit, properties, warns):
    monkeypatch.setattr(systemd, "own_group", lambda: f"{MANAGER}/app.slice/{unit}")
    monkeypatch.setattr(systemd, "_lingers", lambda uid: True)
    monkeypatch.setattr(systemd, "_output", lambda *_: properties)
    warning = systemd.logout_warning()
    assert (bool(warning), "systemd-run --user --scope" in warning) == (warns, warns)


def pasted(commands):
    """Run commands with a `sudo` that only prints its arguments, and what `tee` would write."""
    sudo = 'sudo() { echo "$*"; [ "$1" != tee ] || cat; }\n'
    return subprocess.check_output(["sh", "-ec", sudo + commands], text=True).splitlines()


def test_the_delegation_fix_writes_its_own_file_and_does_not_reboot(tmp_path, monkeypatch):
    (tmp_path / MANAGER).mkdir(parents=True)
    for group in (tmp_path, tmp_path / MANAGER):
        (group / "cgroup.controllers").write_text("memory pids")
    monkeypatch.setattr(systemd, "BASE", tmp_path)
    monkeypatch.setattr(systemd, "own_group", lambda: MANAGER)
    monkeypatch.setattr("os.geteuid", lambda: 1000)
    problem = systemd.why_no_scope()
    assert "log in again" in problem.what
    _, tee, *rest = pasted(problem.fix)
    assert tee.endswith("/k8slite-delegate.conf")
    assert rest == ["[Service]", "Delegate=cpu memory pids", "systemctl daemon-reload"]


def test_each_installation_gets_its_own_apparmor_profile_that_covers_pytest(tmp_path):
    one, two = (pasted(doctor.apparmor_commands(tmp_path / d / "k8slite")) for d in ("a'b", "a*b"))
    assert set(one).isdisjoint(two)
    assert '/a?b/{k8slite,pytest}" flags=(unconfined)' in one[1]


@pytest.mark.slow
@pytest.mark.machine
@pytest.mark.root
@pytest.mark.tool("iptables-restore")
def test_doctor_notices_a_missing_nfqueue_target(tmp_path, monkeypatch):
    if (found := faults._check_nfqueue()).status != "ok":
        pytest.skip(found.detail)
    (tmp_path / "iptables-restore").write_text("#!/bin/sh\necho no such target >&2; exit 2\n")
    (tmp_path / "iptables-restore").chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=os.pathsep)
    found = faults.examine_faults(tmp_path, "oci")[-1]
    assert found[:2] == ("network-faults", "missing")
    assert "no such target" in found.detail
    assert "xt_NFQUEUE" in found.fix
