"""A permission grants what it names and nothing else, even if a similar decision is cached."""

import json
from itertools import product
from unittest.mock import AsyncMock, Mock

import pytest
import trio

from k8slite.api.kinds import PERSISTENT_VOLUME_CLAIMS, PERSISTENT_VOLUMES, PODS
from k8slite.api.status import ApiError
from k8slite.apiserver.auth import configuration
from k8slite.apiserver.auth.authorize import Authorizer
from k8slite.apiserver.auth.impersonation import Impersonator
from k8slite.apiserver.auth.nodes import NodeAuthorizer
from k8slite.apiserver.auth.rbac import Attributes, Decision, Rbac, Rule
from k8slite.apiserver.auth.webhooks import WebhookAuthorizer
from k8slite.apiserver.user import User
from raftkv.errors import AuthOldRevision, PermissionDenied
from raftkv.mvcc.auth import WRITE
from raftkv.mvcc.permissions import Principal, check, rights_of
from tests.k8slite.apiserver.support import open_session, open_test_apiserver
from tests.raftkv.mvcc.test_permissions import protected
from tests.safety.cache import Cache

ADA = User("ada")
GET = Attributes("get", "", "pods", "", "default", "web")
OTHERS = [GET._replace(**{field: "other"}) for field in GET._fields[:7]]
RULE = {"verbs": ["get"], "apiGroups": [""], "resources": ["pods"], "resourceNames": ["web"]}
VERBS = ("get", "list", "watch", "create", "update", "patch", "delete", "deletecollection")


@pytest.mark.parametrize(
    ("resource", "granted"),
    [("pods", [""]), ("pods/log", ["log"]), ("*/log", ["log"]), ("*", ["", "log", "exec"])],
)
def test_a_resource_and_its_subresources_are_granted_separately(resource, granted):
    rule = Rule(RULE | {"resources": [resource]})
    assert [s for s in ("", "log", "exec") if rule.allows(GET._replace(subresource=s))] == granted


def test_a_url_is_a_prefix_only_if_it_ends_with_a_star():
    rule = Rule({"verbs": ["get"], "nonResourceURLs": ["/ab", "/c/*"]})
    paths = ["/a", "/ab", "/ab/c", "/c", "/cd", "/c/d", ""]
    assert [each for each in paths if rule.allows(GET._replace(path=each))] == ["/ab", "/c/d"]


@pytest.mark.parametrize("kind", ["Role", "ClusterRole"])
@pytest.mark.parametrize("revoked", ["role", "binding"])
async def test_a_binding_grants_its_rule_to_its_subjects_until_it_is_revoked(kind, revoked):
    root, named = "/apis/rbac.authorization.k8s.io/v1", {"metadata": {"name": "r"}}
    paths = {
        "role": f"{root}/namespaces/default/roles" if kind == "Role" else f"{root}/clusterroles",
        "binding": f"{root}/namespaces/default/rolebindings",
    }
    subjects = [
        {"kind": "User", "name": "ada"},
        {"kind": "Group", "name": "devs"},
        {"kind": "ServiceAccount", "name": "bot", "namespace": "ci"},
    ]
    async with open_test_apiserver() as server, open_session(server) as session:
        await session.call("POST", paths["role"], named | {"rules": [RULE]})
        binding = {"roleRef": {"kind": kind, "name": "r"}, "subjects": subjects}
        await session.call("POST", paths["binding"], named | binding)
        await server.core.watch_cache.wait_fresh()
        rbac = Rbac(server.core.watch_cache)
        for user in (ADA, User("bob", "", ("devs",)), User("system:serviceaccount:ci:bot")):
            assert rbac.decide(user, GET).allowed
        for name in ("bob", "devs", "bot", "system:serviceaccount:default:bot"):
            assert not rbac.decide(User(name), GET).allowed
        for asked in (*OTHERS, GET._replace(name=""), GET._replace(namespace="")):
            assert not rbac.decide(ADA, asked).allowed, asked
        await session.call("DELETE", f"{paths[revoked]}/r")
        await server.core.watch_cache.wait_fresh()
        assert not rbac.decide(ADA, GET).allowed


