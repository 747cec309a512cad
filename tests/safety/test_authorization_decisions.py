"""Each authorizer asks for exactly the permissions that Kubernetes does, and gives its reason."""

import json
from collections import defaultdict
from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

import pytest

from k8slite.api.kinds import (
    CLUSTER_ROLE_BINDINGS,
    CLUSTER_ROLES,
    PERSISTENT_VOLUME_CLAIMS,
    PERSISTENT_VOLUMES,
    PODS,
    ROLE_BINDINGS,
    ROLES,
)
from k8slite.api.status import ApiError
from k8slite.apiserver.auth import configuration, impersonation
from k8slite.apiserver.auth.authorize import Authorizer, attributes_of
from k8slite.apiserver.auth.impersonation import Impersonator, wanted_user
from k8slite.apiserver.auth.nodes import NodeAuthorizer
from k8slite.apiserver.auth.rbac import Attributes, Decision, Rbac, Rule
from k8slite.apiserver.user import User
from k8slite.apiserver.watching.entry import Entry
from tests.safety.cache import Cache
from tests.safety.test_authorization import ADA, GET, POD_USER, RULE, VERBS

AUTHENTICATION, KNOWN = "authentication.k8s.io", "system:authenticated"


class Policy:
    """Roles and bindings, and an authorizer that keeps its caches while they change."""

    def __init__(self):
        caches = defaultdict(
            lambda: SimpleNamespace(revision=0, entries={}, history=lambda _: None)
        )
        self.cache = caches.__getitem__
        self.rbac = Rbac(self)

    def put(self, kind, name, labels=None, **fields):
        cache, namespace = self.cache(kind), "default" * kind.namespaced
        body = {"metadata": {"name": name, "namespace": namespace, "labels": labels}, **fields}
        key = f"{namespace}/{name}".lstrip("/")
        cache.revision += 1
        cache.entries[key] = Entry(key, cache.revision, json.dumps(body).encode()[1:])

    def bind(self, kind, role_kind, role, subject=None):
        subjects = [subject or {"kind": "User", "name": "ada"}]
        self.put(kind, role, roleRef={"kind": role_kind, "name": role}, subjects=subjects)


@pytest.mark.parametrize(
    ("binding", "role"),
    [
        (ROLE_BINDINGS, ROLES),
        (ROLE_BINDINGS, CLUSTER_ROLES),
        (CLUSTER_ROLE_BINDINGS, CLUSTER_ROLES),
    ],
)
def test_each_change_of_a_role_or_a_binding_applies_to_the_next_request(binding, role):
    def state():
        listed = [rule.raw for rule in rbac.rules(ADA, "default")]
        return listed, [rbac.decide(ADA, GET._replace(name=n)).allowed for n in ("web", "db")]

    policy, other = Policy(), RULE | {"resourceNames": ["db"]}
    rbac, namespace = policy.rbac, "default" * role.namespaced
    assert (rbac.role_rules("r", namespace), state()) == ([], ([], [False, False]))
    policy.bind(binding, role.kind, "r")
    assert state() == ([], [False, False])
    policy.put(role, "r", rules=[RULE])
    assert state() == ([RULE], [True, False])
    policy.put(role, "r", rules=[other])
    assert [rule.raw for rule in rbac.role_rules("r", namespace)] == [other]
    assert state() == ([other], [False, True])
    policy.put(binding, "r", roleRef={"kind": role.kind, "name": "r"})
    assert state() == ([], [False, False])


def test_a_cached_decision_belongs_to_one_user_with_its_groups_and_to_one_path():
    policy, url = Policy(), Attributes("get", path="/a")
    policy.put(CLUSTER_ROLES, "r", rules=[{"verbs": ["get"], "nonResourceURLs": ["/a", ""]}])
    policy.bind(CLUSTER_ROLE_BINDINGS, "ClusterRole", "r", {"kind": "Group", "name": "g"})
    member = User("ada", "", ("g",))
    attempts = (member, url), (ADA, url), (member, url._replace(path="/b"))
    assert [policy.rbac.decide(*each).allowed for each in attempts] == [True, False, False]


