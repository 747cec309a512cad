"""The NATS client, against real servers on loopback."""

import contextlib
import json
import signal
import socket
import uuid

import nkeys
import pytest

from k8slite.lab.engines import ENGINES
from k8slite.lab.kits.database.suite import handshake
from tests.accuracy.databases import jetstream
from tests.k8slite.lab.workloads.clients import servers
from tests.k8slite.lab.workloads.clients.test_ready_made import client, ok, repeated
from tests.k8slite.lab.workloads.clients.test_servers import certificate
from tests.needs import require_tool
from tests.ports import free_port
from tests.waiting import eventually

pytestmark = [pytest.mark.slow, pytest.mark.campaign]
__all__ = ["certificate"]
HOST = "127.0.0.1"


def listens(port):
    with socket.socket() as probe:
        return probe.connect_ex((HOST, port)) == 0


@contextlib.contextmanager
def server(directory, name="n0", **fields):
    port, monitor = free_port(), free_port()
    config = {"listen": f"{HOST}:{port}", "http": f"{HOST}:{monitor}", "server_name": name}
    config |= {"jetstream": {"store_dir": str(directory / name)}, **fields}
    path = directory / f"{name}.conf"
    path.write_text(json.dumps(config, indent=1))
    with servers.started([require_tool("nats-server"), "-c", path]) as process:
        eventually(lambda: listens(port))
        env = {"CLIENT_PORT": str(port), "CLIENT_MONITOR_PORT": str(monitor)}
        try:
            yield servers.Server(process, {**env, "CLIENT_TIMEOUT": "2"})
        finally:
            process.kill()


@contextlib.contextmanager
def cluster(directory):
    """Yield three servers, each with a function that asks its own client."""
    ports = [free_port() for _ in range(3)]
    routes = [f"nats://{HOST}:{port}" for port in ports]
    load = str(uuid.uuid4())
    with contextlib.ExitStack() as stack:
        members = []
        for port in ports:
            peers = {"name": "shop", "listen": f"{HOST}:{port}", "routes": routes}
            member = stack.enter_context(server(directory, f"n{port}", cluster=peers))
            members.append((member, stack.enter_context(client("nats", "set", member.env, load))))
        yield members


def test_a_stream_has_one_leader_keeps_its_order_and_is_gone_after_a_drop(tmp_path):
    with cluster(tmp_path) as members:
        asks = [ask for _, ask in members]
        for ask in asks:
            repeated(lambda: ask("status"), lambda a: a["value"]["replicates"])  # noqa: B023
        assert (asks[0]("add", 1)["type"], asks[0]("read")["type"]) == ("fail", "gone")
        repeated(lambda: asks[0]("setup", 3))
        assert asks[1]("setup", 3) == ok()
        for ask, value in zip([*asks, *asks], [7, 0, 7, 3, 2, 9], strict=True):
            repeated(lambda: ask("add", value))  # noqa: B023
        assert [repeated(lambda: ask("read")) for ask in asks] == [ok([7, 0, 7, 3, 2, 9])] * 3  # noqa: B023
        assert sorted(ask("leader")["value"] for ask in asks) == [False, False, True]
        assert all(repeated(lambda: ask("in-sync")) for ask in asks)  # noqa: B023
        assert [asks[2]("drop"), asks[2]("drop")] == [ok(), ok()]
        repeated(lambda: asks[0]("read"), lambda answer: answer["type"] == "gone")


def test_a_write_without_a_majority_is_unknown_and_a_silent_server_may_still_lead(tmp_path):
    with cluster(tmp_path) as members:
        repeated(lambda: members[0][1]("setup", 3))
        eventually(lambda: any(ask("leader")["value"] for _, ask in members))
        *followers, (_, leader) = sorted(members, key=lambda each: each[1]("leader")["value"])
        for follower, _ in followers:
            follower.process.send_signal(signal.SIGSTOP)
        assert leader("add", 1)["type"] == "info"
        assert followers[0][1]("leader")["type"] == "info"


