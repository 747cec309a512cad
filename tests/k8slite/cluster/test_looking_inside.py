"""One command shows a node's network or the store, as root and rootless, also during faults."""

from __future__ import annotations

import json
import shutil
from pathlib import Path

import pytest

from k8slite.cli.command import parser
from k8slite.proxy.modes.ipvs.listing import list_servers
from k8slite.proxy.modes.ipvs.plan import VirtualServer
from k8slite.proxy.modes.ipvs.steps import Live
from tests.k8slite.cluster.real import cluster
from tests.ordinary import as_user, make_home
from tests.waiting import eventually

SLOW = ("--dial-timeout=30s", "--command-timeout=30s")


def real(test):
    return pytest.mark.long(pytest.mark.machine(pytest.mark.slow(test)))


@pytest.fixture(params=[pytest.param("own user", marks=pytest.mark.campaign), "rootless"])
def made(request):
    home = make_home()
    prefix = as_user() if request.param == "rootless" else ()
    try:
        with cluster(home / "clusters", "inside", prefix) as made:
            yield made
    finally:
        shutil.rmtree(home)


@real
@pytest.mark.tool("runc")
@pytest.mark.tool("iptables-restore")
def test_a_node_shows_its_rules_and_runs_commands_even_without_its_kubelet(made):
    words = made.must("up", "--detach", "--fast", "--store", "memory", "--nodes", "1")
    if "iptables proxy" not in words:
        pytest.skip("nodes cannot be network namespaces here")
    eventually(lambda: "default/kubernetes" in made.must("node", "rules", "node-1"))
    for name, row in {**made.status()["components"], **made.status()["own"]}.items():
        title = Path(f"/proc/{row['pid']}/cmdline").read_text().rstrip("\0")
        assert title == f"k8slite: {name} [inside]"

    made.must("chaos", "kill", "kubelet-1", "--for", "inf")
    made.must("node", "exec", "node-1", "--", "iptables", "-t", "nat", "-N", "ADDED-BY-HAND")
    assert "ADDED-BY-HAND" in made.must("node", "rules", "node-1")
    assert made.run("node", "exec", "node-1", "--", "sh", "-c", "exit 7") == (7, "")
    assert made.run("node", "exec", "node-1", "--", "no-such-program")[0] == 127
    assert made.run("node", "rules", "node-9") == (
        1,
        "error: there is no node 'node-9'; there are node-1\n",
    )
    assert "--store raftkv" in made.run("store", "env")[1]


@real
@pytest.mark.tool("etcdctl")
@pytest.mark.parametrize("made", ["rootless"], indirect=True)
def test_raftkv_and_etcdctl_reach_every_member_also_after_a_restart(made):
    made.must("up", "--detach", "--api-only", "--fast")
    made.write("seen-from-inside")
    status = made.must("store", "exec", "--", "raftkv", "status")
    assert "raftkv-3" in status
    assert " 0 B" not in status, "each member reports its memory"
    keys = made.must("store", "exec", "--", "etcdctl", "get", "--prefix", "", "--keys-only", *SLOW)
    assert "seen-from-inside" in keys

    made.must("chaos", "kill", "raftkv-2", "--for", "0")
    eventually(lambda: made.row("raftkv-2")["restarts"] and made.all_run())
    at_second = ("store", "exec", "--member", "raftkv-2", "--")
    eventually(lambda: made.run(*at_second, "etcdctl", "put", "greeting", "hello", *SLOW)[0] == 0)
    assert "hello" in made.must(*at_second, "raftkv", "get", "greeting")

    variables = json.loads(made.must("store", "env", "-o", "json"))
    members = made.must("store", "exec", "--", "etcdctl", "member", "list", *SLOW)
    assert all(url in members for url in variables["ETCDCTL_ENDPOINTS"].split(","))
    assert f"export RAFTKV_TLS_CA={variables['ETCDCTL_CACERT']}\n" in made.must("store", "env")
    without_key = ("env", "-u", "ETCDCTL_CERT", "-u", "ETCDCTL_KEY", "etcdctl", "get", "greeting")
    assert made.run(*at_second, *without_key, "--command-timeout=1s")[0] != 0
    assert "there are raftkv-1" in made.run("store", "env", "--member", "raftkv-7")[1]


@pytest.mark.parametrize("command", ["node exec node-1", "store exec"])
def test_the_words_after_the_first_double_dash_belong_to_the_program(command):
    program = ["kubectl", "exec", "--name", "web", "--", "ls", "--"]
    parsed = parser("").parse_args([*command.split(), "--name", "ours", "--", *program])
    assert (parsed.name, parsed.program) == ("ours", program)


def test_virtual_servers_are_listed_in_the_format_of_ipvsadm_save():
    servers = {
        VirtualServer("UDP", "fd00::a", 53): Live("lc", 0, {("fd01::2", 53): 0}),
        VirtualServer("TCP", "10.96.0.1", 443): Live("rr", 60, {("10.0.0.2", 6443): 1}),
    }
    assert list(list_servers(servers)) == [
        "-A -t 10.96.0.1:443 -s rr -p 60",
        "-a -t 10.96.0.1:443 -r 10.0.0.2:6443 -m -w 1",
        "-A -u [fd00::a]:53 -s lc",
        "-a -u [fd00::a]:53 -r [fd01::2]:53 -m -w 0",
    ]