@pytest.mark.parametrize("url", ["/a!", "/a)", "/a+", "/*b"])
def test_no_other_character_makes_a_url_a_prefix(url):
    assert not Rule({"verbs": ["get"], "nonResourceURLs": [url]}).allows(GET._replace(path="/ab"))


def test_a_decision_names_its_binding_or_the_missing_roles():
    def reason(user=ADA):
        return policy.rbac.decide(user, GET).reason

    policy, group = Policy(), "rbac.authorization.k8s.io"
    assert reason() == ""
    policy.bind(CLUSTER_ROLE_BINDINGS, "ClusterRole", "a")
    assert reason() == f'RBAC: clusterrole.{group} "a" not found'
    policy.bind(ROLE_BINDINGS, "Role", "b")
    assert reason() == f'RBAC: [clusterrole.{group} "a" not found, role.{group} "b" not found]'
    policy.put(ROLES, "b", rules=[RULE])
    assert reason() == 'RBAC: allowed by RoleBinding "b/default" of Role "b" to User "ada"'
    policy.put(CLUSTER_ROLES, "a", rules=[RULE])
    assert reason() == 'RBAC: allowed by ClusterRoleBinding "a" of ClusterRole "a" to User "ada"'


def test_aggregation_reaches_three_levels_down_and_never_replaces_written_rules():
    def selecting(*levels):
        return {"clusterRoleSelectors": [{"matchLabels": {"level": each}} for each in levels]}

    policy = Policy()
    for level in "321":
        below = selecting(f"{int(level) - 1}", level)
        policy.put(CLUSTER_ROLES, level, {"level": level}, aggregationRule=below)
    policy.put(CLUSTER_ROLES, "0", {"level": "0"}, rules=[RULE])
    policy.put(CLUSTER_ROLES, "written", rules=[{}], aggregationRule=selecting("0"))
    policy.put(CLUSTER_ROLES, "empty")
    found = [[r.raw for r in policy.rbac.role_rules(name)] for name in ("3", "written", "empty")]
    assert found == [[RULE], [{}], []]


def test_a_request_without_a_resource_is_authorized_by_its_path():
    info = SimpleNamespace(**GET._replace(resource="", path="/a")._asdict())
    assert attributes_of(info) == Attributes("get", path="/a")


async def test_the_chain_ends_with_the_first_permission_or_keeps_the_last_reason():
    async def decide(*types, user=ADA):
        chain = [configuration.Authorizer(each) for each in types]
        return await Authorizer(rbac, nodes, *([chain] if types else [])).decide(user, GET)

    rbac, nodes = Mock(decide=lambda *_: Decision(False, "rbac")), Mock()
    assert await decide("AlwaysAllow", "RBAC") == Decision(True)
    assert await decide("AlwaysDeny", "RBAC", "Node") == await decide() == Decision(False, "rbac")
    assert await decide("RBAC", "AlwaysDeny") == Decision(False, "Everything is forbidden.")
    assert await decide("Node") == Decision(False)
    assert (
        await decide(user=User("system:node:a", "", ("system:nodes",))) == nodes.decide.return_value
    )
    nodes.decide.assert_called_once_with("a", GET)


async def test_rbac_and_the_node_authorizer_never_deny_so_later_authorizers_are_asked():
    chain = [configuration.Authorizer(each) for each in ("Node", "RBAC", "AlwaysAllow")]
    authorizer = Authorizer(Policy().rbac, NodeAuthorizer(Cache(), list), chain)
    user = User("system:node:a", "", ("system:nodes",))
    assert await authorizer.decide(user, GET) == (True, "", False, False)


