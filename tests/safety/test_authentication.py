"""A credential identifies its user only while all its conditions hold, even if it is cached."""

import base64
import json
import ssl
import time
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest
import trio

from k8slite.api.kinds import NODES, PODS, SECRETS, SERVICE_ACCOUNTS
from k8slite.api.meta import format_time
from k8slite.api.status import ApiError
from k8slite.apiserver import StaticToken
from k8slite.apiserver.auth import bootstrap_tokens, oidc
from k8slite.apiserver.auth.accounts import INVALID_SINCE, ServiceAccountTokens
from k8slite.apiserver.auth.authenticate import Authenticator, Authenticators
from k8slite.apiserver.auth.configuration import Issuer, Mapping, Rule
from k8slite.apiserver.auth.front_proxy import FrontProxy
from k8slite.apiserver.auth.jose import InvalidToken
from k8slite.apiserver.auth.jwt import LEGACY_ISSUER, Signer, Verifier
from k8slite.apiserver.auth.webhooks import TOKEN_SECONDS, TokenWebhook
from raftkv.bench.hosts.certificates import issue
from tests.k8slite.apiserver.support import signing_key
from tests.safety.cache import Cache

NOW = 1000
BOUND = {"serviceaccount": SERVICE_ACCOUNTS, "pod": PODS, "secret": SECRETS, "node": NODES}


def encoded(data):
    return {key: base64.b64encode(value.encode()).decode() for key, value in data.items()}


def account_token(bound="pod", **claims):
    cache, signer = Cache(), Signer(signing_key())
    objects = {w: cache.put(kind, "n" if kind.namespaced else "", "x") for w, kind in BOUND.items()}
    private = {word: {"name": "x", "uid": "u2"} for word in ("serviceaccount", bound)}
    usual = {
        "iss": "us",
        "aud": ["us"],
        "exp": 2000,
        "kubernetes.io": {"namespace": "n", **private},
    }
    token = signer.sign(usual | claims)
    objects["secret"]["data"] = encoded({"token": token})
    tokens = ServiceAccountTokens(cache, Verifier((signer.public_key(),)), "us")
    return objects, lambda now=NOW, audiences=(): tokens.user_of(token, now, audiences)


@pytest.mark.parametrize("bound", BOUND)
@pytest.mark.parametrize(
    "change", [{"uid": "u1"}, {"uid": "u3"}, {"deletionTimestamp": format_time(NOW - 61)}]
)
def test_a_token_ends_when_its_object_is_deleted_or_recreated(bound, change):
    objects, user = account_token(bound)
    objects[bound]["metadata"]["deletionTimestamp"] = format_time(NOW - 60)
    assert user().groups == ("system:serviceaccounts", "system:serviceaccounts:n")
    objects[bound]["metadata"] |= change
    assert user() is None


def test_a_cached_token_is_still_checked_for_expiry_and_audience():
    _, user = account_token()
    assert user(1999)
    assert [user(audiences=("vault",)), user(2000), user(2001)] == [None] * 3


@pytest.mark.parametrize(
    "claims", [{"iss": "a"}, {"iss": "z"}, {"aud": ["vault"]}, {"aud": []}, {"nbf": NOW + 1}]
)
def test_a_token_for_another_server_or_a_later_time_is_invalid(claims):
    assert account_token(**claims)[1]() is None


@pytest.mark.parametrize(
    ("word", "change"),
    [
        ("serviceaccount", {"metadata": {"uid": "u3"}}),
        ("secret", {"metadata": {"deletionTimestamp": format_time(NOW)}}),
        ("secret", {"metadata": {"labels": {INVALID_SINCE: "2020-01-01"}}}),
        ("secret", {"data": encoded({"token": "other"})}),
        ("secret", {"data": {}}),
    ],
)
def test_a_legacy_token_needs_its_account_and_its_secret(word, change):
    names = {"namespace": "n", "secret.name": "x"}
    names |= {"service-account.name": "x", "service-account.uid": "u2"}
    claims = {f"kubernetes.io/serviceaccount/{key}": value for key, value in names.items()}
    objects, user = account_token(iss=LEGACY_ISSUER, **claims)
    assert (bool(user()), user(audiences=("vault",))) == (True, None)
    objects[word] |= change
    assert user() is None


