"""Users and roles on real members. Most tests repeat a bug that etcd has published."""

import contextlib
import http.client
import json
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import jwt
import pytest
import trio

from raftkv.base.grpc.etcd_messages import MESSAGES
from raftkv.client import AuthError, AuthFailed, PermissionDenied, connect
from raftkv.etcd.gateway_json import ROUTES
from tests.certificates import Authority
from tests.ports import free_port
from tests.raftkv.cli.stores import open_store
from tests.raftkv.cli.support import Member, raftkv
from tests.raftkv.etcd.client import EtcdClient, Refused, grpc
from tests.raftkv.etcd.support import open_fronts
from tests.raftkv.server.support import client_of, open_cluster
from tests.waiting import eventually

pytestmark = pytest.mark.slow

DENIED = ("PERMISSION_DENIED", "etcdserver: permission denied")
ANONYMOUS = ("INVALID_ARGUMENT", "etcdserver: user name is empty")
INVALID = ("UNAUTHENTICATED", "etcdserver: invalid auth token")


@pytest.fixture(scope="module")
def store(tmp_path_factory):
    with open_store(tmp_path_factory.mktemp("users"), 3, "--verbose") as store:
        store.protect()
        store.must("role grant-permission app write inbox", "role grant-permission app read one")
        yield store


@pytest.fixture
def follower(store):
    with EtcdClient(store.clients[store.followers()[0]]) as client:
        yield client


@pytest.fixture
def ada(follower):
    return log_in(follower, "ada")


@pytest.fixture
def foreign_lease(store):
    lease = store.must("lease grant 600").strip()
    store.must(f"put secret hidden --lease {lease}")
    return int(lease, 16)


def log_in(client, user, metadata=None):
    answer = client.call("Auth/Authenticate", metadata, name=user, password=f"{user}-word")
    return [("token", answer.token)]


def refusal(client, method, metadata=None, **fields):
    with pytest.raises(Refused) as refused:
        client.call(method, metadata, **fields)
    return refused.value.args


def post(address, path, body, token="", tls=None):
    if tls:
        connection = http.client.HTTPSConnection(address, timeout=20, context=tls)
    else:
        connection = http.client.HTTPConnection(address, timeout=20)
    with contextlib.closing(connection):
        connection.request("POST", path, json.dumps(body), {"Authorization": token})
        with connection.getresponse() as response:
            return response.status, response.readline().decode()


def test_all_parts_of_a_transaction_are_checked(follower, ada, foreign_lease):
    """CVE-2026-33343, CVE-2026-44283."""
    follower.call("KV/Txn", ada, success=[{"request_put": {"key": b"inbox"}}])
    for operation in (
        {"request_range": {"key": b"secret"}},
        {"request_put": {"key": b"inbox", "prev_kv": True}},
        {"request_delete_range": {"key": b"inbox", "prev_kv": True}},
        {"request_put": {"key": b"/app/a", "lease": foreign_lease}},
        {"request_txn": {"compare": [{"key": b"secret"}]}},
    ):
        nested = {"request_txn": {"failure": [operation]}}
        assert refusal(follower, "KV/Txn", ada, success=[operation]) == DENIED
        assert refusal(follower, "KV/Txn", ada, failure=[nested]) == DENIED


def test_no_method_serves_an_anonymous_client(store, follower):
    """CVE-2026-33413."""
    for method in ("Cluster/MemberList", "Maintenance/Alarm", "Lease/LeaseLeases", "KV/Compact"):
        assert refusal(follower, method) == ANONYMOUS
    key = {"key": "YQ=="}
    body = key | {"ID": 1, "create_request": key, "perm": key, "leader": key | {"rev": 1}}
    for path in ROUTES:
        if path.startswith("/v3/") and not path.endswith("authenticate"):
            for address in store.clients.values():
                answer = post(address, path, body | {"peerURLs": ["http://127.0.0.1:1"]})
                assert ANONYMOUS[1] in answer[1], path


