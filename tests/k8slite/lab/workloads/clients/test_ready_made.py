"""The ready-made clients, as programs, against real servers."""

import contextlib
import json
import os
import re
import signal
import subprocess
import sys
import time
import uuid

import attrs
import pytest

from k8slite.cli.command import main
from k8slite.grammar.fields import Invalid
from k8slite.lab.engines import ENGINES
from k8slite.lab.engines.broker import Broker
from k8slite.lab.kits.database.suite import handshake
from k8slite.lab.workloads.clients import READY_MADE, command_of
from tests.k8slite.lab.workloads.clients import servers
from tests.ports import free_port
from tests.waiting import eventually

pytestmark = pytest.mark.slow
NAMES = [
    pytest.param(name, marks=pytest.mark.campaign if name == "mongodb" else pytest.mark.long)
    for name in READY_MADE
    if name != "mysql"  # another name of the client mariadb
    and not isinstance(ENGINES[READY_MADE[name].engine], Broker)  # each has a file of its own
]
"""Debian has no mongod."""
FAIL = {"type": "fail"}


def ok(value=None):
    return {"type": "ok", "value": value}


@contextlib.contextmanager
def client(name, workload, env, load=None):
    """Yields a function that sends an operation and returns the answer."""
    own = {"K8SLITE_POD_IP": "127.0.0.1", "K8SLITE_POD_IPS": "127.0.0.1", "CLIENT_TIMEOUT": "20"}
    own |= {"K8SLITE_WORKLOAD": workload, "K8SLITE_LOAD": load or f'a "%s" {uuid.uuid4()}'}
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
    with subprocess.Popen(command_of(name), env=os.environ | own | env, **pipes) as process:

        def ask(f, value=None, meanwhile=lambda: None, **more):
            print(json.dumps({"f": f, "value": value, **more}), file=process.stdin, flush=True)
            meanwhile()
            return json.loads(process.stdout.readline())

        yield ask


def repeated(ask, is_wanted=lambda answer: answer["type"] == "ok"):
    """Repeat a call until it gets a wanted answer, and return that."""
    return eventually(lambda: is_wanted(answer := ask()) and answer, explain=ask)


@pytest.fixture(scope="module", params=NAMES)
def system(request):
    with servers.server_for(request.param) as server:
        with client(request.param, "set", server.env) as ask:
            repeated(lambda: ask("read"))
        yield request.param, server


def test_set(system):
    name, server = system
    with client(name, "set", server.env) as ask:
        assert [ask("read"), ask("add", 7), ask("add", 0)] == [ok([]), ok(), ok()]
        assert sorted(ask("read")["value"]) == [0, 7]


def test_a_direct_client_inspects_its_member_and_drops_only_its_own_data(system):
    name, server = system
    env = {**server.env, "K8SLITE_DIRECT": "1", "CLIENT_HOST": "unused.invalid"}
    if name == "redis-sentinel":
        with client("redis", "set", {**env, "CLIENT_PASSWORD": ""}) as ask:
            assert [group["name"] for group in ask("status")["value"]["groups"]] == ["shop"]
        return
    with client(name, "set", env) as ask, client(name, "set", server.env) as other:
        status = ask("status")["value"]
        assert (status["role"], ask("read-member")) == ("primary", ok([]))
        assert [ask("add", 7), other("add", 8), ask("read-member")] == [ok(), ok(), ok([7])]
        assert [ask("drop"), ask("read-member"), other("read")] == [ok(), ok([]), ok([8])]
    port = int(server.env["CLIENT_PORT"])
    assert handshake.protocol_of("127.0.0.1", port) == READY_MADE[name].engine


def test_the_status_tells_a_refused_login_from_a_server_that_is_down(system):
    name, server = system
    if name in ("redis", "postgresql"):  # the other servers have no accounts
        with client(name, "set", {**server.env, "CLIENT_USER": "x", "CLIENT_PASSWORD": "x"}) as ask:
            assert ask("status")["value"]["role"] == "denied"
    for password in ("x", "") if name == "mongodb" else ():
        login = {"CLIENT_USER": "x", "CLIENT_PASSWORD": password}
        with client(name, "set", {**server.env, **login}) as ask:
            assert ask("status")["value"]["role"] == "denied"
    if name == "redis":
        with client(name, "set", {**server.env, "CLIENT_PASSWORD": ""}) as ask:
            assert ask("status")["value"]["role"] == "denied"
    with client(name, "set", {"CLIENT_MEMBER_PORT": str(free_port())}) as ask:
        assert ask("status")["type"] == "fail"


def test_register(system):
    name, server = system
    with client(name, "register", server.env) as ask:
        assert [ask("read", key=1), ask("cas", [0, 1], key=1)] == [ok(), FAIL]
        assert [ask("write", 0, key=1), ask("read", key=1)] == [ok(), ok(0)]
        assert [ask("cas", [1, 2], key=1), ask("cas", [0, 3], key=1)] == [FAIL, ok()]
        assert [ask("read", key=1), ask("read", key=10)] == [ok(3), ok()]


def test_queue(system):
    name, server = system
    with client(name, "queue", server.env) as ask:
        assert [ask("enqueue", each) for each in (9, 0, 10)] == [ok()] * 3
        assert [ask("dequeue") for _ in range(4)] == [ok(9), ok(0), ok(10), ok()]


