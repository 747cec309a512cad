"""`raftkv bench --hosts` against real SSH servers."""

import contextlib
import json
import os
import signal
import subprocess

import pytest

from raftkv.base.version import VERSION
from raftkv.bench.hosts.certificates import issue
from raftkv.bench.stores.etcd import find_etcd, version
from tests.raftkv.bench.busy import without_busy_warning
from tests.raftkv.bench.ssh_hosts import RAFTKV, Hosts
from tests.waiting import eventually

pytestmark = [
    pytest.mark.slow,
    pytest.mark.long,
    pytest.mark.root,
    pytest.mark.machine,
    *map(pytest.mark.tool, ("sshd", "ssh", "ip", "nsenter")),
]


@pytest.fixture
def hosts(tmp_path):
    with contextlib.ExitStack() as stack:
        yield Hosts(tmp_path, stack)


def under_load(hosts):
    bench = hosts.bench("--sizes", "3", "--rates", "20", "--seconds", "300")
    eventually(lambda: hosts.processes("raftkv.bench.load.closed_loop") or bench.poll())
    assert bench.poll() is None, bench.communicate()
    return bench


@pytest.mark.campaign
def test_the_decision_table_is_measured_on_the_hosts(hosts):
    bench = hosts.bench("--failures", "--rounds", "1", "--seconds", "0.5", "-o", "json")
    output, errors = bench.communicate(timeout=300)
    assert bench.returncode == 0, errors
    (row,) = json.loads(output)["results"]
    assert (row["members"], row["lost"], row["acknowledged"] > 0) == (3, 0, True)
    assert row["healthy"]["leader_cpu_us"] > 0
    assert row["healthy"]["leader_bytes"] > 3 * 256  # its own log, and two followers
    assert "estimated_per_second" not in row["healthy"]
    assert hosts.leftovers() == []


@pytest.mark.campaign
@pytest.mark.tool("etcd")
def test_etcd_on_the_hosts_gets_the_same_failures_and_protocol(hosts):
    flags = "--failures --compare etcd --target all --rounds 1 --seconds 1 --clients 6 --rate 30"
    bench = hosts.bench(*flags.split(), "--remote-etcd", find_etcd(), "-o", "json")
    output, errors = bench.communicate(timeout=400)
    assert bench.returncode == 0, errors
    found = json.loads(output)
    assert [(row["store"], row["version"], row["protocol"]) for row in found["results"]] == [
        ("raftkv", VERSION, "etcd"),
        ("etcd", version(), "etcd"),
    ]
    assert all(row["acknowledged"] and row["healthy"]["leader_bytes"] for row in found["results"])
    assert list(found["host_disturbances"]) == ["a", "b", "c"]
    assert hosts.leftovers() == []


@pytest.mark.parametrize(
    "how", ["SIGKILL", *(pytest.param(x, marks=pytest.mark.campaign) for x in ("Ctrl-C", "link"))]
)
def test_nothing_is_left_even_of_frozen_members(hosts, how):
    bench = under_load(hosts)
    assert len(hosts.processes("serve")) == len(list(hosts.data.iterdir())) == 3
    for pid in hosts.processes("serve"):
        os.kill(pid, signal.SIGSTOP)
    if how == "SIGKILL":
        bench.kill()
    elif how == "Ctrl-C":
        os.killpg(bench.pid, signal.SIGINT)
        output, errors = bench.communicate(timeout=60)
        assert (output, without_busy_warning(errors), bench.returncode) == ("", "", 130)
    else:
        hosts.ip("user", "link set to-b nomaster")
        errors = without_busy_warning(bench.communicate(timeout=90)[1])
        assert errors.startswith("bench quorum: host b: "), errors
    eventually(lambda: not hosts.leftovers(), explain=hosts.leftovers)


@pytest.mark.campaign
def test_members_accept_only_the_certificate_of_their_run(hosts):
    under_load(hosts)
    command = next(iter(hosts.processes("serve").values()))
    endpoint = next(word for word in command if "--client-listen=" in word).partition("=")[2]
    own, other = command[command.index("--tls-ca") :][:6], []
    for part, pem in issue([endpoint.partition(":")[0]]).items():
        (hosts.home / f"{part}.pem").write_text(pem)
        other += [f"--tls-{part}", hosts.home / f"{part}.pem"]

    def can_write(timeout, *tls):
        put = [RAFTKV, "put", "k", "v", "--endpoints", endpoint, "--timeout", timeout, *tls]
        return subprocess.run(hosts.inside("user", *put)).returncode == 0

    assert can_write("60s", *own)
    assert not can_write("2s", *own[:2], *other[2:])
    assert not can_write("2s")


@pytest.mark.campaign
@pytest.mark.tool("nft")
def test_hosts_behind_nat_are_measured_and_described(hosts):
    hosts.hide_behind_nat()
    public = "a=198.51.100.1,b=198.51.100.2/192.0.2.2,c=198.51.100.3"
    flags = "--sizes 3 --clients 4 --rounds 1 --seconds 2 --kill-leader -o json"
    bench = hosts.bench("--hosts", public, *flags.split())
    output, errors = bench.communicate(timeout=120)
    assert bench.returncode == 0, errors
    found = json.loads(output)
    assert [each["hosts"] for each in found["round_trips"]] == [["a", "b"], ["a", "c"], ["b", "c"]]
    assert [each["host"] for each in found["disks"] if each["fsync_ms"]] == ["a", "b", "c"]
    assert (found["shared_machines"], found["results"][0]["leaders"]) == ([["a", "b", "c"]], ["a"])


@pytest.mark.campaign
def test_a_closed_link_between_two_followers_is_named(hosts):
    hosts.ip("b", "route add unreachable 192.0.2.3")
    bench = hosts.bench("--sizes", "3", "--clients", "1", "--rounds", "1")
    assert "host b: it cannot reach c at 192.0.2.3:" in bench.communicate(timeout=120)[1]


def test_a_host_that_cannot_be_used_is_named(hosts):
    old = hosts.home / "old"
    old.write_text("#!/bin/sh\necho Welcome; echo raftkv 0.9.0\n")
    old.chmod(0o755)
    for flags, problem in (
        (["--hosts", "a,192.0.2.100"], "host 192.0.2.100: ssh: connect to host"),
        (["--remote-raftkv", "/nowhere/raftkv"], "host b: cannot run /nowhere/raftkv"),
        (["--remote-raftkv", old], "host b: it has raftkv 0.9.0"),
        (["--compare", "etcd", "--remote-etcd", "/nowhere"], "host b: cannot run /nowhere;"),
        (["--remote-dir", "/nowhere"], "host b: --remote-dir /nowhere: No such file"),
        (["--hosts", "b=192.0.2.2/192.0.2.1"], "host b: cannot listen at 192.0.2.1"),
        (["--hosts", "b=192.0.2.1"], "host b: this machine cannot reach 192.0.2.1:"),
    ):
        bench = hosts.bench("--hosts", "b", *flags)
        (line,) = without_busy_warning(bench.communicate(timeout=90)[1]).splitlines()
        assert (bench.returncode, problem in line) == (1, True), line
    eventually(lambda: not hosts.leftovers(), explain=hosts.leftovers)
