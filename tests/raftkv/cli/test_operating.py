"""What an operator does to real members, and whether the commands tell the truth about it."""

import os
import shutil
import signal
import ssl
import subprocess
import sys
from pathlib import Path

import pytest

from raftkv.base.host import Address, parse_address
from raftkv.cli.survey import Survey
from tests.certificates import Authority
from tests.ports import free_port
from tests.raftkv.cli.stores import open_store
from tests.raftkv.cli.support import COMMAND, PATIENCE, environment, raftkv
from tests.raftkv.etcd.client import EtcdClient, grpc
from tests.waiting import eventually

pytestmark = pytest.mark.slow

PATRONI = """
import logging, sys, time
from patroni.dcs.etcd3 import Etcd3
from patroni.exceptions import DCSError
from patroni.postgresql.mpp import get_mpp

logging.disable()  # It reports each of its many attempts while the store is down.
config = {"namespace": "/app/", "scope": "db", "name": "one", "hosts": sys.argv[1]}
config |= {"ttl": 120, "retry_timeout": 10, "loop_wait": 1}
node = Etcd3(config | {"username": "ada", "password": "ada-word"}, get_mpp({}))
assert node.attempt_to_acquire_leader()
for line in sys.stdin:
    deadline = time.monotonic() + 40
    while True:
        assert time.monotonic() < deadline
        try:
            node.set_config_value('{"round": %d}' % int(line))
            cluster = node.get_cluster()
            if cluster.config and cluster.config.data["round"] == int(line):
                assert node.update_leader(cluster, 5)
                break
        except DCSError:
            pass
        time.sleep(0.1)
    print(cluster.leader.name, flush=True)
"""


@pytest.fixture(scope="module")
def single(tmp_path_factory):
    with open_store(tmp_path_factory.mktemp("single"), 1) as store:
        yield store


def assert_fails(ran, code, words):
    assert (ran.returncode, words in ran.stderr) == (code, True), ran.stderr


def test_bytes_come_back_as_they_went_in(single):
    value = bytes(range(256)) + "ä\r\n\\xff".encode()
    raftkv("put", "bytes", "-", endpoints=single.endpoints, data=value)
    env = environment(single.endpoints) | {"PYTHONIOENCODING": "ascii"}
    for flag, expected in (("--no-newline", value), ("--prefix", b"bytes\t%b\n" % value)):
        assert subprocess.check_output([*COMMAND, "get", "bytes", flag], env=env) == expected


@pytest.mark.parametrize("cause", ["deleted", "killed"])
def test_a_lost_lock_ends_even_a_daemon_that_ignores_sigterm(single, cause):
    script = "(setsid sh -c 'trap \"\" TERM; echo $$; exec sleep 60' &); sleep 60"
    command = [*COMMAND, "lock", cause, "--", "sh", "-c", script]
    with subprocess.Popen(
        command, env=environment(single.endpoints), stdout=subprocess.PIPE
    ) as lock:
        try:
            daemon = int(lock.stdout.readline())
            if cause == "deleted":
                single.must("del deleted/ --prefix")
                assert lock.wait(PATIENCE) == 5
                assert not os.path.exists(f"/proc/{daemon}")
        finally:
            lock.kill()
    eventually(lambda: not os.path.exists(f"/proc/{daemon}"))


def test_status_names_an_alarm_and_different_stores(single, tmp_path):
    with open_store(tmp_path, 1, "--quota", "10") as other:
        for command in ("status", "hash"):
            ran = raftkv(command, endpoints=f"{single.endpoints},{other.endpoints}")
            assert_fails(ran, 1, "belong to different stores")
        assert_fails(other.run("put key more-than-the-quota"), 1, "space exceeded")
        assert_fails(other.run("status"), 1, "NOSPACE")


@pytest.mark.long
def test_members_are_accounted_for_moved_and_kept_from_losing_their_quorum(tmp_path):
    with open_store(tmp_path, 3, started=False) as store:
        store.start("m1")
        store.must("member list --serializable")
        assert_fails(store.run("status", 2), 3, "no quorum")
        store.start("m2")
        store.must("put a 1")
        for command in ("status", "hash"):
            assert_fails(raftkv(command, endpoints=store.clients["m1"]), 3, "m3")
        assert store.run("member move-leader m3", 2).returncode != 0
        store.start("m3")
        store.wait_healthy()

        assert_fails(store.run(f"member update m3 {store.peers['m1']}"), 1, "address of m1")
        store.peers["m3"] = f"127.0.0.1:{free_port()}"
        store.must(f"member update m3 {store.peers['m3']}")
        assert store.peers["m3"] in store.must("member list")
        store.stop("m3")
        store.start("m3")
        store.wait_healthy()

        dead, living = store.followers()
        store.stop(dead)
        assert_fails(store.run(f"member remove {living}"), 1, "unhealthy cluster")
        store.must("put a 2", f"member remove {dead}", "put a 3")
        store.stop(living)
        store.start(living)
        eventually(lambda: f"is ignored for {dead}" in store.log(living))