def headed(**headers):
    headers = {name.replace("_", "-").encode(): value for name, value in headers.items()}
    return Mock(
        headers=headers,
        header=lambda name: headers.get(name, ""),
        values=lambda name: (*headers.get(name, ""),),
    )


def test_impersonation_headers_are_read_whole_and_need_a_user_name():
    more = {"impersonate_uid": "1", "impersonate_group": "gh", "impersonate_extra_a%2fb": "v"}
    assert wanted_user(headed(impersonate_user="x")) == User("x")
    assert wanted_user(headed(a="", impersonate_user="x", **more)) == User(
        "x", "1", ("g", "h"), {"a/b": ("v",)}
    )
    assert [wanted_user(each) for each in (headed(a="b"), headed(impersonate_user=""))] == [
        None
    ] * 2
    for name, value in more.items():
        with pytest.raises(ApiError, match="without impersonating a user"):
            wanted_user(headed(**{name: value}))


def allowing(*modes):
    """Return an authorizer that allows the verbs of these modes. "" is the classic one."""

    def decide(_, asked):
        return Decision([*asked.verb.split(":"), ""][1] in modes, "why")

    return Mock(decide=AsyncMock(side_effect=decide))


def asked_of(authorizer):
    return [each.args[1] for each in authorizer.decide.call_args_list]


NODE, BOT = User("system:node:a"), User("system:serviceaccount:n:x")
BOB = User("bob", "1", ("g",), {"a.b/c": ("v",)})
ACCOUNTS = "system:serviceaccounts", "system:serviceaccounts:n"


@pytest.mark.parametrize(
    ("mode", "wanted", "needs", "groups"),
    [
        ("associated-node", NODE, ["nodes///*"], ("system:nodes",)),
        ("arbitrary-node", NODE, ["nodes///a"], ("system:nodes",)),
        ("serviceaccount", BOT, ["serviceaccounts//n/x"], ACCOUNTS),
        (
            "user-info",
            BOB,
            ["users///bob", "uids///1", "groups///g", "userextras/a.b%c//v"],
            ("g",),
        ),
        ("", BOB, ["users///bob", "uids///1", "groups///g", "userextras/a.b%c//v"], ("g",)),
        ("", NODE, ["users///system:node:a"], ()),
        ("", BOT._replace(groups=("g",)), ["serviceaccounts//n/x", "groups///g"], ("g",)),
        ("user-info", User("system:node:A"), ["users///system:node:A"], ()),
        ("", User("system:serviceaccount:N:x"), ["users///system:serviceaccount:N:x"], ()),
        ("", User("system:serviceaccount:n:X"), ["users///system:serviceaccount:n:X"], ()),
    ],
)
async def test_each_mode_of_impersonation_asks_for_its_own_permissions(mode, wanted, needs, groups):
    authorizer, verb = allowing(mode), f"impersonate:{mode}".rstrip(":")
    found = await Impersonator(authorizer).become(POD_USER, wanted, GET)
    assert found == (wanted._replace(groups=(*groups, KNOWN)), verb if mode else "")
    expected = [GET._replace(verb=f"impersonate-on:{mode}:get")] if mode else []
    for resource, part, *where in (each.split("/") for each in needs):
        group = AUTHENTICATION if mode or resource in ("uids", "userextras") else ""
        expected.append(Attributes(verb, group, resource, part.replace("%", "/"), *where))
    assert asked_of(authorizer)[-len(expected) :] == expected


@pytest.mark.parametrize(
    ("fields", "reason"),
    [
        ({"groups": ("",)}, "empty string group"),
        ({"groups": ("system:masters",)}, "system:masters group"),
        ({"extra": {"": ("v",)}}, "empty string key"),
        ({"extra": {"k": ("v",)}}, "invalid key in extra is not allowed: extra.key"),
        ({"extra": {"a.b/c": ("",)}}, "empty string value"),
    ],
)
async def test_only_classic_impersonation_may_ask_for_masters_or_invalid_values(fields, reason):
    await Impersonator(allowing("")).become(ADA, User("x", **fields), GET)
    await Impersonator(allowing("user-info")).become(ADA, User("x", groups=("a", "z")), GET)
    with pytest.raises(ApiError, match=reason):
        await Impersonator(allowing("user-info")).become(ADA, User("x", **fields), GET)


