"""What the built-in clients make of real servers with replicas, restricted users and TLS."""

import contextlib
import os
import socket
import subprocess
import tempfile
import threading
from pathlib import Path

import pymysql
import pytest
import redis

from tests.k8slite.lab.workloads.clients import servers
from tests.k8slite.lab.workloads.clients.test_ready_made import client, ok, repeated
from tests.needs import require_tool
from tests.ports import free_port
from tests.waiting import eventually

pytestmark = [pytest.mark.slow, pytest.mark.long]


def status_of(name, env):
    with client(name, "set", env) as ask:
        return repeated(lambda: ask("status"))["value"]


@pytest.fixture(scope="module")
def certificate(tmp_path_factory):
    """A certificate for another name, which is its own authority, and its key."""
    directory = tmp_path_factory.mktemp("tls")
    command = [require_tool("openssl"), "req", "-x509", "-nodes", "-subj", "/CN=db"]
    command += ["-newkey", "rsa:2048", "-out", "crt", "-keyout", "key"]
    subprocess.run(command, cwd=directory, check=True, capture_output=True)
    return directory / "crt", directory / "key"


@pytest.fixture
def unread_authorities(tmp_path, monkeypatch):
    """Fail if a client loads the system's CAs, which is too slow to do for each connection."""
    os.mkfifo(pipe := tmp_path / "authorities")
    monkeypatch.setenv("SSL_CERT_FILE", str(pipe))
    readers = []
    ended = threading.Event()

    def count_readers():
        while not ended.wait(0.01):
            with contextlib.suppress(OSError):  # opening fails unless a reader waits
                os.close(os.open(pipe, os.O_WRONLY | os.O_NONBLOCK))
                readers.append(True)

    thread = threading.Thread(target=count_readers)
    thread.start()
    yield
    ended.set()
    thread.join()
    assert not readers


@pytest.mark.parametrize("name", ["mariadb", "redis", "etcd"])
def test_a_new_connection_does_not_load_the_systems_authorities(name, unread_authorities):
    with socket.create_server(("127.0.0.1", 0)) as silent:
        env = {"CLIENT_PORT": str(silent.getsockname()[1]), "CLIENT_TIMEOUT": "0.1"}
        with client(name, "set", env | {"CLIENT_TLS": "1"}) as ask:
            assert ask("add", 1)["type"] == "fail"


@pytest.mark.parametrize("name", ["mariadb", "postgresql"])
def test_a_client_that_is_told_to_use_tls_refuses_a_server_without_it(name):
    with (
        tempfile.TemporaryDirectory() as directory,
        getattr(servers, name)(Path(directory), str(free_port())) as server,
    ):
        status_of(name, server.env)
        with client(name, "set", server.env | {"CLIENT_TLS": "yes"}) as ask:
            answer = ask("add", 1)
    assert (answer["type"], "SSL" in answer["error"]) == ("fail", True)


def test_redis_with_tls_needs_the_clients_certificate(tmp_path, certificate):
    crt, key = certificate
    port = str(free_port())
    flags = ["--tls-port", port, "--tls-cert-file", crt, "--tls-key-file", key]
    with servers.redis(tmp_path, "0", *flags, "--tls-ca-cert-file", crt) as server:
        env = server.env | {"CLIENT_PORT": port, "CLIENT_TLS": "1"}
        pair = {"CLIENT_TLS_CERT": crt.read_text(), "CLIENT_TLS_KEY": key.read_text()}
        with client("redis", "set", env | pair | {"K8SLITE_ANEW": "1"}) as ask:
            repeated(lambda: ask("add", 1))
            assert (ask("read"), ask("status")["value"]["role"]) == (ok([1]), "primary")
        with client("redis", "set", env) as ask:
            assert ask("add", 2)["type"] == "fail"


def test_etcd_with_tls_needs_the_clients_certificate(tmp_path, certificate):
    crt, key = certificate
    flags = [f"--cert-file={crt}", f"--key-file={key}", f"--trusted-ca-file={crt}"]
    with servers.etcd(tmp_path, str(free_port()), *flags, scheme="https") as server:
        env = server.env | {"CLIENT_TLS": "1"}
        pair = {"CLIENT_TLS_CERT": str(crt), "CLIENT_TLS_KEY": key.read_text()}
        with client("etcd", "set", env | pair | {"K8SLITE_ANEW": "1"}) as ask:
            repeated(lambda: ask("read"))
            assert (ask("add", 1), ask("read")) == (ok(), ok([1]))
            assert ask("status")["value"]["role"] == "primary"
        with client("etcd", "set", env) as ask:
            assert ask("add", 2)["type"] == "fail"