@pytest.mark.parametrize(
    "fields",
    [
        {"authorization": {"token": "a secret"}},
        {"authorization": {"users": [{"user": "app", "password": "a secret"}]}},
        {
            "system_account": "SYS",
            "accounts": {
                "SYS": {"users": [{"user": "admin", "password": "no streams"}]},
                "APP": {"jetstream": "enabled", "users": [{"user": "app", "password": "a secret"}]},
            },
        },
    ],
    ids=["token", "user", "accounts"],
)
def test_only_a_login_that_may_use_streams_is_accepted(tmp_path, fields):
    with server(tmp_path, **fields) as running:
        accepted = []
        found = ENGINES["nats"].configured_logins((tmp_path / "n0.conf").read_text(), {})
        for user, password in [("", ""), *found]:
            login = {"CLIENT_USER": user, "CLIENT_PASSWORD": password}
            with client("nats", "set", running.env | login) as ask:
                accepted += [password] * (ask("status")["value"]["role"] == "peer")
        assert accepted == ["a secret"]


def test_an_nkey_seed_is_a_login(tmp_path):
    seed = nkeys.encode_seed(bytes(range(32)), nkeys.PREFIX_BYTE_USER)
    users = [{"nkey": nkeys.from_seed(bytearray(seed)).public_key.decode()}]
    ((_, password),) = ENGINES["nats"].configured_logins(f"{seed.decode()}\n", {})
    with server(tmp_path, authorization={"users": users}) as running:
        for given, role in (("", "denied"), (password, "peer")):
            with client("nats", "set", running.env | {"CLIENT_PASSWORD": given}) as ask:
                assert ask("status")["value"]["role"] == role


def test_a_user_who_may_not_use_the_api_is_denied(tmp_path):
    user = {"user": "app", "password": "word", "permissions": {"publish": "orders.>"}}
    with server(tmp_path, authorization={"users": [user]}) as running:
        login = {"CLIENT_USER": "app", "CLIENT_PASSWORD": "word"}
        with client("nats", "set", running.env | login) as ask:
            assert "permissions violation" in ask("status")["value"]["error"]


def test_the_reader_of_message_files_finds_what_was_written(tmp_path):
    with server(tmp_path) as running, client("nats", "set", running.env) as ask:
        assert [ask("setup", 1), ask("add", 4), ask("add", 1000)] == [ok()] * 3
        (file,) = tmp_path.glob("n0/jetstream/*/streams/*/msgs/*.blk")
        eventually(lambda: jetstream.stored(lambda _: file.read_bytes()) == {4, 1000})


def test_the_printed_fix_makes_the_server_sync_each_write(tmp_path):
    def interval_of(running):
        with client("nats", "set", running.env) as ask:
            return ask("status")["value"]["settings"]["sync_interval"]

    path = tmp_path / "n0.conf"
    with server(tmp_path) as running:
        assert interval_of(running) == "120s"
    path.write_text(ENGINES["nats"].configured(path.read_text(), {"sync_interval": "always"}))
    with servers.started([require_tool("nats-server"), "-c", path]):
        eventually(lambda: listens(int(running.env["CLIENT_PORT"])))
        assert interval_of(running) == "always"


@pytest.mark.parametrize("first", [False, True], ids=["after the greeting", "handshake first"])
def test_tls_is_found_and_a_client_certificate_is_sent(tmp_path, certificate, first):
    crt, key = map(str, certificate)
    own = {"CLIENT_TLS_CERT": crt, "CLIENT_TLS_KEY": certificate[1].read_text()}
    tls = {"cert_file": crt, "key_file": key, "ca_file": crt}
    tls |= {"verify": True, "handshake_first": first}
    with server(tmp_path, tls=tls) as running:
        protocol = handshake.protocol_of(HOST, int(running.env["CLIENT_PORT"]))
        assert protocol == (handshake.TLS if first else "nats with tls")
        with client("nats", "set", running.env | {"CLIENT_TLS": "1"}) as ask:
            assert ask("status")["type"] == "fail"
        with client("nats", "set", running.env | own) as ask:
            assert [ask("setup", 1), ask("add", 4), ask("read")] == [ok(), ok(), ok([4])]


def test_a_server_without_jetstream_is_named_as_such(tmp_path):
    with server(tmp_path, jetstream=False) as running:
        protocol = handshake.protocol_of(HOST, int(running.env["CLIENT_PORT"]))
        assert "without JetStream" in handshake.REFUSALS[protocol]