@pytest.mark.parametrize(
    ("name", "groups", "expected"),
    [
        ("system:anonymous", (), ("system:unauthenticated",)),
        ("x", ("system:unauthenticated",), ("system:unauthenticated",)),
        ("x", (KNOWN,), (KNOWN,)),
    ],
)
async def test_an_impersonated_anonymous_user_is_not_authenticated(name, groups, expected):
    user, _ = await Impersonator(allowing("")).become(ADA, User(name, "", groups), GET)
    assert user.groups == expected


@pytest.mark.parametrize("own", [("0",), ("b",), ("a", "b")])
async def test_a_pod_may_impersonate_no_node_but_its_own(own):
    user = POD_USER._replace(extra={impersonation.NODE_OF_POD: own})
    with pytest.raises(ApiError, match="why"):
        await Impersonator(allowing("associated-node")).become(user, NODE, GET)


async def test_a_pod_without_a_node_name_may_impersonate_nobody_as_its_node():
    user = POD_USER._replace(extra={impersonation.NODE_OF_POD: ("",)})
    with pytest.raises(ApiError, match="why"):
        await Impersonator(allowing("associated-node")).become(user, ADA, GET)


async def test_the_last_mode_of_recent_users_is_tried_first_and_still_authorized(monkeypatch):
    monkeypatch.setattr(impersonation, "REMEMBERED_MAX", 2)
    authorizer = allowing("")
    become = Impersonator(authorizer).become
    for name, questions in zip("abacab", (2, 2, 1, 2, 1, 2), strict=True):
        authorizer.decide.reset_mock()
        await become(User(name), ADA, GET)
        assert authorizer.decide.call_count == questions
    authorizer.decide = allowing().decide
    with pytest.raises(ApiError, match="cannot impersonate resource"):
        await become(User("b"), ADA, GET)
    assert [each.verb for each in asked_of(authorizer)] == [
        "impersonate",
        "impersonate-on:user-info:get",
    ]


@pytest.mark.parametrize(
    ("request_", "reason"),
    [
        ("get secrets - -", "can only read namespaced"),
        ("list secrets n -", "No Object name"),
        ("get secrets n x", "no relationship found between node 'b'"),
        ("get secrets/x n x", "cannot read subresource"),
        ("create serviceaccounts/token n -", "for individual service accounts"),
        ("get serviceaccounts/token n x", "for individual service accounts"),
        ("create serviceaccounts n x", "only create token subresource"),
        ("create serviceaccounts/tokens n x", "only create token subresource"),
        ("list nodes - -", "cannot read all nodes"),
        ("get nodes - a", "cannot read 'a'"),
        ("list pods n -", "with spec.nodeName field selector"),
        ("get pods n x", "no relationship"),
    ],
)
def test_a_refused_node_is_told_why(request_, reason):
    verb, resource, *where = (each.strip("-") for each in request_.split())
    plural, _, part = resource.partition("/")
    decision = NodeAuthorizer(Cache(), list).decide("b", Attributes(verb, "", plural, part, *where))
    assert (decision.allowed, reason in decision.reason) == (False, True)


def test_a_node_may_evict_pods_and_gets_urls_only_from_its_role():
    nodes = NodeAuthorizer(Cache(), lambda: [Rule({"verbs": ["get"], "nonResourceURLs": ["/a"]})])
    eviction = GET._replace(subresource="eviction")
    assert [v for v in VERBS if nodes.decide("b", eviction._replace(verb=v)).allowed] == ["create"]
    assert nodes.decide("b", eviction._replace(verb="create")) == Decision(True)
    assert [nodes.decide("b", GET._replace(path=p)).allowed for p in ("/a", "/b")] == [True, False]


