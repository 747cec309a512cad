"""The ready-made clients answer `ok` and `fail` only when that is certain."""

import contextlib
import socket
import threading
import uuid

import pytest

from tests.k8slite.lab.workloads.clients import servers
from tests.k8slite.lab.workloads.clients.test_ready_made import client, ok, repeated
from tests.ports import free_port

pytestmark = pytest.mark.slow
APPEND = [["append", 1, 7]]


@contextlib.contextmanager
def relay(env, word, act):
    """Yields the variables for a client whose requests with `word` go to `act` first.

    `act` gets the client's socket, and returns whether the server gets the request as well.
    """

    def copy(source, sink, is_request):
        with contextlib.suppress(OSError):
            while data := source.recv(65536):
                if not (is_request and word in data) or act(source):
                    sink.sendall(data)
            if is_request:
                sink.shutdown(socket.SHUT_WR)

    def serve():
        with contextlib.suppress(OSError):
            while True:
                near = stack.enter_context(listener.accept()[0])
                far = socket.create_connection(("127.0.0.1", int(env["CLIENT_PORT"])))
                for ends in ((near, stack.enter_context(far), True), (far, near, False)):
                    threading.Thread(target=copy, args=ends, daemon=True).start()

    with contextlib.ExitStack() as stack:
        listener = stack.enter_context(socket.create_server(("127.0.0.1", 0)))
        stack.callback(listener.shutdown, socket.SHUT_RDWR)
        threading.Thread(target=serve, daemon=True).start()
        yield env | {"CLIENT_PORT": str(listener.getsockname()[1])}


def lose_the_answer(near):
    near.shutdown(socket.SHUT_RDWR)
    return True


@contextlib.contextmanager
def ready(name):
    with servers.server_for(name) as server:
        with client(name, "set", server.env) as ask:
            repeated(lambda: ask("read"))
        yield server.env


@pytest.fixture(scope="module")
def postgresql():
    import psycopg2

    with ready("postgresql") as env:
        address = {"host": "127.0.0.1", "port": env["CLIENT_PORT"]}
        with contextlib.closing(psycopg2.connect(**address, user="shop", dbname="postgres")) as own:
            own.autocommit = True
            yield env, own.cursor()


@pytest.mark.parametrize(
    ("name", "step", "commit"),
    [
        pytest.param("redis", b"RPUSH", b"EXEC", marks=pytest.mark.long),
        pytest.param("postgresql", b"INSERT", b"COMMIT", marks=pytest.mark.long),
        pytest.param("mariadb", b"INSERT", b"\x03COMMIT", marks=pytest.mark.long),
    ],
)
def test_a_broken_transaction_is_unknown_only_after_its_commit(name, step, commit):
    load = str(uuid.uuid4())
    with ready(name) as direct, client(name, "append", direct, load) as reader:
        for word, outcome, elements in ((step, "fail", []), (commit, "info", [7])):
            with relay(direct, word, lose_the_answer) as env:
                with client(name, "append", env, load) as ask:
                    assert ask("txn", APPEND)["type"] == outcome
                repeated(lambda: reader("txn", [["r", 1, None]]), ok([["r", 1, elements]]).__eq__)


@pytest.mark.tool("redis-server")
def test_redis_has_written_whatever_its_wait_answers():
    def refuse(near):
        near.sendall(b"-LOADING Redis is loading the dataset in memory\r\n")

    with ready("redis") as direct, relay(direct, b"WAIT", refuse) as env:
        with client("redis", "set", env | {"CLIENT_REPLICAS": "1"}) as ask:
            assert [ask("add", 7)["type"], ask("read")] == ["info", ok([7])]


@pytest.mark.tool("redis-server")
def test_redis_serves_a_user_with_few_rights(tmp_path):
    rules = ["--user", "shop", "on", ">word", "~*", "+@all", "-@dangerous", "-rpush"]
    with servers.redis(tmp_path, str(free_port()), *rules) as server:
        env = server.env | {"CLIENT_USER": "shop", "CLIENT_PASSWORD": "word"}
        with client("redis", "set", env) as ask:
            repeated(lambda: ask("add", 1))
            assert ask("enqueue", 1)["type"] == "fail"