def test_a_redis_user_without_dangerous_commands_has_a_role_and_unknown_settings(tmp_path):
    user = ["--user", "shop", "on", ">word", "~*", "+@all", "-@dangerous"]
    with servers.redis(tmp_path, str(free_port()), *user) as server:
        env = server.env | {"CLIENT_USER": "shop", "CLIENT_PASSWORD": "word"}
        status = status_of("redis", env)
        assert (status["role"], set(status["settings"].values())) == ("primary", {"unknown"})
        admin = redis.Redis("127.0.0.1", int(env["CLIENT_PORT"]), password="a secret", protocol=2)
        with admin:
            admin.replicaof("127.0.0.1", free_port())
        assert status_of("redis", env)["role"] == "replica"


@pytest.mark.parametrize(("replicas", "reported"), [("0", "0"), ("1", "unknown")])
def test_without_config_only_what_info_shows_is_known(tmp_path, replicas, reported):
    flags = ["--rename-command", "CONFIG", "", "--min-replicas-to-write", replicas]
    with servers.redis(tmp_path, str(free_port()), *flags) as server:
        settings = status_of("redis", server.env)["settings"]
    assert (settings["appendonly"], settings["appendfsync"]) == ("no", "unknown")
    assert settings["min-replicas-to-write"] == reported


def test_a_sentinel_may_have_users(tmp_path):
    users = "user default off\nuser app on >word +@all\n"
    with servers.sentinel(tmp_path, str(free_port()), users) as server:
        env = server.env | {"CLIENT_SENTINEL_USER": "app", "CLIENT_SENTINEL_PASSWORD": "word"}
        with client("redis", "set", env | {"CLIENT_SENTINEL": "1"}) as ask:
            repeated(lambda: ask("add", 1))


def test_a_sentinels_placeholder_does_not_lead_to_the_server_beside_the_client(tmp_path):
    port = str(free_port())
    with servers.sentinel(tmp_path, port, f"sentinel monitor new 0.0.0.0 {port} 1\n") as server:
        env = server.env | {"CLIENT_SENTINEL": "1"}
        with client("redis", "set", env) as ask:
            repeated(lambda: ask("add", 1))
        with client("redis", "set", env | {"CLIENT_MASTER": "new"}) as ask:
            answer = ask("add", 2)
        assert answer["type"] == "fail"
        assert "names 0.0.0.0" in answer["error"]


def test_only_a_client_that_connects_anew_notices_a_server_that_refuses_connections(tmp_path):
    with servers.redis(tmp_path, str(free_port())) as server:
        env = server.env | {"K8SLITE_NAME_SERVER": "1"}
        with (
            client("redis", "set", env) as keeping,
            client("redis", "set", env | {"K8SLITE_ANEW": "1"}) as anew,
        ):
            assert [repeated(lambda: keeping("add", 1)), anew("add", 2)] == [ok("127.0.0.1")] * 2
            port = int(env["CLIENT_PORT"])
            with redis.Redis("127.0.0.1", port, password="a secret", protocol=2) as admin:
                admin.config_set("maxclients", 1)
            assert [keeping("add", 3)["type"], anew("add", 4)["type"]] == ["ok", "fail"]


def test_postgresql_can_finish_a_smart_shutdown_while_it_is_polled():
    with servers.server_for("postgresql") as server:
        env = server.env | {"K8SLITE_NAME_SERVER": "1", "K8SLITE_ANEW": "1"}
        with client("postgresql", "set", env) as ask:
            assert repeated(lambda: ask("add", 1)) == ok("127.0.0.1")
            assert ask("status")["type"] == "ok"
            server.process.terminate()
            eventually(lambda: ask("status") and server.process.poll() is not None)