@pytest.mark.parametrize("part", ["proxy", "log", "stat"])
def test_a_node_has_no_access_to_other_subresources_of_its_node(part):
    nodes, asked = NodeAuthorizer(Cache(), list), Attributes("", "", "nodes", part, name="b")
    assert not any(nodes.decide("b", asked._replace(verb=verb)).allowed for verb in VERBS)


@pytest.mark.parametrize("namespace", ["", "default", "kube-system"])
def test_a_node_may_create_leases_only_in_the_namespace_for_nodes(namespace):
    asked = Attributes("create", "coordination.k8s.io", "leases", "", namespace)
    assert not NodeAuthorizer(Cache(), list).decide("b", asked).allowed


CLAIM = {"namespace": "n", "name": "c"}
REFERENCES = "secretRef", "nodeStageSecretRef", "nodePublishSecretRef", "nodeExpandSecretRef"


@pytest.mark.parametrize(
    ("spec", "readable"),
    [
        *(({"csi": {field: {"name": "s"}}}, ["n"]) for field in REFERENCES),
        ({"csi": {"secretRef": {"name": "s", "namespace": "m"}}, "volumeMode": "Block"}, ["m"]),
        ({"azureFile": {"secretName": "s"}}, ["n"]),
        ({"azureFile": {"secretName": "s", "secretNamespace": "m"}}, ["m"]),
        *(
            ({"azureFile": {"secretName": "s"}, "claimRef": owner}, [])
            for owner in (
                None,
                CLAIM | {"name": "b"},
                CLAIM | {"name": "d"},
                CLAIM | {"namespace": "m"},
            )
        ),
    ],
)
def test_a_node_may_read_the_secrets_of_volumes_that_are_bound_to_its_pods_claims(spec, readable):
    cache = Cache()
    volumes = [{"persistentVolumeClaim": {"claimName": name}} for name in ("missing", "c")]
    cache.put(PODS, "n", "web", spec={"nodeName": "b", "volumes": volumes, "containers": []})
    cache.put(PERSISTENT_VOLUME_CLAIMS, "n", "c", spec={"volumeName": "v"})
    cache.put(PERSISTENT_VOLUMES, "", "v", spec={"claimRef": CLAIM} | spec)
    nodes, asked = NodeAuthorizer(cache, list), Attributes("get", "", "secrets", name="s")
    assert [n for n in "mn" if nodes.decide("b", asked._replace(namespace=n)).allowed] == readable


@pytest.mark.parametrize(
    ("resource", "spec", "verbs"),
    [
        ("configmaps", {"volumes": [{"configMap": {"name": "c"}}]}, ["get", "list", "watch"]),
        ("secrets", {"imagePullSecrets": [{"name": "c"}]}, ["get", "list", "watch"]),
        (
            "resourceclaims.resource.k8s.io",
            {"resourceClaims": [{"name": "r", "resourceClaimName": "c"}]},
            ["get"],
        ),
    ],
)
def test_a_reference_to_an_object_opens_no_claim_of_the_same_name(resource, spec, verbs):
    cache, (plural, _, group) = Cache(), resource.partition(".")
    cache.put(PODS, "n", "web", spec={"nodeName": "b", "containers": [], **spec})
    cache.put(PERSISTENT_VOLUME_CLAIMS, "n", "c", spec={"volumeName": "v"})
    cache.put(PERSISTENT_VOLUMES, "", "v", spec={"claimRef": CLAIM})
    nodes, asked = NodeAuthorizer(cache, list), Attributes("", group, plural, "", "n", "c")
    assert [each for each in VERBS if nodes.decide("b", asked._replace(verb=each)).allowed] == verbs
    assert not nodes.decide("b", Attributes("get", "", "persistentvolumes", name="v")).allowed
