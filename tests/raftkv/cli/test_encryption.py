"""TLS between and in front of members that are real processes."""

import json
import signal
import ssl

import pytest

from raftkv.base.host import parse_address
from tests.certificates import Authority
from tests.raftkv.cli.stores import open_store
from tests.raftkv.cli.support import PATIENCE, raftkv, raftkv_process
from tests.raftkv.etcd.client import EtcdClient, grpc
from tests.waiting import eventually


def peer_flags(ca, certificate, key):
    return ["--peer-trusted-ca-file", ca, "--peer-cert-file", certificate, "--peer-key-file", key]


@pytest.mark.long
@pytest.mark.sampled(1)
@pytest.mark.parametrize("lists_all_as_https", [False, True])
def test_tls_is_turned_on_one_member_at_a_time(tmp_path, lists_all_as_https):
    """A member gets its certificates only when it is its turn."""
    _, certificate, key = files = Authority(tmp_path / "pki").files("member")
    trust = grpc.ssl_channel_credentials((tmp_path / "pki/ca.pem").read_bytes())
    secure, written = [], []

    def call(name, method, **fields):
        with EtcdClient(store.clients[name], trust if name in secure else None) as client:
            return client.call(method, **fields)

    def id_of(name):
        return int(name[1:])

    def leader():
        return f"m{eventually(lambda: call('m3', 'Maintenance/Status').leader)}"

    def write_through_all():
        for name in store.names:
            written.append(b"%03d" % len(written))
            call(name, "KV/Put", key=written[-1])

    with open_store(tmp_path, 3) as store:
        for name in store.names:
            url = f"https://{store.peers[name]}"
            call(name, "Cluster/MemberUpdate", ID=id_of(name), peerURLs=[url])
            store.stop(name, how=signal.SIGTERM)
            secure.append(name)
            listed = ",".join(
                f"{each}={'https' if lists_all_as_https or each in secure else 'http'}://{at}"
                for each, at in store.peers.items()
            )
            flags = ["--cert-file", certificate, "--key-file", key, *peer_flags(*files)]
            flags += ["--listen-client-urls", f"https://{store.clients[name]}"]
            store.start(name, flags=[*flags, "--initial-cluster", listed])
            write_through_all()
            if leader() != name:
                call(leader(), "Maintenance/MoveLeader", targetID=id_of(name))
            write_through_all()
            members = call(name, "Cluster/MemberList").members
            urls = [each.peerURLs[0] for each in members] + [each.clientURLs[0] for each in members]
            assert [url.startswith("https:") for url in urls] == 2 * [
                each in secure for each in store.names
            ]
        assert [
            each.key for each in call("m1", "KV/Range", key=b"0", range_end=b"1").kvs
        ] == written
        for name in store.names:
            eventually(lambda: "all peers use TLS" in store.log(name))  # noqa: B023
            assert json.loads((tmp_path / name / "peer-tls").read_text())["tls"]


def restart(store, name, scheme, *flags):
    store.stop(name)
    (store.directory / f"{name}.log").write_text("")
    store.start(name, flags=["--listen-peer-urls", f"{scheme}://{store.peers[name]}", *flags])
    eventually(lambda: "serves etcd's API" in store.log(name))


@pytest.mark.long
@pytest.mark.parametrize("history", ["founded with https", "founded with --peers", "migrating"])
def test_a_member_that_has_used_tls_does_not_start_without_it(tmp_path, history):
    tls = peer_flags(*Authority(tmp_path / "pki").files("member"))
    with open_store(tmp_path, 2, started=False) as store:
        http = ["--initial-cluster", store.initial_cluster]
        native = ["--peers", store.initial_cluster.replace("http://", "")]
        first = {
            "founded with https": [*tls, http[0], http[1].replace("http:", "https:")],
            "founded with --peers": tls + native,
            "migrating": http,
        }
        store.start("m1", with_peers=False, flags=first[history])
        eventually(lambda: "serves etcd's API" in store.log("m1"))
        if history == "migrating":
            restart(store, "m1", "https", *tls)
        store.stop()
        for flags in (native, http, http + tls):
            store.start("m1", with_peers=False, flags=flags)
            assert store.processes["m1"].wait(PATIENCE) == 2
            assert "uses TLS with its peers" in store.log("m1").splitlines()[-1]


