"""Impersonation: the permissions it requires, and the groups of the resulting user."""

from __future__ import annotations

from typing import Any, cast

import attrs
import pytest

from k8slite.api.status import ApiError
from k8slite.apiserver.auth.authorize import Authorizer
from k8slite.apiserver.auth.impersonation import Impersonator, wanted_user
from k8slite.apiserver.auth.rbac import Attributes, Decision, Rule
from k8slite.apiserver.http.message import Peer, Request
from k8slite.apiserver.http.parser import RequestParser
from k8slite.apiserver.user import User
from tests.k8slite.apiserver.support import both_protocols

pytestmark = both_protocols(pytest.mark.long)

ALICE = User("alice")
AGENT = User(
    "system:serviceaccount:ops:agent", extra={"authentication.kubernetes.io/node-name": ("node-1",)}
)
LIST_PODS = Attributes("list", "", "pods", namespace="shop")
NEW = "authentication.k8s.io"


@attrs.frozen
class Rules:
    """An authorizer that applies these rules to every user."""

    rules: tuple[Rule, ...]
    asked: list[str] = attrs.field(factory=list)

    async def decide(self, _: User, asked: Attributes) -> Decision:
        self.asked.append(asked.verb)
        return Decision(any(rule.allows(asked) for rule in self.rules))


def rule(verb: str, group: str, resource: str, *names: str) -> Rule:
    raw: dict[str, Any] = {"verbs": [verb], "apiGroups": [group], "resources": [resource]}
    return Rule({**raw, "resourceNames": [*names]})


def impersonator(*rules: Rule) -> Impersonator:
    return Impersonator(cast("Authorizer", Rules(rules)))


def on(mode: str) -> Rule:
    return rule(f"impersonate-on:{mode}:list", "", "pods")


ACCOUNT = "system:serviceaccount:shop:till"
ALLOWED: list[tuple[str, User, User, tuple[Rule, ...], tuple[str, ...], str]] = [
    (
        "the older right covers every request",
        ALICE,
        User("bob"),
        (rule("impersonate", "", "users", "bob"),),
        ("system:authenticated",),
        "",
    ),
    (
        "constrained: a user, while listing pods",
        ALICE,
        User("bob", groups=("devs",)),
        (
            on("user-info"),
            rule("impersonate:user-info", NEW, "users", "bob"),
            rule("impersonate:user-info", NEW, "groups", "devs"),
        ),
        ("devs", "system:authenticated"),
        "impersonate:user-info",
    ),
    (
        "an account has the groups of its namespace",
        ALICE,
        User(ACCOUNT),
        (on("serviceaccount"), rule("impersonate:serviceaccount", NEW, "serviceaccounts", "till")),
        ("system:serviceaccounts", "system:serviceaccounts:shop", "system:authenticated"),
        "impersonate:serviceaccount",
    ),
    (
        "with groups of its own it has only these",
        ALICE,
        User(ACCOUNT, groups=("a",)),
        (rule("impersonate", "", "serviceaccounts"), rule("impersonate", "", "groups")),
        ("a", "system:authenticated"),
        "",
    ),
    (
        "any node",
        ALICE,
        User("system:node:node-2"),
        (on("arbitrary-node"), rule("impersonate:arbitrary-node", NEW, "nodes", "node-2")),
        ("system:nodes", "system:authenticated"),
        "impersonate:arbitrary-node",
    ),
    (
        "the node that a pod is on",
        AGENT,
        User("system:node:node-1"),
        (on("associated-node"), rule("impersonate:associated-node", NEW, "nodes")),
        ("system:nodes", "system:authenticated"),
        "impersonate:associated-node",
    ),
    (
        "nobody in particular",
        ALICE,
        User("system:anonymous"),
        (rule("impersonate", "", "users"),),
        ("system:unauthenticated",),
        "",
    ),
]


@pytest.mark.parametrize(
    ("user", "wanted", "rules", "groups", "constraint"),
    [case[1:] for case in ALLOWED],
    ids=[case[0] for case in ALLOWED],
)
async def test_who_may(
    user: User, wanted: User, rules: tuple[Rule, ...], groups: tuple[str, ...], constraint: str
) -> None:
    became = await impersonator(*rules).become(user, wanted, LIST_PODS)
    assert became == (wanted._replace(groups=groups), constraint)
    for missing in range(len(rules)):  # each of them is required
        fewer = rules[:missing] + rules[missing + 1 :]
        with pytest.raises(ApiError, match="forbidden"):
            await impersonator(*fewer).become(user, wanted, LIST_PODS)


@pytest.mark.parametrize(
    ("user", "wanted", "why"),
    [
        (ALICE, User("bob"), "cannot impersonate-on:user-info:get resource"),
        (ALICE, User("system:node:n"), "cannot impersonate-on:arbitrary-node:get"),
        (AGENT, User("system:node:node-1"), "cannot impersonate-on:associated-node:get"),
        (AGENT, User("system:node:node-2"), "cannot impersonate-on:arbitrary-node:get"),
    ],
)
async def test_a_refusal_names_the_first_mode(user: User, wanted: User, why: str) -> None:
    with pytest.raises(ApiError, match=why):
        await impersonator().become(user, wanted, LIST_PODS._replace(verb="get"))


@pytest.mark.parametrize(
    ("wanted", "why"),
    [
        (User("bob", groups=("system:masters",)), "system:masters group is not allowed"),
        (User("bob", groups=("",)), "empty string group"),
        (User("bob", extra={"scopes": ("v",)}), "invalid key in extra"),
        (User("bob", extra={"a.io/b": ("",)}), "empty string value in extra"),
    ],
)
async def test_what_constrained_rights_never_cover(wanted: User, why: str) -> None:
    everything = "impersonate:user-info", "impersonate-on:user-info:list"
    rules = [rule(verb, "*", "*") for verb in everything]
    with pytest.raises(ApiError, match=why):
        await impersonator(*rules).become(ALICE, wanted, LIST_PODS)


async def test_the_mode_that_was_right_last_is_tried_first() -> None:
    rules = Rules((rule("impersonate", "", "users"),))
    known = Impersonator(cast("Authorizer", rules))
    for verbs in (["impersonate-on:user-info:list", "impersonate"], ["impersonate"]):
        rules.asked.clear()
        await known.become(ALICE, User("bob"), LIST_PODS)
        assert rules.asked == verbs


def parsed(*lines: str) -> Request:
    parser = RequestParser(Peer(None, None), 100)
    parser.feed("\r\n".join(("GET / HTTP/1.1", "Host: x", *lines, "", "")).encode())
    return parser.ready[0]


def test_headers() -> None:
    assert wanted_user(parsed()) is None
    request = parsed(
        "Impersonate-User: bob",
        "Impersonate-Group: cn=devs,dc=example",
        "Impersonate-Group: ops",
        "Impersonate-Uid: 7",
        "Impersonate-Extra-Example.org%2fScope: a",
        "Impersonate-Extra-Example.org%2fScope: b",
    )
    assert wanted_user(request) == User(
        "bob", "7", ("cn=devs,dc=example", "ops"), {"example.org/scope": ("a", "b")}
    )
    for line in ("Impersonate-Group: devs", "Impersonate-Uid: 7", "Impersonate-Extra-A: b"):
        with pytest.raises(ApiError, match="without impersonating a user name"):
            wanted_user(parsed(line))