def test_no_command_serves_an_anonymous_client_or_one_without_the_right(store, tmp_path):
    for line in (
        *("get secret", "get secret --serializable", "put secret 1", "del secret", "watch secret"),
        *("compact 1", "hash", f"snapshot save {tmp_path}/b", "member remove m1", "elect e v"),
        *("member add m9 127.0.0.1:1", "member update m1 127.0.0.1:1", "member move-leader m1"),
        *("member promote m1", "auth disable", "user passwd ada:x", "user grant-role ada root"),
    ):
        for flags, expected in (("", ANONYMOUS), ("--user ada:ada-word", DENIED)):
            ran = raftkv(*f"{line} {flags} --timeout 20".split(), endpoints=store.endpoints)
            assert (ran.returncode, expected[1] in ran.stderr) == (1, True), (line, ran.stderr)


def test_a_permission_for_one_key_allows_no_open_ended_watch(follower, ada):
    """GHSA-xg4h-6gfc-h4m8."""
    with contextlib.closing(follower.stream("Watch", "Watch", "WatchResponse", ada)) as stream:
        for end in (b"\0", b""):
            stream.send(MESSAGES["WatchRequest"](create_request={"key": b"one", "range_end": end}))
        refused, created = stream.receive(), stream.receive()
    assert (refused.watch_id, refused.created, refused.canceled) == (-1, True, True)
    assert refused.cancel_reason == f"rpc error: code = PermissionDenied desc = {DENIED[1]}"
    assert (created.created, created.canceled) == (True, False)


def test_a_lease_reveals_no_unreadable_keys(follower, ada, foreign_lease):
    """CVE-2023-32082."""
    assert follower.call("Lease/LeaseTimeToLive", ada, ID=foreign_lease).grantedTTL == 600
    assert refusal(follower, "Lease/LeaseTimeToLive", ada, ID=foreign_lease, keys=True) == DENIED
    assert refusal(follower, "Lease/LeaseRevoke", ada, ID=foreign_lease) == DENIED
    assert refusal(follower, "Lease/LeaseLeases", ada) == DENIED


@pytest.mark.long
def test_a_certificate_names_its_user_and_a_member_lends_its_own_to_nobody(tmp_path):
    """CVE-2018-16886."""
    authority = Authority(tmp_path / "ca")
    flags = "--tls-ca {} --tls-cert {} --tls-key {}"
    own = flags.format(*authority.files("root")).split()
    peers = [word.replace("--tls", "--peer-tls") for word in own]
    tls, files = authority.tls("ada").client, authority.files("ada")
    ca, certificate, key = (Path(file).read_bytes() for file in files)
    with open_store(
        tmp_path, 2, *own, *peers, "--client-cert-auth", scheme="https", started=False
    ) as store:
        store.client_flags = own
        store.start()
        store.wait_healthy()
        store.protect()
        eventually(lambda: all(each["auth_enabled"] for each in store.statuses().values()))
        for address in store.clients.values():
            assert ANONYMOUS[1] in post(address, "/v3/kv/range", {"key": "YQ=="}, tls=tls)[1]
            with EtcdClient(address, grpc.ssl_channel_credentials(ca, key, certificate)) as client:
                client.call("KV/Put", key=b"/app/a")
                assert refusal(client, "KV/Put", key=b"secret") == DENIED
                client.call("KV/Put", log_in(client, "root"), key=b"secret")
        store.client_flags = flags.format(*files).split()
        store.must("get /app/a")
        assert DENIED[1] in store.run("get secret").stderr


def test_passwords_and_tokens_reach_neither_logs_nor_data(store, follower, ada):
    """CVE-2021-28235, etcd#11943."""
    follower.call("KV/Put", ada, key=b"/app/a")
    refusal(follower, "Auth/Authenticate", name="ada", password="wrong-word")
    assert "4711" not in post(store.clients["m1"], "/v3/auth/authenticate", {"password": 4711})[1]
    written = b"".join(path.read_bytes() for path in store.directory.rglob("*") if path.is_file())
    assert b"$2a$10$" in written
    assert b"-word" not in written
    assert ada[0][1].encode() not in written