async def test_a_webhooks_decision_holds_for_one_user_one_request_and_a_while(autojump_clock):
    remote = AsyncMock()
    webhook = WebhookAuthorizer(configuration.Authorizer("Webhook", allowed_seconds=5), remote)
    for status in ({"allowed": True}, {}):
        remote.send.return_value = json.dumps({"status": status})
        assert (await webhook.decide(ADA, GET)).allowed
    users = (
        User("bob"),
        User("ada", "u"),
        User("ada", "", ("g",)),
        User("ada", "", (), {"k": ("v",)}),
    )
    for user, asked in (*product([ADA], OTHERS), *product(users, [GET])):
        assert not (await webhook.decide(user, asked)).allowed
    await trio.sleep(5)
    assert not (await webhook.decide(ADA, GET)).allowed


@pytest.mark.parametrize(
    ("answer", "fails_closed", "allowed"),
    [('{"status": {"denied": true}}', False, False), ("?", True, False), ("?", False, True)],
)
async def test_a_denial_ends_the_chain_of_authorizers(answer, fails_closed, allowed):
    settings = configuration.Authorizer("Webhook", fails_closed=fails_closed)
    hook = WebhookAuthorizer(settings, Mock(send=AsyncMock(return_value=answer)))
    chain = Authorizer(None, None, [settings, configuration.Authorizer("AlwaysAllow")], {"": hook})
    assert (await chain.decide(ADA, GET)).allowed == allowed
    assert not (await hook.decide(ADA, GET)).allowed


async def test_a_node_needs_both_its_name_prefix_and_its_group():
    modes = [configuration.Authorizer(each) for each in ("Node", "AlwaysDeny")]
    chain = Authorizer(None, Mock(decide=lambda *_: Decision(True)), modes)
    users = [User(n, "", g) for n in ("system:node:a", "a") for g in (("system:nodes",), ())]
    assert [each for each in users if (await chain.decide(each, GET)).allowed] == users[:1]


@pytest.mark.parametrize("missing", ["users", "uids", "groups", "userextras"])
async def test_each_impersonated_attribute_needs_its_own_permission(missing):
    async def decide(user, asked):
        return Decision(user != ADA or (asked.resource, asked.name) != (missing, "x"))

    wanted = User("x", "x", ("a", "x"), {"example.com/k": ("a", "x")})
    with pytest.raises(ApiError, match=missing):
        await Impersonator(Mock(decide=decide)).become(ADA, wanted, GET)