def test_a_member_that_was_restored_alone_refuses_a_list_of_three(single, tmp_path):
    single.must(f"snapshot save {tmp_path}/backup")
    raftkv(*f"snapshot restore {tmp_path}/backup --name m1 --data-dir {tmp_path}/m1".split())
    with open_store(tmp_path, 3, started=False) as store:
        store.start("m1")
        assert store.processes["m1"].wait(PATIENCE) == 1
        assert "restored for a store without m2, m3" in store.log("m1")


@pytest.mark.long
def test_patroni_with_a_password_carries_on_after_each_restore(tmp_path):
    with open_store(tmp_path, 3, "--bcrypt-cost", "4") as store:
        store.protect()
        command = [sys.executable, "-c", PATRONI, store.endpoints]
        with subprocess.Popen(
            command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
        ) as patroni:
            try:
                for number in range(3):
                    if number == 1:
                        store.must(f"snapshot save {tmp_path}/backup")
                    if number:
                        restore(store, tmp_path / "backup")
                    if number < 2:  # so that it sees a higher term than a fresh store has
                        store.run(f"member move-leader {store.followers()[0]}")
                    print(number, file=patroni.stdin, flush=True)
                    assert patroni.stdout.readline() == "one\n"
            finally:
                patroni.kill()
        assert_fails(raftkv("get", "a", endpoints=store.endpoints), 1, "give --user")


def restore(store, backup):
    """Follow etcd's guide: its flags at the restore, and none of them at the start."""
    store.stop()
    for name in store.names:
        shutil.rmtree(store.directory / name)
        line = (
            f"snapshot restore --skip-hash-check=true --mark-compacted {backup} --name {name} "
            f"--data-dir {store.directory / name} --initial-cluster {store.initial_cluster} "
            f"--initial-advertise-peer-urls http://{store.peers[name]} --initial-cluster-token new"
        )
        assert raftkv(*line.split()).returncode == 0
    store.start(with_peers=False)
    store.wait_healthy()


@pytest.mark.long
def test_renewed_certificates_are_used_and_half_of_a_pair_is_not(tmp_path):
    ca, certificate, key = Authority(tmp_path / "first").files("member")
    renewed = Authority(tmp_path / "second").files("member")
    flags = ["--cert-file", certificate, "--key-file", key, "--peer-trusted-ca-file", ca]
    flags += ["--peer-cert-file", certificate, "--peer-key-file", key]
    with open_store(tmp_path, 2, *flags, scheme="https", started=False) as store:
        store.client_flags = ["--tls-ca", ca]
        store.start()
        store.wait_healthy()
        address, first = parse_address(store.clients["m1"]), Path(certificate).read_text()
        second = Path(renewed[1]).read_text()
        for text in ("", second[:300], second):
            Path(certificate).write_text(text)
            assert ssl.get_server_certificate(address) == first
        shutil.copy(renewed[2], key)
        shutil.copy(renewed[0], ca)
        assert ssl.get_server_certificate(address) == second
        store.stop("m2", how=signal.SIGTERM)
        store.start("m2")  # It trusts only the new authority, and so needs m1's new certificate.
        store.must("put a 1")
        trust = grpc.ssl_channel_credentials(Path(ca).read_bytes())
        for each in store.clients.values():
            with EtcdClient(each, trust) as client:
                client.call("KV/Put", key=b"forwarded")


def test_a_directory_without_a_log_is_not_called_sound(tmp_path):
    assert_fails(raftkv("wal", "verify", "--data-dir", str(tmp_path)), 1, "there is no log")


def test_status_knows_another_store_that_has_the_id_of_a_member_that_never_started():
    def status(id_, members, incarnations):
        fields = {"id": id_, "name": f"m{id_}", "leader": id_, "db_size": 0, "quota": 1}
        rows = {"members": members, "learners": [], "incarnations": incarnations}
        return {"cluster": "raftkv", "lineage": 0, "incarnation": 10 + id_, **fields, **rows}

    ours = status(1, [1, 2, 3], [[1, 11], [2, 12], [3, 0]])
    for third, kinds in ((status(3, [3], [[3, 13]]), ["stores"]), (status(3, [1, 2, 3], []), [])):
        survey = Survey({Address("a", 1): ours, Address("c", 1): third}, has_quorum=True)
        assert [problem.kind for problem in survey.problems()] == kinds
