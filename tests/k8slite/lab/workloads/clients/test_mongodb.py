"""The MongoDB client's logins, TLS and write concerns, against real servers."""

import contextlib

import pymongo
import pytest

from tests.k8slite.lab.workloads.clients import servers
from tests.k8slite.lab.workloads.clients.test_ready_made import client, ok, repeated
from tests.k8slite.lab.workloads.clients.test_servers import certificate, status_of
from tests.needs import require_tool
from tests.ports import free_port
from tests.waiting import eventually

__all__ = ["certificate"]
pytestmark = [pytest.mark.slow, pytest.mark.campaign]


@contextlib.contextmanager
def mongod(directory, *flags):
    """Yields the port of a server that belongs to no replica set yet."""
    directory.mkdir()
    port = free_port()
    command = [require_tool("mongod"), f"--dbpath={directory}", f"--port={port}", "--nounixsocket"]
    with servers.started([*command, *flags]) as process:
        try:
            yield port
        finally:
            process.kill()


def direct(port, **login):
    return pymongo.MongoClient("127.0.0.1", port, directConnection=True, **login)


def test_a_client_certificate_may_be_text_or_a_file(tmp_path, certificate):
    crt, key = certificate
    (tmp_path / "both.pem").write_text(crt.read_text() + key.read_text())
    flags = ["--tlsMode=requireTLS", f"--tlsCertificateKeyFile={tmp_path}/both.pem"]
    with mongod(tmp_path / "data", *flags, f"--tlsCAFile={crt}") as port:
        env = {"CLIENT_PORT": str(port), "CLIENT_TLS": "1"}
        pair = {"CLIENT_TLS_CERT": str(crt), "CLIENT_TLS_KEY": key.read_text()}
        assert status_of("mongodb", env | pair)["settings"] == {"w": "1"}
        with client("mongodb", "set", env | pair | {"K8SLITE_ANEW": "1"}) as ask:
            assert (ask("add", 1), ask("read")) == (ok(), ok([1]))
        with client("mongodb", "set", env | {"CLIENT_TIMEOUT": "1"}) as ask:
            assert ask("add", 2)["type"] == "fail"


def test_a_replica_set_with_an_arbiter_and_limited_users(tmp_path):
    (key := tmp_path / "key").write_text("sharedkeyofthemembers")
    key.chmod(0o400)
    flags = ["--replSet=shop", f"--keyFile={key}"]
    with (
        mongod(tmp_path / "first", *flags) as first,
        mongod(tmp_path / "arbiter", *flags) as arbiter,
        direct(first) as anonymous,
        direct(first, username="root", password="word") as root,
    ):
        with direct(arbiter) as waiting:
            waiting.admin.command("ping")
        with client(
            "mongodb", "set", {"CLIENT_PORT": str(first), "CLIENT_PASSWORD": "word"}
        ) as ask:
            repeated(lambda: ask("status"), lambda answer: "no primary" in answer.get("error", ""))
        members = [{"_id": 0, "host": f"127.0.0.1:{first}"}]
        members.append({"_id": 1, "host": f"127.0.0.1:{arbiter}", "arbiterOnly": True})
        anonymous.admin.command("replSetInitiate", {"_id": "shop", "members": members})
        eventually(lambda: anonymous.admin.command("hello")["isWritablePrimary"])
        anonymous.admin.command("createUser", "root", pwd="word", roles=["root"])
        root.orders.command("createUser", "writer", pwd="word", roles=["readWrite"])
        root.admin.command("createUser", "reader", pwd="word", roles=["readAnyDatabase"])
        env = {"CLIENT_PORT": str(first), "CLIENT_PASSWORD": "word"}
        writer = env | {"CLIENT_USER": "writer", "CLIENT_DATABASE": "orders"}

        assert status_of("mongodb", env)["settings"]["defaultWriteConcern"] == "1"
        assert status_of("mongodb", writer)["settings"]["defaultWriteConcern"] == "unknown"
        assert status_of("mongodb", env | {"CLIENT_USER": "reader"})["role"] == "denied"
        voter = env | {"CLIENT_PORT": str(arbiter)}
        eventually(lambda: status_of("mongodb", voter)["role"] == "witness")
        with client("mongodb", "set", writer | {"K8SLITE_NAME_SERVER": "1"}) as ask:
            assert repeated(lambda: ask("add", 1)) == ok("127.0.0.1")
        # The arbiter stores nothing, so the write happens, but its concern fails.
        with client("mongodb", "set", writer | {"CLIENT_WRITE_CONCERN": "2"}) as ask:
            assert (ask("add", 2)["type"], ask("read")) == ("info", ok([2]))