@pytest.mark.parametrize(
    ("resource", "where", "own", "foreign"),
    [
        ("secrets", "n/mine", "get list watch", ""),
        ("secrets", "n/stage", "get list watch", ""),
        ("secrets", "n/controller", "", ""),
        ("secrets", "other/mine", "", ""),
        ("secrets", "n/", "", ""),
        ("configmaps", "n/mine", "", ""),
        ("persistentvolumeclaims", "n/bound", "get update/status patch/status", ""),
        ("persistentvolumes", "/bound", "get", ""),
        ("persistentvolumes", "/unbound", "", ""),
        ("serviceaccounts", "n/bot", "get create/token", ""),
        ("leases.coordination.k8s.io", "kube-system/b", "", ""),
        ("leases.coordination.k8s.io", "kube-node-lease/b", "get update patch delete", "create"),
        ("csinodes.storage.k8s.io", "/b", "get update patch delete", "create"),
        ("resourceslices.resource.k8s.io", "/x", "", "create"),
        ("nodes", "/b", "get list watch", "create update patch update/status patch/status"),
        ("pods", "n/web", "get list watch", "create delete update/status patch/status"),
    ],
)
def test_a_node_may_access_only_its_own_objects(resource, where, own, foreign):
    """`foreign` lists what any node is granted here, because admission checks those writes."""
    cache, volumes = Cache(), [{"name": "s", "secret": {"secretName": "mine"}}]
    csi = {
        "nodeStageSecretRef": {"name": "stage"},
        "controllerPublishSecretRef": {"name": "controller"},
    }
    for name, space in (("bound", "n"), ("unbound", "other")):
        volumes.append({"name": name, "persistentVolumeClaim": {"claimName": name}})
        cache.put(PERSISTENT_VOLUME_CLAIMS, "n", name, spec={"volumeName": name})
        reference = {"namespace": space, "name": name}
        cache.put(PERSISTENT_VOLUMES, "", name, spec={"claimRef": reference, "csi": csi})
    spec = {"nodeName": "b", "serviceAccountName": "bot", "volumes": volumes, "containers": []}
    cache.put(PODS, "n", "web", spec=spec)
    nodes, (plural, _, group) = NodeAuthorizer(cache, list), resource.partition(".")
    parts = [""] if plural == "leases" else ["", "status", "token", "exec"]
    for node in "abc":
        assert {
            f"{verb}/{part}".rstrip("/")
            for verb, part in product(VERBS, parts)
            if nodes.decide(node, Attributes(verb, group, plural, part, *where.split("/"))).allowed
        } == {*foreign.split(), *(own.split() if node == "b" else ())}


def store_check(asked, **principal):
    """Check a request of a user who may only read from a to b, and only write from w to x."""
    machine = protected()
    machine.apply(["role_grant_permission", "readers", WRITE, b"w", b"x"])
    for lease, key in ((1, b"a"), (2, b"w")):
        machine.apply(["lease_grant", lease, 60])
        machine.apply(["put", key, b"", lease, False])
    check(rights_of(machine.auth, Principal("ada", **principal)), machine.leases, asked)


PUT, BAD_PUT = (["put", key, b"", 0, False] for key in (b"w", b"a"))
DELETE = ["delete", b"w", b"x", False]


@pytest.mark.parametrize(
    ("allowed", "denied"),
    [
        (["range", b"a", b"b"], [["range", b"a", b"c"], ["range", b"w", None]]),
        (["watch", 1, b"a", b"b"], [["watch", 1, b"a", b"c"], ["watch", 1, b"w", None]]),
        (PUT, [BAD_PUT, ["put", b"w", b"", 0, True], ["put", b"w", b"", 1, False]]),
        (
            DELETE,
            [[*DELETE[:3], True], ["delete", b"w", b"y", False], ["delete", b"a", None, False]],
        ),
        (["txn", [], [PUT], [PUT]], [["txn", [], [PUT, BAD_PUT], []], ["txn", [], [], [BAD_PUT]]]),
        (["txn", [[b"a", b"b"]], [], []], [["txn", [[b"a", b"c"]], [], []]]),
        (["once", 1, 1, 1, PUT], [["once", 1, 1, 1, BAD_PUT]]),
        (["lease_revoke", 2], [["lease_revoke", 1], ["lease_keep_alive", 1]]),
        (["lease_time_to_live", 1, True], [["lease_time_to_live", 2, True], ["leases"]]),
        (["user_get", "ada"], [["user_get", "root"], ["user_get", "abe"]]),
        (["role_get", "readers"], [["role_get", "root"], ["compact", 1], ["snapshot_open"]]),
    ],
)
def test_a_store_request_needs_a_permission_for_every_key_that_it_touches(allowed, denied):
    store_check(allowed)
    for asked in denied:
        with pytest.raises(PermissionDenied):
            store_check(asked)


@pytest.mark.parametrize("asked", [PUT, ["lease_revoke", 2]])
def test_a_store_jwt_ends_with_the_next_change_of_roles(asked):
    store_check(asked, auth_revision=8)
    with pytest.raises(AuthOldRevision):
        store_check(asked, auth_revision=7)