class MariaDB:
    """A server with accounts and a binary log."""

    def __init__(self, stack, number):
        self.port = free_port()
        self.env = {"CLIENT_PORT": str(self.port), "CLIENT_SKIP_REPLICAS": "1"}
        directory = stack.enter_context(tempfile.TemporaryDirectory())
        servers.create_mariadb_accounts(directory)
        flags = [f"--server-id={number}", f"--log-bin={Path(directory, 'log')}"]
        stack.enter_context(servers.mariadb(directory, str(self.port), *flags))
        status_of("mariadb", self.env)

    def run(self, *statements):
        with pymysql.connect(host="127.0.0.1", port=self.port, user="root") as admin:
            for statement in statements:
                admin.cursor().execute(statement)

    def follow(self, source, name=""):
        address = f"MASTER_HOST = '127.0.0.1', MASTER_PORT = {source.port}, MASTER_USER = 'root'"
        self.run(f"CHANGE MASTER '{name}' TO {address}", f"START SLAVE '{name}'")

    def becomes(self, role, replicates=True, **env):
        def state():
            status = status_of("mariadb", self.env | env)
            return status["role"], status["replicates"]

        eventually(lambda: state() == (role, replicates), explain=state)


def test_mysql_roles_follow_replication_and_not_its_leftovers():
    with contextlib.ExitStack() as stack:
        first, second = MariaDB(stack, 1), MariaDB(stack, 2)
        first.run("CREATE USER shop@localhost", "GRANT ALL ON k8slite.* TO shop@localhost")

        with client("mariadb", "set", second.env) as ask:
            assert ask("add", 1) == ok()
            second.follow(first, "operator")  # a writable replica, with a named connection
            second.becomes("replica")
            assert [ask("add", 2)["type"], ask("add", 3)["type"]] == ["fail", "fail"]
        second.becomes("replica", CLIENT_USER="shop")  # it may not read the replica status

        second.run("SET GLOBAL read_only = ON", "STOP ALL SLAVES")
        second.becomes("replica", replicates=False)

        second.run("SET GLOBAL read_only = OFF")  # promoted, without RESET SLAVE ALL
        second.becomes("primary")
        with client("mariadb", "set", second.env | {"K8SLITE_NAME_SERVER": "1"}) as ask:
            assert ask("add", 1) == ok(status_of("mariadb", second.env)["hostname"])

        first.run("SET GLOBAL read_only = ON")  # a pair, in which each follows the other
        first.follow(second)
        second.run("START ALL SLAVES")
        first.becomes("replica")
        second.becomes("primary")


def test_mysql_root_commits_no_write_that_waited_for_a_switchover():
    with contextlib.ExitStack() as stack:
        server = MariaDB(stack, 1)
        admin = stack.enter_context(
            pymysql.connect(host="127.0.0.1", port=server.port, user="root")
        )
        ask = stack.enter_context(client("mariadb", "set", server.env))
        cursor = admin.cursor()

        def demote():
            waiting = "SELECT 1 FROM information_schema.processlist WHERE info LIKE 'INSERT%'"
            eventually(lambda: cursor.execute(waiting))
            cursor.execute("SET GLOBAL read_only = ON")
            cursor.execute("UNLOCK TABLES")

        assert ask("add", 1) == ok()
        cursor.execute("FLUSH TABLES WITH READ LOCK")
        assert ask("add", 2, meanwhile=demote)["type"] == "fail"
        assert ask("read-member") == ok([1])

        # Discovery tries the next login only after a denial.
        server.run("CREATE USER old@localhost ACCOUNT LOCK")
        assert status_of("mariadb", server.env | {"CLIENT_USER": "old"})["role"] == "denied"


def test_a_direct_client_leaves_a_restarted_mysql_alone_until_the_load_reaches_it(tmp_path):
    port = str(free_port())
    env = {"CLIENT_PORT": port, "K8SLITE_NAME_SERVER": "1", "K8SLITE_LOAD": "numbers"}
    with (
        client("mariadb", "set", env) as routed,
        client("mariadb", "set", env | {"K8SLITE_DIRECT": "1"}) as direct,
    ):
        for _ in ("without the table", "with the rows of before the restart"):
            with servers.mariadb(tmp_path, port):
                repeated(lambda: direct("status"))
                repeated(lambda: direct("add", 1), lambda a: "no endpoint" in a.get("error", ""))
                repeated(lambda: routed("add", 2) and direct("add", 3))
                assert set(direct("read-member")["value"]) == {2, 3}
