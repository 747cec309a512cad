"""A permission grants what it names and nothing else, even if a similar decision is cached."""

import json
from itertools import product
from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

import pytest
import trio

from k8slite.api.kinds import KIND, PERSISTENT_VOLUME_CLAIMS, PERSISTENT_VOLUMES, PODS
from k8slite.api.selectors import parse_fields, parse_labels
from k8slite.api.status import ApiError
from k8slite.apiserver.auth import configuration
from k8slite.apiserver.auth.authorize import Authorizer, attributes_of
from k8slite.apiserver.auth.impersonation import NODE_OF_POD, Impersonator
from k8slite.apiserver.auth.nodes import NodeAuthorizer
from k8slite.apiserver.auth.rbac import Attributes, Decision, Rbac, Rule
from k8slite.apiserver.auth.webhooks import WebhookAuthorizer
from k8slite.apiserver.user import User
from tests.k8slite.apiserver.support import open_session, open_test_apiserver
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
    [
        ('{"status": {"denied": true}}', False, False),
        ('{"status": {"denied": true, "allowed": true}}', False, False),
        ('{"status": {"allowed": "false"}}', False, True),
        ("?", True, False),
        ("?", False, True),
    ],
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


@pytest.mark.parametrize("field", ["verbs", "apiGroups", "resources"])
def test_a_wildcard_covers_only_its_own_field_and_an_empty_field_covers_nothing(field):
    other = dict(zip(("verbs", "apiGroups", "resources"), OTHERS, strict=False))
    assert [key for key in other if Rule(RULE | {field: ["*"]}).allows(other[key])] == [field]
    assert not Rule(RULE | {field: []}).allows(GET)


def test_rules_for_resources_and_rules_for_urls_never_cover_each_other():
    everything = Rule({"verbs": ["*"], "apiGroups": ["*"], "resources": ["*"]})
    every_url, url = (
        Rule({"verbs": ["get"], "nonResourceURLs": ["*"]}),
        Attributes("get", path="/a"),
    )
    assert [everything.allows(url), every_url.allows(GET), every_url.allows(url)] == [0, 0, 1]
    assert not every_url.allows(url._replace(verb="post"))
    assert not Rule(RULE | {"resourceNames": ["*"]}).allows(GET)


async def test_a_binding_reaches_only_the_role_and_the_subjects_that_it_names():
    async def post(path, name, metadata=(), **fields):
        body = {"metadata": {"name": name, **dict(metadata)}, **fields}
        await session.call("POST", f"/apis/rbac.authorization.k8s.io/v1/{path}", body)

    async def bind(path, role_kind, role, **subject):
        reference = {"kind": role_kind, "name": role}
        await post(path, subject["name"], roleRef=reference, subjects=[subject])

    def granted(user, namespace="default"):
        asked = GET._replace(namespace=namespace)
        return [verb for verb in VERBS if rbac.decide(user, asked._replace(verb=verb)).allowed]

    async with open_test_apiserver() as server, open_session(server) as session:
        here, selectors = "namespaces/default/rolebindings", [{"matchLabels": {"part": "yes"}}]
        await post("namespaces/default/roles", "r", rules=[RULE])
        await post("namespaces/kube-system/roles", "far", rules=[RULE])
        for name, verb, part in (("r", "list", "yes"), ("s", "patch", "no")):
            rules = [RULE | {"verbs": [verb]}]
            await post("clusterroles", name, {"labels": {"part": part}}, rules=rules)
        await post("clusterroles", "sum", aggregationRule={"clusterRoleSelectors": selectors})
        await bind(here, "Role", "r", kind="ServiceAccount", name="bot")
        await bind(here, "ClusterRole", "r", kind="User", name="ada")
        await bind(here, "Role", "far", kind="User", name="bob")
        await bind("clusterrolebindings", "ClusterRole", "sum", kind="Group", name="devs")
        await server.core.watch_cache.wait_fresh()
        rbac = Rbac(server.core.watch_cache)
        assert granted(User("system:serviceaccount:default:bot")) == ["get"]
        assert granted(ADA) == granted(User("bob", "", ("x", "devs")), "other") == ["list"]
        assert granted(User("bob")) == granted(User("bob", "", ("ada",))) == []
        assert granted(User("system:serviceaccount:other:bot")) == granted(ADA, "other") == []


async def test_only_masters_and_health_checks_bypass_the_authorizers():
    chain = Authorizer(None, None, [configuration.Authorizer("AlwaysDeny")])
    users = User("a", "", ("system:masters",)), User("system:masters"), ADA
    assert [(await chain.decide(user, GET)).allowed for user in users] == [True, False, False]
    paths = ["/healthz", "/readyz", "/livez", "/healthz/etcd", "/metrics", "/version", "/api", "/"]
    decisions = [await chain.decide(ADA, Attributes("get", path=path)) for path in paths]
    assert [each.allowed for each in decisions] == [True] * 3 + [False] * 5


@pytest.mark.parametrize(
    ("verb", "selector", "name"),
    [
        ("list", "metadata.name=web", "web"),
        ("watch", "metadata.name=web", "web"),
        ("list", "metadata.name!=web", ""),
        ("list", "spec.nodeName=web", ""),
        ("create", "metadata.name=web", ""),
    ],
)
def test_only_a_read_that_selects_one_name_is_authorized_by_that_name(verb, selector, name):
    fields = GET._replace(verb=verb, name="", fields=parse_fields(selector))._asdict()
    assert attributes_of(SimpleNamespace(**fields)) == Attributes(**fields | {"name": name})
    assert attributes_of(SimpleNamespace(**fields | {"name": "db"})).name == "db"