def test_lock(system):
    name, server = system
    env, load = server.env | {"CLIENT_LEASE": "600"}, str(uuid.uuid4())
    with client(name, "lock", env, load) as one, client(name, "lock", env, load) as other:
        first = one("acquire")["value"]
        assert [other("acquire"), other("release")["type"], other("acquire")] == [
            FAIL,
            "info",
            FAIL,
        ]
        assert one("release") == ok()
        assert other("acquire")["value"] > first


def test_a_lock_that_is_granted_late_or_has_expired_is_not_ok(system):
    name, server = system
    env, load = server.env | {"CLIENT_LEASE": "1"}, str(uuid.uuid4())
    with client(name, "lock", env, load) as one, client(name, "lock", env, load) as other:
        repeated(lambda: one("acquire"))
        repeated(lambda: other("acquire"))
        assert one("release")["type"] == "info"
    with client(name, "lock", env) as ask:
        repeated(lambda: ask("acquire") and ask("release"))
        with server.frozen() as pids:
            late = ask("acquire", None, lambda: (time.sleep(1), servers.send(pids, signal.SIGCONT)))
        assert (late["type"], "half of the lock's lease" in late["error"]) == ("info", True)


def test_append(system):
    name, server = system
    with client(name, "append", server.env) as ask:
        steps = [["r", 0, None], ["append", 0, 9], ["append", 0, 10], ["append", 0, 2]]
        assert ask("txn", [*steps, ["r", 0, None]]) == ok(
            [["r", 0, []], *steps[1:], ["r", 0, [9, 10, 2]]]
        )
        steps = [["append", 10, 5], ["append", 0, 1], ["r", 1, None], ["r", 0, None]]
        assert ask("txn", steps) == ok([*steps[:2], ["r", 1, []], ["r", 0, [9, 10, 2, 1]]])


def test_a_write_without_an_answer_is_unknown_and_not_repeated(system):
    name, server = system
    with client(name, "queue", server.env | {"CLIENT_TIMEOUT": "0.3"}) as ask:
        repeated(lambda: ask("dequeue"))
        with server.frozen() as pids:
            # This client waits for a server that hangs, so its backend ends instead.
            def end_backend():
                if name == "postgresql":
                    servers.send([max(pids[1:], key=servers.start_of)], signal.SIGTERM)
                    servers.send(pids, signal.SIGCONT)

            # The client of MariaDB has not sent its COMMIT by then.
            outcome, copies = ("fail", 0) if name == "mariadb" else ("info", 1)
            assert ask("enqueue", 1, end_backend)["type"] == outcome
        assert [repeated(lambda: ask("dequeue")) for _ in range(3)].count(ok(1)) <= copies


@pytest.mark.parametrize("name", NAMES)
def test_without_a_connection_a_write_has_certainly_failed(name):
    with client(name, "lock", {"CLIENT_PORT": str(free_port())}) as ask:
        answer = ask("acquire")
        assert (answer["type"], "refused" in answer["error"]) == ("fail", True)
        assert ask("release")["type"] == "info"


@pytest.mark.tool("redis-server")
def test_redis_refuses_a_write_or_leaves_it_unconfirmed(tmp_path):
    with servers.redis(tmp_path, str(free_port()), "--min-replicas-to-write", "1") as server:
        with client("redis", "set", server.env) as ask:
            repeated(lambda: ask("read"))
            answer = ask("add", 1)
            assert (answer["type"], answer["error"].split()[0]) == ("fail", "NOREPLICAS")
    with servers.redis(tmp_path, str(free_port())) as server:
        env = server.env | {"CLIENT_REPLICAS": "1", "CLIENT_TIMEOUT": "0.4"}
        with client("redis", "set", env) as ask:
            unconfirmed = {"type": "info", "error": "0 of 1 replicas have the write"}
            repeated(lambda: ask("add", 1), unconfirmed.__eq__)


def test_a_missing_library_is_named_with_its_command(monkeypatch):
    monkeypatch.setitem(READY_MADE, "redis", attrs.evolve(READY_MADE["redis"], library="absent"))
    with pytest.raises(Invalid, match="-m pip install redis`"):
        command_of("redis")


@pytest.mark.parametrize("name", READY_MADE)
def test_a_printed_client_needs_nothing_of_k8slite(name, capsys):
    assert main(["chaos", "client", name]) == 0
    imported = re.findall(r"^(?:from|import) (\w+)", capsys.readouterr().out, re.MULTILINE)
    assert set(imported) - sys.stdlib_module_names == {READY_MADE[name].library}


@pytest.mark.long
def test_mysql_takes_any_password_and_creates_no_table_that_exists():
    import pymysql

    def creations(connection):
        cursor = connection.cursor()
        cursor.execute("SHOW GLOBAL STATUS LIKE 'Com_create_table'")
        return cursor.fetchone()

    with servers.server_for("mariadb") as server:
        env = server.env | {"K8SLITE_LOAD": "numbers"}
        with client("mariadb", "set", env) as ask:
            repeated(lambda: ask("add", 1))
        with pymysql.connect(host="127.0.0.1", port=int(env["CLIENT_PORT"]), user="root") as admin:
            before = creations(admin)
            # This server accepts every password, but the client must be able to send it.
            with client("mariadb", "set", env | {"CLIENT_PASSWORD": "ä€"}) as ask:
                repeated(lambda: ask("add", 2))
            assert creations(admin) == before