@pytest.mark.long
def test_a_migration_survives_restarts_and_is_undone_only_on_request(tmp_path):
    """`--initial-cluster` keeps its http URLs throughout."""
    tls = peer_flags(*Authority(tmp_path / "pki").files("member"))
    with open_store(tmp_path, 2) as store:
        for name in ("m1", "m1", "m2"):
            restart(store, name, "https", *tls)
            store.must("put a 1")
        eventually(lambda: "all peers use TLS" in store.log("m1"))

        restart(store, "m2", "http")
        assert "peer TLS is turned off" in store.log("m2")
        restart(store, "m1", "https", *tls)
        eventually(lambda: "no TLS with peer=2" in store.log("m1"))
        assert store.run("put a 2", timeout=2).returncode == 3
        assert "connected to peer" not in store.log("m1") + store.log("m2")

        restart(store, "m1", "https", *tls, "--allow-plaintext-peers")
        store.must("put a 3")
        restart(store, "m1", "http")
        store.must("put a 4")


@pytest.mark.long
def test_plaintext_peers_stay_allowed_on_a_member_without_a_recorded_stage(tmp_path):
    """Release 1.2 wrote no `peer-tls` file for a member that was founded with TLS."""
    tls = peer_flags(*Authority(tmp_path / "pki").files("member"))
    with open_store(tmp_path, 2, started=False) as store:
        listed = store.initial_cluster.replace("http:", "https:")
        store.start(flags=[*tls, "--initial-cluster", listed, "--allow-plaintext-peers"])
        eventually(lambda: "all peers use TLS" in store.log("m1"))
        restart(store, "m2", "http")
        store.must("put a 1")


def test_members_forward_whatever_their_client_urls_and_certificates_are(tmp_path):
    """No member has a certificate that another's client port accepts, nor its true address."""
    with open_store(tmp_path, 2, started=False) as store:
        credentials = {}
        for name in store.names:
            ca, certificate, key = Authority(tmp_path / f"pki-{name}").files("both")
            flags = ["--trusted-ca-file", ca, "--cert-file", certificate, "--key-file", key]
            flags += ["--listen-client-urls", f"https://{store.clients[name]}"]
            store.start(name, flags=[*flags, "--advertise-client-urls", "https://127.0.0.1:1"])
            pems = [(tmp_path / each).read_bytes() for each in (ca, key, certificate)]
            credentials[name] = grpc.ssl_channel_credentials(*pems)
        for name in store.names:
            with EtcdClient(store.clients[name], credentials[name]) as client:
                client.call("KV/Put", key=b"k")
                assert client.call("KV/Range", key=b"k").kvs[0].version == int(name[1:])


def test_a_member_whose_peers_are_all_https_never_connects_without_tls(tmp_path):
    files = Authority(tmp_path / "pki").files("member")
    with open_store(tmp_path, 2, started=False) as store:
        listed = store.initial_cluster.replace("http:", "https:")
        store.start("m1", flags=[*peer_flags(*files), "--initial-cluster", listed])
        store.start("m2")
        eventually(lambda: "no TLS with peer=2: the other side does not" in store.log("m1"))
        assert store.run("put a 1", timeout=2).returncode == 3
        assert "connected to peer" not in store.log("m1") + store.log("m2")


@pytest.mark.long
def test_a_member_that_was_restored_with_https_does_not_start_without_tls(tmp_path):
    files = Authority(tmp_path / "pki").files("member")
    with open_store(tmp_path / "old", 1) as store:
        store.must("put a 1", f"snapshot save {tmp_path / 'backup'}")
    with open_store(tmp_path, 1, started=False) as store:
        directory, peer = str(tmp_path / "m1"), store.peers["m1"]
        words = ["--name", "m1", "--data-dir", directory, "--initial-cluster", f"m1=https://{peer}"]
        assert raftkv("snapshot", "restore", str(tmp_path / "backup"), *words).returncode == 0
        refused = raftkv_process("serve", "--data-dir", directory)
        assert (refused.returncode, "give --peer-cert-file" in refused.stderr) == (2, True)
        store.start(with_peers=False, flags=peer_flags(*files))
        assert store.must("get a") == "1\n"
        assert ssl.get_server_certificate(parse_address(peer), timeout=PATIENCE)


@pytest.mark.parametrize(
    ("line", "words"),
    [
        ("serve --data-dir d --peer-listen https://127.0.0.1:1", "is a URL"),
        ("serve --data-dir d --name a --initial-cluster a=https://127.0.0.1:1", "https needs"),
        ("snapshot restore b --name a --initial-cluster a=https://a:1,b=http://b:1", "all https"),
        ("member add m4 https://127.0.0.1:1 --endpoints 127.0.0.1:1", "is a URL"),
    ],
)
def test_encryption_that_would_not_be_in_effect_is_refused(tmp_path, monkeypatch, line, words):
    monkeypatch.chdir(tmp_path)
    refused = raftkv(*line.split())
    assert (refused.returncode, words in refused.stderr) == (2, True), refused.stderr