@pytest.mark.parametrize(
    ("data", "fields"),
    [
        ({"token-id": "zzzzzz"}, {}),
        ({"token-secret": "1" * 16}, {}),
        ({"expiration": format_time(NOW)}, {}),
        ({"expiration": "soon"}, {}),
        ({"usage-bootstrap-authentication": "false"}, {}),
        ({"auth-extra-groups": "system:bootstrappers:a,system:masters"}, {}),
        ({}, {"type": "Opaque"}),
        ({}, {"metadata": {"deletionTimestamp": format_time(NOW)}}),
    ],
)
async def test_a_bootstrap_token_needs_a_secret_that_is_valid_in_every_field(data, fields):
    cache, token = Cache(), "abcdef." + "0" * 16
    valid = {
        "token-id": "abcdef",
        "token-secret": "0" * 16,
        "usage-bootstrap-authentication": "true",
    }
    secret = cache.put(SECRETS, "kube-system", "bootstrap-token-abcdef", data=encoded(valid))
    secret["type"] = bootstrap_tokens.TYPE
    of_token = Authenticator(cache, Authenticators(audience="us")).of_token
    assert await of_token(token, NOW)
    assert not await of_token(token, NOW, ("vault",))
    secret |= {"data": encoded(valid | data), **fields}
    assert not await of_token(token, NOW)


def request(headers, pem=None):
    return SimpleNamespace(
        path="/api",
        peer=SimpleNamespace(certificate=pem and ssl.PEM_cert_to_DER_cert(pem)),
        headers=headers,
        header=lambda name: headers.get(name, b"").decode(),
        values=lambda _: (),
    )


async def test_a_wrong_token_is_refused_instead_of_being_anonymous():
    ways = Authenticators(tokens=(StaticToken("right", "ada", "", ()),), audience="us")
    authenticator = Authenticator(Cache(), ways)
    assert await authenticator.of_token("right", NOW, ("us",))
    assert not await authenticator.of_token("right", NOW, ("vault",))
    with pytest.raises(ApiError, match="Unauthorized"):
        await authenticator.authenticate(request({b"authorization": b"Bearer wrong"}), NOW)


async def test_a_certificate_expires_on_an_open_connection():
    authenticator, asked = (
        Authenticator(Cache(), Authenticators()),
        request({}, issue(["::1"])["cert"]),
    )
    assert (await authenticator.authenticate(asked, time.time())).name == "raftkv-bench"
    with pytest.raises(ApiError, match="Unauthorized"):
        await authenticator.authenticate(asked, time.time() + 8 * 86400)


def test_only_a_listed_proxy_of_the_proxy_ca_may_name_a_user():
    ours, theirs = issue(["::1"]), issue(["::1"])

    def user(pem, *allowed):
        proxy = FrontProxy(ours["ca"].encode(), allowed)
        return proxy.user_of(request({b"x-remote-user": b"ada"}, pem))

    assert user(ours["cert"], "raftkv-bench").name == "ada"
    assert [user(ours["cert"], "other"), user(theirs["cert"]), user(None)] == [None] * 3


async def test_a_webhooks_answer_holds_for_one_token_one_audience_and_a_while(autojump_clock):
    def answer(**status):
        remote.send.return_value = json.dumps({"status": {"user": {"username": "ada"}, **status}})

    remote = AsyncMock()
    webhook = TokenWebhook(remote, ("us",))
    answer(authenticated=True, audiences=["us"])
    assert await webhook.user_of("a", ())
    assert not await webhook.user_of("a", ("vault",))
    answer()
    assert await webhook.user_of("a", ())
    assert not await webhook.user_of("b", ())
    await trio.sleep(TOKEN_SECONDS + 1)
    assert not await webhook.user_of("a", ())


@pytest.mark.parametrize(
    "change",
    [
        {"aud": "usual"},
        {"exp": NOW},
        {"exp": None},
        {"nbf": NOW + 61},
        {"email": None},
        {"email_verified": False},
        {"email_verified": "false"},
        {"team": "a"},
        {"team": "c"},
    ],
)
def test_an_openid_token_must_meet_every_condition_and_gets_the_prefixes(change):
    mappings = Mapping("email", "oidc:"), Mapping("groups", "oidc:"), None, ()
    issuer = Issuer("", "", "", ("us",), *mappings, claim_rules=(Rule("team", "b"),), user_rules=())
    claims = {
        "aud": "us",
        "exp": NOW + 1,
        "nbf": NOW + 60,
        "email": "a",
        "team": "b",
        "groups": ["g"],
    }
    assert oidc.user_of(issuer, claims, NOW)[:3] == ("oidc:a", "", ("oidc:g",))
    with pytest.raises(InvalidToken):
        oidc.user_of(issuer, claims | change, NOW)