@pytest.mark.long
def test_etcd_has_failed_if_it_refuses_or_only_a_preparation_is_lost():
    from etcd3gw.client import Etcd3Client

    with ready("etcd") as direct:
        for word, f in ((b"/kv/range", "dequeue"), (b"/lease/grant", "acquire")):
            with relay(direct, word, lose_the_answer) as env, client("etcd", "queue", env) as ask:
                assert ask(f)["type"] == "fail"
        etcd = Etcd3Client("127.0.0.1", int(direct["CLIENT_PORT"]), api_path="/v3/")
        etcd.session.trust_env = False
        with etcd.session:
            for path, request in (
                ("user/add", {"name": "root", "password": "word"}),
                ("user/add", {"name": "shop", "password": "word"}),
                ("role/add", {"name": "root"}),
                ("user/grant", {"user": "root", "role": "root"}),
                ("enable", {}),
            ):
                etcd.post(etcd.get_url(f"/auth/{path}"), json=request)
        login = {"CLIENT_USER": "shop", "CLIENT_PASSWORD": "word"}
        with client("etcd", "queue", direct | login) as ask:
            for answer in (ask("enqueue", 1), ask("dequeue")):
                assert (answer["type"], "permission denied" in answer["error"]) == ("fail", True)


@pytest.mark.long
def test_postgresql_takes_the_variables_of_libpq(postgresql):
    env, cursor = postgresql
    cursor.execute("CREATE DATABASE orders")
    own = {"PGPORT": env["CLIENT_PORT"], "PGUSER": "shop", "PGDATABASE": "orders"}
    with client("postgresql", "set", own) as ask:
        assert ask("add", 1) == ok()
        cursor.execute("SELECT usename FROM pg_stat_activity WHERE datname = 'orders'")
        assert ("shop",) in cursor.fetchall()


@pytest.mark.long
@pytest.mark.parametrize(
    ("levels", "outcome"),
    [
        ({"K8SLITE_ISOLATION": "snapshot-isolation"}, "fail"),
        ({"K8SLITE_ISOLATION": "serializable", "CLIENT_ISOLATION": "read committed"}, "ok"),
    ],
)
def test_a_conflict_fails_at_the_level_that_is_asked_of_postgresql(postgresql, levels, outcome):
    direct, load = postgresql[0], str(uuid.uuid4())
    with client("postgresql", "append", direct, load) as other:
        with relay(direct, b"INSERT", lambda near: other("txn", [["append", 1, 8]])) as env:
            with client("postgresql", "append", env | levels, load) as ask:
                assert ask("txn", [["r", 1, None], *APPEND])["type"] == outcome
                elements = [8, 7] if outcome == "ok" else [8]
                assert ask("txn", [["r", 1, None]]) == ok([["r", 1, elements]])


@pytest.mark.long
def test_a_commit_whose_wait_for_a_standby_was_cancelled_is_unknown(postgresql):
    env, cursor = postgresql

    def require(standbys):
        cursor.execute(f"ALTER SYSTEM SET synchronous_standby_names = '{standbys}'")
        cursor.execute("SELECT pg_reload_conf()")

    def cancel_waits():
        while not ended.wait(0.05):
            waiting = "pg_stat_activity WHERE wait_event = 'SyncRep'"
            cursor.execute(f"SELECT pg_cancel_backend(pid) FROM {waiting}")

    ended, canceller = threading.Event(), threading.Thread(target=cancel_waits)
    with client("postgresql", "set", env) as ask:
        assert ask("add", 1) == ok()
        require("absent")
        canceller.start()
        try:
            answer = repeated(lambda: ask("add", 2), lambda answer: answer["type"] != "ok")
        finally:
            ended.set()
            canceller.join()
            require("")
    assert (answer["type"], "committed locally" in answer["error"]) == ("info", True)