async def test_a_webhooks_decision_holds_for_one_selector_and_a_failure_is_not_kept():
    remote = Mock(send=AsyncMock(return_value="?"))
    webhook = WebhookAuthorizer(configuration.Authorizer("Webhook"), remote)
    narrow = GET._replace(fields=parse_fields("a=b"), labels=parse_labels("a=b"))
    url = Attributes("get", path="/a")
    assert not (await webhook.decide(ADA, narrow)).allowed
    remote.send.return_value = '{"status": {"allowed": true}}'
    assert (await webhook.decide(ADA, narrow)).allowed
    assert (await webhook.decide(ADA, url)).allowed
    remote.send.return_value = '{"status": {}}'
    for asked in (
        narrow._replace(fields=parse_fields("a!=b")),
        narrow._replace(labels=parse_labels("a=c")),
        narrow._replace(version="v2"),
        url._replace(verb="post"),
        url._replace(path="/b"),
    ):
        assert not (await webhook.decide(ADA, asked)).allowed


POD_USER = User("system:serviceaccount:n:bot", extra={NODE_OF_POD: ("a",)})


@pytest.mark.parametrize(
    ("mode", "allowed", "refused"),
    [
        ("associated-node", "system:node:a", ["system:node:b", "a"]),
        ("arbitrary-node", "system:node:b", ["b", "system:serviceaccount:n:x"]),
        ("serviceaccount", "system:serviceaccount:n:x", ["n:x", "system:node:a"]),
        ("user-info", "bob", ["system:node:a", "system:serviceaccount:n:x"]),
    ],
)
async def test_constrained_impersonation_covers_one_kind_of_user_and_one_verb(
    mode, allowed, refused
):
    async def decide(_, asked):
        return Decision(asked.verb in (f"impersonate:{mode}", f"impersonate-on:{mode}:get"))

    become = Impersonator(Mock(decide=decide)).become
    assert (await become(POD_USER, User(allowed), GET))[1] == f"impersonate:{mode}"
    attempts = [(POD_USER, User(name), GET) for name in refused]
    attempts += [(POD_USER, User(allowed), GET._replace(verb="delete"))]
    attempts += [(POD_USER, User(allowed, groups=("system:masters",)), GET)]
    if mode != "user-info":
        more = {"uid": "u"}, {"groups": ("g",)}, {"extra": {"a.b/c": ("v",)}}
        attempts += [(POD_USER, User(allowed, **each), GET) for each in more]
    if mode == "associated-node":
        attempts += [(POD_USER._replace(name="ada"), User(allowed), GET)]
    for attempt in attempts:
        with pytest.raises(ApiError, match="forbidden"):
            await become(*attempt)


async def test_impersonating_a_service_account_is_authorized_in_its_namespace():
    async def decide(_, asked):
        return Decision(asked == Attributes("impersonate", "", "serviceaccounts", "", "n", "x"))

    become = Impersonator(Mock(decide=decide)).become
    user, _ = await become(ADA, User("system:serviceaccount:n:x"), GET)
    accounts = "system:serviceaccounts", "system:serviceaccounts:n"
    assert user.groups == (*accounts, "system:authenticated")
    with pytest.raises(ApiError, match="forbidden"):
        await become(ADA, User("system:serviceaccount:other:x"), GET)


@pytest.mark.parametrize(
    ("resource", "granted"),
    [("pods", "list watch"), ("resourceslices.resource.k8s.io", "list watch deletecollection")],
)
def test_a_node_lists_only_with_a_selector_for_its_own_name(resource, granted):
    nodes, (plural, _, group) = NodeAuthorizer(Cache(), list), resource.partition(".")
    for selector in ("spec.nodeName=b", "spec.nodeName=a", "spec.nodeName=c", "spec.nodeName!=b"):
        asked = Attributes("", group, plural, fields=parse_fields(selector))
        verbs = ["get", "list", "watch", "deletecollection"]
        found = [verb for verb in verbs if nodes.decide("b", asked._replace(verb=verb)).allowed]
        assert found == (granted.split() if selector == "spec.nodeName=b" else [])


@pytest.mark.parametrize(
    ("resource", "granted"),
    [
        ("volumeattachments.storage.k8s.io", ["get"]),
        ("resourceslices.resource.k8s.io", ["get", "update", "patch", "delete"]),
    ],
)
def test_a_node_may_access_only_the_objects_that_name_it(resource, granted):
    cache, (plural, _, group) = Cache(), resource.partition(".")
    cache.put(KIND[resource], "", "x", spec={"nodeName": "b"})
    nodes, asked = NodeAuthorizer(cache, list), Attributes("", group, plural, name="x")
    for node in "ab":
        verbs = [verb for verb in VERBS if nodes.decide(node, asked._replace(verb=verb)).allowed]
        assert [each for each in verbs if each != "create"] == (granted if node == "b" else [])


def test_the_role_of_nodes_adds_nothing_to_resources_that_have_their_own_rules():
    everything = Rule({"verbs": ["*"], "apiGroups": ["*"], "resources": ["*"]})
    nodes = NodeAuthorizer(Cache(), lambda: [everything])
    names = (
        "secrets configmaps persistentvolumeclaims persistentvolumes serviceaccounts nodes pods "
        "resourceclaims.resource.k8s.io resourceslices.resource.k8s.io csinodes.storage.k8s.io "
        "volumeattachments.storage.k8s.io leases.coordination.k8s.io services"
    )
    for resource in names.split():
        plural, _, group = resource.partition(".")
        asked = GET._replace(group=group, resource=plural)
        assert nodes.decide("b", asked).allowed == (resource == "services")