async def test_users_survive_snapshots_and_restarts_and_leases_still_expire(tmp_path):
    """etcd#11652, #14409, #14648, #13205."""
    options = {"snapshot_entries": 5, "catch_up_entries": 0, "bcrypt_cost": 4, "tick_seconds": 0.05}
    async with (
        open_cluster(tmp_path, 3, **options) as cluster,
        connect(*cluster.endpoints, user="root", password="word") as root,
        connect(cluster.endpoints[2], user="ada", password="word") as ada,
    ):
        while any(len(each.status()["peers_connected"]) < 2 for each in cluster.servers.values()):
            await trio.sleep(0.01)
        await root.role_add("ada")
        await cluster.stop(3)
        await root.put(b"a", b"")
        await root.role_grant_permission("ada", "read", b"a")
        for user in ("root", "ada"):
            await root.user_add(user, "word")
            await root.user_grant_role(user, user)
        await root.auth_enable()
        enabled_at = max(each.replica.applied for each in cluster.servers.values())
        while any(
            each.status()["raft_first_index"] <= enabled_at for each in cluster.servers.values()
        ):
            await root.put(b"leased", b"", await root.lease_grant(1))
        before = await root.auth_status()
        for member in (3, 1, 2, 3):
            await cluster.stop(member)
            await cluster.start(member)
            await cluster.wait_applied()
            assert await root.auth_status() == before
            assert await ada.get(b"a", serializable=True)
            with pytest.raises(PermissionDenied):
                await ada.get(b"b", serializable=True)
        while await root.get(b"leased"):
            await trio.sleep(0.1)


async def test_enabling_users_ends_an_anonymous_watch_and_resumes_that_of_a_user(tmp_path):
    async with (
        open_cluster(tmp_path, 1, bcrypt_cost=4) as cluster,
        connect(*cluster.endpoints) as nobody,
        connect(*cluster.endpoints, user="root", password="word") as root,
        nobody.watch(b"a") as anonymous,
        root.watch(b"a") as own,
    ):
        await root.user_add("root", "word")
        await root.user_grant_role("root", "root")
        await root.auth_enable()
        revision = await root.put(b"a", b"")
        assert (await anext(own)).revision == revision
        with pytest.raises(AuthError):
            await anext(anonymous)
        await root.user_change_password("root", "other")
        with pytest.raises(AuthFailed):
            await root.get(b"a")


def test_json_web_tokens_must_be_complete_and_current(tmp_path):
    """etcd#15676."""
    _, certificate, key = Authority(tmp_path / "ca").files("signer")
    option = f"jwt,sign-method=ES256,priv-key={key},pub-key={certificate},ttl=10m"
    with (
        open_store(tmp_path, 1, "--auth-token", option) as store,
        EtcdClient(store.endpoints) as client,
    ):
        store.protect()
        ada = log_in(client, "ada")
        claims = jwt.decode(ada[0][1], options={"verify_signature": False})
        assert sorted(claims) == ["exp", "revision", "username"]
        wrong = [{k: v for k, v in claims.items() if k != missing} for missing in claims]
        wrong += [claims | {"exp": int(time.time()) - 1}, claims | {"revision": "9"}]
        tokens = [jwt.encode(each, Path(key).read_bytes(), "ES256") for each in wrong]
        for token in (*tokens, jwt.encode(claims, None, "none")):
            assert refusal(client, "KV/Range", [("token", token)], key=b"/app/a") == INVALID
        client.call("KV/Put", [("authorization", f"Bearer {ada[0][1]}")], key=b"/app/a")
        store.must("role add other")
        assert "revision of auth store is old" in refusal(client, "KV/Put", ada, key=b"/app/a")[1]


def test_absent_permissions_and_empty_ranges_are_refused(follower):
    """etcd#13086, #15619."""
    root, method = log_in(follower, "root"), "Auth/RoleGrantPermission"
    assert "permission not given" in refusal(follower, method, root, name="app")[1]
    for key, end in ((b"", b""), (b"b", b"b"), (b"b", b"a")):
        found = refusal(follower, method, root, name="app", perm={"key": key, "range_end": end})
        assert found == ("INVALID_ARGUMENT", "etcdserver: invalid auth management")


