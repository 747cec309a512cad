"""Patroni's store and etcd3gw, on a cluster that is started with etcd's own flags."""

import subprocess
import sys

import pytest

from tests.raftkv.cli.support import Member, raftkv, running
from tests.raftkv.server.support import free_addresses

pytestmark = pytest.mark.slow

PATRONI = """
import sys
from patroni.dcs.etcd3 import Etcd3
from patroni.postgresql.mpp import get_mpp

def node(name):
    config = {"scope": "db", "name": name, "ttl": 30, "retry_timeout": 20, "loop_wait": 10}
    return Etcd3(config | {"hosts": sys.argv[1]}, get_mpp({}))

one, two = node("one"), node("two")
assert one.get_cluster().is_unlocked()
assert one.initialize(sysid="1") and not two.initialize(sysid="2")
assert one.touch_member({"role": "primary"}) and one.attempt_to_acquire_leader()
assert not two.attempt_to_acquire_leader()
assert one.set_config_value('{"ttl": 30}')
while not (one.get_cluster().leader and two.get_cluster().leader and two.get_cluster().config):
    two.watch(None, 0.1)
assert one.update_leader(one.get_cluster(), 5)
assert one.delete_leader(one.get_cluster().leader)
while two.get_cluster().leader:
    two.watch(None, 0.1)
assert two.attempt_to_acquire_leader()
print(len(two._client.machines), two.get_cluster().config.data)
"""
ETCD3GW = """
import sys, etcd3gw

host, port = sys.argv[1].split(":")
client = etcd3gw.client(host=host, port=int(port))
events, cancel = client.watch_prefix("gw/")
lease = client.lease(30)
assert client.create("gw/a", "1", lease) and not client.create("gw/a", "2")
assert client.replace("gw/a", "1", "3") and client.put("gw/b", "4", lease)
assert lease.refresh() == 30 and lease.keys() == [b"gw/b"]
with client.lock("l") as lock:
    assert lock.is_acquired() and not client.lock("l").acquire()
print([value for value, _ in client.get_prefix("gw/", sort_order="descend")], len(client.members()))
print([next(events)["kv"]["value"] for _ in range(3)])
cancel()
"""


@pytest.fixture(scope="module")
def members(tmp_path_factory):
    directory, addresses = tmp_path_factory.mktemp("etcd-flags"), free_addresses(9)
    cluster = ",".join(f"infra{n}=http://{addresses[n]}" for n in range(3))
    made = []
    for n in range(3):
        member = Member(directory / str(n))
        member.client = str(addresses[3 + n])
        member.command[-1:] = [
            f"--name=infra{n}",
            f"--initial-advertise-peer-urls=http://{addresses[n]}",
            f"--listen-peer-urls=http://{addresses[n]}",
            f"--listen-client-urls=http://{addresses[6 + n]},http://{member.client}",
            f"--advertise-client-urls=http://{member.client}",
            "--initial-cluster-token=etcd-cluster-1",
            f"--initial-cluster={cluster}",
            "--initial-cluster-state=new",
            "--auto-compaction-retention=2s",
        ]
        made.append(member)
    with running(*made):
        assert raftkv("put", "up", "1", "--timeout", "30", endpoints=member.client).returncode == 0
        yield made


def run(program, member):
    ran = subprocess.run(
        [sys.executable, "-c", program, member.client], capture_output=True, text=True, timeout=120
    )
    assert ran.returncode == 0, ran.stderr
    return ran.stdout.splitlines()


@pytest.mark.long
def test_patroni_hands_over_its_leader_key(members):
    assert run(PATRONI, members[0]) == ["3 {'ttl': 30}"]


def test_etcd3gw(members):
    assert run(ETCD3GW, members[1]) == ["[b'4', b'3'] 3", "[b'1', b'3', b'4']"]


def test_old_history_is_compacted(members):
    for attempt in range(10_000):
        raftkv("put", "up", str(attempt), endpoints=members[0].client)
        old = raftkv("get", "up", "--revision", "2", endpoints=members[0].client)
        if old.returncode:
            break
    assert "compacted" in old.stderr


@pytest.mark.parametrize(
    ("flags", "advice"),
    [
        ("--listen-client-urls 127.0.0.1:2379", "http://HOST:PORT"),
        ("--listen-client-urls https://127.0.0.1:2379", "https needs --cert-file"),
        ("--name a --initial-cluster a=http://[::1", "http://HOST:PORT"),
        ("--listen-peer-urls http://a:1,http://b:1", "one address"),
        ("--heartbeat-interval 300", "five times"),
        ("--initial-cluster-state existing", "--join"),
        ("--auto-compaction-retention soon", "such as 30m"),
        ("--auto-compaction-mode revision --auto-compaction-retention 1h", "number of revisions"),
    ],
)
def test_wrong_flags_are_refused(tmp_path, flags, advice):
    ran = raftkv("serve", "--data-dir", str(tmp_path), *flags.split())
    assert (ran.returncode, advice in ran.stderr) == (2, True), ran.stderr
