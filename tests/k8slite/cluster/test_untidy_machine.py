"""Machines with VPNs, firewalls, odd shells and file systems, imitated in private namespaces."""

from __future__ import annotations

import datetime
import json
import os
import subprocess
import sys
from ipaddress import IPv4Network

import pytest
from cryptography import x509

from k8slite.cluster.host import requirements, user_namespace
from k8slite.cluster.identity import pki
from k8slite.cluster.processes.supervised import SupervisedProcess
from k8slite.cluster.settings.address_ranges import node_subnet
from k8slite.cluster.settings.spec import ClusterSpec, Component, InvalidSpec
from k8slite.cluster.state.layout import Layout
from k8slite.cluster.supervision.waiting import Waiting
from k8slite.kubelet.runtime.local.oci.delegated import delegated_group

pytestmark = pytest.mark.machine

PRELUDE = f"""
k8slite() {{ {sys.executable} -m k8slite.cli.main "$@"; }}
trap 'k8slite down >/dev/null 2>&1' EXIT
ip link set lo up
"""


def on_own_machine(tmp_path, script):
    """Run a script with a network and mounts of its own; returns its output."""
    command = ["unshare", "-mnpf", "--mount-proc", "--kill-child", "sh", "-c", PRELUDE + script]
    env = {**os.environ, "K8SLITE_HOME": str(tmp_path / "home")}
    done = subprocess.run(command, cwd=tmp_path, env=env, capture_output=True, timeout=170)
    return (done.stdout + done.stderr).decode()


@pytest.mark.parametrize(
    ("routes", "pool"),
    [
        (["0.0.0.0/1", "128.0.0.0/1"], "10.89.0.0/16"),
        (["10.0.0.0/8"], "172.29.0.0/16"),
        (["10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16"], "10.89.0.0/16"),
    ],
)
def test_nodes_find_a_subnet_beside_a_vpn(routes, pool):
    given = {"within": "", "taken": (), "routes": [IPv4Network(route) for route in routes]}
    assert IPv4Network(node_subnet("a", previous="", **given)).subnet_of(IPv4Network(pool))
    assert node_subnet("a", previous="10.89.7.0/24", **given) == "10.89.7.0/24"


@pytest.mark.parametrize(
    ("flags", "words"),
    [
        ({"pod_cidr": "10.96.0.0/12"}, "overlap"),
        ({"pod_cidr": "10.1.0.0/24"}, "too small"),
        ({"service_cidr": "10.1.2.3/16"}, "did you mean 10.1.0.0/16"),
        ({"node_cidr": "127.0.0.0/16"}, "reserved"),
        ({"node_cidr": "fd00::/64"}, "one IPv4 range"),
    ],
)
def test_impossible_ranges_are_refused(flags, words):
    with pytest.raises(InvalidSpec, match=words):
        ClusterSpec(runtime="oci", proxy="iptables", **flags)


@pytest.mark.long
@pytest.mark.campaign
@pytest.mark.root
@pytest.mark.tool("ip")
@pytest.mark.tool("runc")
def test_a_firewall_is_named_and_its_fix_works_beside_a_vpn_in_an_odd_shell(tmp_path):
    script = """
        ip link add vpn type bridge; ip link set vpn up
        for to in 10.0.0.0/8 0.0.0.0/1 128.0.0.0/1; do ip route add $to dev vpn; done
        iptables -A INPUT -i lo -j ACCEPT; iptables -P INPUT DROP
        path=$PATH; export PATH=/usr/bin:/bin LC_ALL=C PYTHONUTF8=0; umask 277
        k8slite up --detach --control-planes 1 --nodes 1 2>failed; cat failed
        PATH=$path sh -c "$(sed -n 's/.*(fix: sudo \\(.*\\))$/\\1/p' failed)"
        k8slite up --detach --control-planes 1 --nodes 1; cat home/local/cluster.json
    """
    output = on_own_machine(tmp_path, script)
    assert "firewall blocks incoming packets" in output
    assert "1 node, oci pods" in output
    assert '"subnet": "172.29.' in output