def test_a_learner_is_moved_and_promoted_through_a_follower(store, follower, ada, tmp_path):
    """etcd#20874, #21736."""
    root = log_in(follower, "root")
    store.must(f"member add m4 127.0.0.1:{free_port()} --learner")
    urls = [f"http://127.0.0.1:{free_port()}"]
    moved = follower.call("Cluster/MemberUpdate", root, ID=4, peerURLs=urls).members[3]
    assert (moved.isLearner, moved.peerURLs) == (True, urls)
    learner = Member(
        tmp_path / "m4", "--name", "m4", "--join", store.endpoints, *store.client_flags
    )
    learner.start()
    try:
        store.wait_healthy()
        assert refusal(follower, "Cluster/MemberPromote", ada, ID=4) == DENIED
        assert not follower.call("Cluster/MemberPromote", root, ID=4).members[3].isLearner
    finally:
        learner.kill()
        store.must("member remove m4")


@pytest.mark.long
def test_a_login_ignores_an_old_token_and_a_storm_of_them_causes_no_election(store, follower):
    """lua-resty-etcd#122, apisix#2899."""
    old = [("token", "expired.1")]
    assert refusal(follower, "KV/Range", old, key=b"/app/a") == INVALID
    ada = log_in(follower, "ada", old)
    term = follower.call("KV/Put", ada, key=b"/app/a").header.raft_term

    def attempt(number):
        if number % 10:
            follower.call("KV/Put", log_in(follower, "ada"), key=b"/app/a")
        else:
            refusal(follower, "Auth/Authenticate", name="ada", password=str(number))

    with ThreadPoolExecutor(50) as pool:
        list(pool.map(attempt, range(400)))
    assert follower.call("KV/Put", ada, key=b"/app/a").header.raft_term == term


@pytest.mark.long
@pytest.mark.campaign
@pytest.mark.parametrize("protocol", ["raftkv", "etcd"])
def test_the_benchmark_logs_in_or_says_why_it_cannot(store, protocol):
    line = f"bench --endpoints {store.endpoints} --protocol {protocol} --rates 50 --seconds 0.2"
    for flags, words in (
        ("", "give --user"),
        ("--user ada:wrong", "authentication failed"),
        ("--user ada:ada-word", "permission denied"),
    ):
        ran = raftkv(*f"{line} {flags}".split())
        assert (ran.returncode, words in ran.stderr, "127.0.0.1" in ran.stderr) == (1, True, True)
    ran = raftkv(*line.split(), "--rounds", "1", *store.client_flags)
    assert ran.returncode == 0, ran.stderr


async def test_a_password_that_would_protect_nothing_is_refused_and_changes_are_logged(
    tmp_path, caplog
):
    caplog.set_level("INFO")
    async with open_fronts(tmp_path, bcrypt_cost=4) as fronts, client_of(fronts.cluster) as kv:
        await kv.user_add("root", "secret-word")
        await kv.user_add("certified", None)
        await kv.user_grant_role("root", "root")
        for method, name, password, words in (
            ("UserChangePassword", "root", "", "the new password is empty"),
            ("UserChangePassword", "certified", "word", "added without a password"),
        ):
            with pytest.raises(Refused, match=words):
                await fronts.call(f"Auth/{method}", name=name, password=password)
        await fronts.call("Auth/UserAdd", name="new", password="")
        await kv.auth_enable()
        for name, password in (("root", ""), ("new", ""), ("root", "wrong")):
            with pytest.raises(Refused, match="authentication failed"):
                await fronts.call("Auth/Authenticate", name=name, password=password)
    assert "users changed: user_grant_role 'root' 'root'" in caplog.text
    assert "login failed user='root' reason=wrong password" in caplog.text
    assert "secret-word" not in caplog.text
    assert "$2a$" not in caplog.text
