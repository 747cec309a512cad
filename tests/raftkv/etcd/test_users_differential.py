"""Seeded requests about users, roles and keys get the same answers from raftkv and Debian's etcd.

Left out is what etcd has corrected since that release, which `test_users.py` covers.
"""

import random

import pytest

from tests.raftkv.cli.stores import open_store
from tests.raftkv.cli.support import raftkv
from tests.raftkv.etcd.client import EtcdClient, Refused
from tests.raftkv.etcd.processes import etcd, etcdctl
from tests.seeds import seeds_of

pytestmark = [pytest.mark.slow, pytest.mark.tool("etcd")]

USERS, ROLES = ("ada", "bob", "eve"), ("red", "green", "blue")
ENDS = {b"a": b"c", b"b": b"", b"c": b"e", b"d": b"", b"e": b"\0"}
"""One end for each key: etcd keeps a duplicate when it should replace one of two such ranges."""


def draw(rng):
    """A user, a method and its fields."""
    user, role, key = rng.choice(USERS), rng.choice(ROLES), rng.choice(list(ENDS))
    anyone, any_role = rng.choice((*USERS, "root", "")), rng.choice((*ROLES, ""))
    granted = {"key": key, "range_end": ENDS[key]}
    asked = {"key": key, "range_end": rng.choice((b"", b"", b"\0", key + b"x", b"f"))}
    password, previous = rng.choice(("one", "one", "two")), rng.random() < 0.3
    lease = rng.randint(1, 3)
    changes = [
        (4, "UserAdd", {"name": anyone, "password": password}),
        (1, "UserDelete", {"name": anyone}),
        (1, "UserChangePassword", {"name": user, "password": password}),
        (6, "UserGrantRole", {"user": user, "role": any_role}),
        (1, "UserRevokeRole", {"name": anyone, "role": rng.choice((role, "root"))}),
        (4, "RoleAdd", {"name": any_role}),
        (1, "RoleDelete", {"role": rng.choice((role, "root"))}),
        (
            8,
            "RoleGrantPermission",
            {"name": role, "perm": granted | {"permType": rng.randrange(3)}},
        ),
        (2, "RoleRevokePermission", {"role": role, **granted}),
        (1, "UserList", {}),
        (1, "RoleList", {}),
        (1, "AuthEnable", {}),
    ]
    uses = [
        ("Auth/Authenticate", {"name": user, "password": password}),
        ("Auth/UserGet", {"name": user}),
        ("Auth/RoleGet", {"role": role}),
        ("KV/Range", asked | {"serializable": previous}),
        ("KV/Put", {"key": key, "prev_kv": previous}),
        ("KV/Put", {"key": key, "lease": lease}),
        ("KV/DeleteRange", asked | {"prev_kv": previous}),
        ("KV/Txn", {"compare": [asked], "failure": [{"request_put": {"key": b"b"}}]}),
        ("KV/Txn", {"success": [{"request_range": asked}]}),
    ]
    if rng.random() < 0.05:
        if previous:
            return user, "Lease/LeaseRevoke", {"ID": lease}
        return user, "Lease/LeaseGrant", {"ID": lease, "TTL": 600}
    if rng.random() < 0.3:
        ((_, name, fields),) = rng.choices(changes, [each[0] for each in changes])
        return "root" if rng.random() < 0.9 else anyone, f"Auth/{name}", fields
    return anyone, *rng.choice(uses)


def answer(client, tokens, user, method, fields):
    metadata = [("token", tokens.get(user, "unknown.1"))] if user else None
    try:
        response = client.call(method, None if "Authenticate" in method else metadata, **fields)
    except Refused as refused:
        return refused.args
    if "Authenticate" in method:
        tokens[fields["name"]] = response.token
        return "a token"
    if method == "KV/Txn":
        return response.succeeded, response.header.revision
    response.ClearField("header")
    return response


@pytest.mark.sampled(1)
@pytest.mark.parametrize("seed", seeds_of("USERS_SEEDS", "0:2"))
def test_the_answers_are_those_of_etcd(tmp_path, seed):
    rng, root = random.Random(seed), {"name": "root", "password": "word"}
    requests = [
        ("", "Auth/AuthEnable", {}),
        ("", "Auth/UserAdd", root),
        ("", "Auth/AuthEnable", {}),
        ("", "Auth/Authenticate", root),
        ("", "Auth/UserGrantRole", {"user": "root", "role": "root"}),
        ("", "Auth/AuthEnable", {}),
        ("", "Auth/Authenticate", root),
        *(draw(rng) for _ in range(600)),
        ("root", "Auth/AuthDisable", {}),
        ("", "KV/Range", {"key": b"\0", "range_end": b"\0"}),
    ]
    with (
        etcd(tmp_path / "etcd", "--bcrypt-cost", "4") as address,
        open_store(tmp_path, 1, "--bcrypt-cost", "4") as store,
        EtcdClient(address) as theirs,
        EtcdClient(store.endpoints) as ours,
    ):
        their_tokens, our_tokens = {}, {}
        for request in requests:
            assert answer(ours, our_tokens, *request) == answer(theirs, their_tokens, *request), (
                request
            )


def test_users_go_to_etcd_and_come_back_in_snapshots(tmp_path):
    root, ada = ["--user", "root:root-word"], ["--user", "ada:ada-word"]
    with open_store(tmp_path / "first", 1) as store:
        store.protect()
        etcdctl([store.endpoints], "snapshot", "save", f"{tmp_path}/ours", flags=root)
    etcdctl([], "snapshot", "restore", f"{tmp_path}/ours", "--data-dir", f"{tmp_path}/etcd")
    with etcd(tmp_path) as address:
        etcdctl([address], "put", "/app/a", "kept", flags=[*ada, "--dial-timeout=20s"])
        with pytest.raises(AssertionError, match="permission denied"):
            etcdctl([address], "get", "secret", flags=ada)
        etcdctl(
            [address], "user", "passwd", "ada", "--interactive=false", given="new\n", flags=root
        )
        etcdctl([address], "snapshot", "save", f"{tmp_path}/theirs", flags=root)
    raftkv(*f"snapshot restore {tmp_path}/theirs --name m1 --data-dir {tmp_path}/m1".split())
    with open_store(tmp_path, 1, started=False) as store:
        store.start()
        assert store.must("get /app/a --user ada:new") == "kept\n"
        assert "permission denied" in store.run("get secret --user ada:new").stderr
        assert "user name is empty" in store.run("get /app/a").stderr