@pytest.mark.long
@pytest.mark.root
@pytest.mark.tool("ip")
def test_unsuitable_file_systems_are_named(tmp_path):
    script = """
        mkdir l u w o n; mount -t overlay o -o lowerdir=l,upperdir=u,workdir=w o
        mount -t tmpfs -o noexec n n
        k8slite doctor -o json --dir o >report; k8slite up --detach --dir n/c
    """
    assert "is mounted noexec" in on_own_machine(tmp_path, script)
    report = json.loads((tmp_path / "report").read_text())
    checks = {each["check"]: each for each in report["checks"]}
    assert (report["ok"], report["runtime"]) == (True, "none")
    assert "which is on overlayfs" in checks["containers"]["detail"]
    assert "in a container, on a volume" in checks["containers"]["fix"]


@pytest.mark.root
@pytest.mark.tool("ip")
def test_overlays_can_be_tried_alone(tmp_path):
    ask = f"import sys, pathlib, {user_namespace.__name__} as u; "
    ask += "print([u.why_no_overlay(pathlib.Path(each)) for each in sys.argv[1:]])"
    script = f"""
        mkdir l u w o; mount -t overlay o -o lowerdir=l,upperdir=u,workdir=w o
        {sys.executable} -c '{ask}' l o
    """
    assert on_own_machine(tmp_path, script).startswith(f"['', '{user_namespace.NO_OVERLAY} in ")


def test_ubuntus_restriction_is_named(tmp_path, monkeypatch):
    (tmp_path / "kernel").mkdir()
    (tmp_path / "kernel/apparmor_restrict_unprivileged_userns").write_text("1\n")
    monkeypatch.setattr(requirements, "SYSCTLS", tmp_path)
    monkeypatch.setattr("os.geteuid", lambda: 1000)
    denied = user_namespace.ProbeFailed("any wording", user_namespace.KernelFeature.NAMESPACES)
    monkeypatch.setattr(user_namespace, "probe_containers", lambda _: denied)
    fix = requirements.kernel_problem(tmp_path).fix
    assert fix == "sudo sysctl -w kernel.apparmor_restrict_unprivileged_userns=0"


@pytest.mark.parametrize(("answer", "found"), [("yes", "run.scope"), ("no", "")])
def test_the_users_systemd_is_asked_about_delegation(tmp_path, monkeypatch, answer, found):
    (tmp_path / "run.scope").mkdir()
    for name in ("controllers", "procs", "subtree_control"):
        (tmp_path / f"run.scope/cgroup.{name}").write_text("cpu memory pids")
    (tmp_path / "systemctl").write_text(f"#!/bin/sh\necho Delegate={answer}\n")
    (tmp_path / "systemctl").chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path))
    assert delegated_group(tmp_path, "0::/run.scope\n") == found


@pytest.mark.parametrize(
    "wrong", [("YEARS", -1), ("VALID_FROM", datetime.datetime.now() + datetime.timedelta(days=400))]
)
def test_certificates_of_another_time_are_renewed_with_the_same_key(tmp_path, monkeypatch, wrong):
    with monkeypatch.context() as patch:
        patch.setattr(pki, *wrong)
        pki.make_pki(tmp_path, [pki.admin])
    key = (tmp_path / "ca.key").read_bytes()
    pki.make_pki(tmp_path, [pki.admin])
    assert (tmp_path / "ca.key").read_bytes() == key
    for name in ("ca.crt", "admin.crt"):
        made = x509.load_pem_x509_certificate((tmp_path / name).read_bytes())
        now = datetime.datetime.now(datetime.UTC)
        assert made.not_valid_before_utc < now < made.not_valid_after_utc


def test_a_slow_start_shows_the_last_error_of_this_start(tmp_path):
    layout, kept = Layout(tmp_path), SupervisedProcess(Component("kubelet", 1), process=object())
    layout.logs.mkdir()
    with layout.log(kept.name).open("a", buffering=1) as log:
        print(json.dumps({"level": "error", "message": "old"}), file=log)
        waiting = Waiting(layout, [kept])
        assert waiting.reasons()[0].startswith("kubelet-1: no error so far")
        print(json.dumps({"level": "warning", "message": "no route"}), file=log)
    assert waiting.reasons()[0].startswith("kubelet-1: no route")
    kept.ready = True
    assert "may be unrelated: kubelet-1: no route" in waiting.reasons()[0]


@pytest.mark.parametrize("module", ["k8slite.cli.main", "raftkv.cli"])
def test_other_systems_get_one_sentence(module):
    script = f"import sys; from {module} import main; sys.platform = 'darwin'; sys.exit(main())"
    done = subprocess.run([sys.executable, "-c", script], capture_output=True, text=True)
    assert (done.returncode, done.stderr.count("\n")) == (1, 1)
    assert "Linux only" in done.stderr
